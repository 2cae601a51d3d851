"""Loading a store writes every key, in requests below the size limit."""

from dataclasses import replace

import pytest

from kvstore.wire.pb import rpc_pb2
from kvstore_bench.measurement import TXN_BYTES, transactions
from kvstore_bench.workload import load_workloads, request_of


@pytest.mark.parametrize("name", ["put", "put-60k", "range-1m"])
def test_every_key_is_put_once_and_no_request_is_too_large(name: str) -> None:
    workload = replace(load_workloads()[name], keys=1234)
    found = []
    for call in transactions(workload):
        request = request_of(call)
        assert isinstance(request, rpc_pb2.TxnRequest)
        assert request.success
        assert len(call.body) < TXN_BYTES + 5000
        found += [operation.request_put.key for operation in request.success]
    assert found == [workload.key(number) for number in range(1234)]
