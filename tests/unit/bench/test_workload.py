"""Workloads generate realistic requests, deterministically."""

from collections import Counter
from itertools import islice

from kvstore.wire.pb import rpc_pb2
from kvstore_bench import records
from kvstore_bench.workload import load_workloads, request_of


def test_keys_and_values_have_many_lengths() -> None:
    keys = [records.key(number) for number in range(100_000)]
    assert len(set(keys)) == len(keys)
    assert {min(map(len, keys)), max(map(len, keys))} == {8, 200}
    assert sorted(map(len, keys))[50_000] < 60, "short ones are the more frequent"
    values = [len(records.value(number)) for number in range(1000)]
    assert {min(values), max(values)} == {20, 4000}
    assert len(set(values)) > 500


def test_half_of_the_keys_to_create_exist() -> None:
    workload = load_workloads()["txn-create-or-get"]
    stored = {workload.key(number) for number in range(workload.keys)}
    found = Counter[bool]()
    for call in islice(workload.calls(seed=1), 2000):
        request = request_of(call)
        assert isinstance(request, rpc_pb2.TxnRequest)
        found[request.compare[0].key in stored] += 1
    assert 900 < found[True] < 1100


def test_a_seed_replays_a_workload_and_another_one_does_not() -> None:
    workload = load_workloads()["txn-create-or-get"]
    first, again, other = (list(islice(workload.calls(seed), 100)) for seed in (1, 1, 2))
    assert first == again
    assert first != other


def test_puts_with_tls_or_authentication_are_the_same_requests_as_without() -> None:
    put, tls, auth = (
        list(islice(load_workloads()[name].calls(seed=1), 100))
        for name in ("put", "put-tls", "put-auth")
    )
    assert tls == auth == put
