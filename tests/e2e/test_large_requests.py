"""`--max-request-bytes` can be raised above every fixed limit on the request path."""

import grpc
import pytest

from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess


@pytest.mark.slow
def test_a_value_of_70_mib_is_stored_under_a_limit_of_100() -> None:
    value = bytes(range(256)) * (70 << 12)
    options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]
    with (
        ClusterProcess(KVSTORED, flags=[f"--max-request-bytes={100 << 20}"]) as cluster,
        grpc.insecure_channel(cluster.endpoints[0], options) as channel,
    ):
        kv = rpc_pb2_grpc.KVStub(channel)
        kv.Put(rpc_pb2.PutRequest(key=b"a", value=value))
        (found,) = kv.Range(rpc_pb2.RangeRequest(key=b"a")).kvs
    is_intact = found.value == value  # or pytest would print a huge diff
    assert is_intact
