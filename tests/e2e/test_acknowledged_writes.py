"""A request that starts after a put was acknowledged sees it, on every member."""

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest

from kvstore.server.restore.backup import summary
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess

ROUNDS = 1000 if os.environ.get("KVSTORE_FULL") else 20

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300 + 3 * ROUNDS)]

TIMEOUT_S = 30.0
KEY = b"answered"


@pytest.fixture(params=[1, 3])
def cluster(request: pytest.FixtureRequest) -> Iterator[ClusterProcess]:
    with ClusterProcess(KVSTORED, request.param) as running:
        yield running


def listed(channel: grpc.Channel, _: Path) -> int:
    """Return the key's revision according to Range."""
    request = rpc_pb2.RangeRequest(key=KEY, range_end=KEY + b"z", limit=5000)
    response = rpc_pb2_grpc.KVStub(channel).Range(request, timeout=TIMEOUT_S)
    return int(response.kvs[0].mod_revision)


def streamed(channel: grpc.Channel, _: Path) -> int:
    """Return the key's revision according to RangeStream."""
    whole = rpc_pb2.RangeStreamResponse()
    request = rpc_pb2.RangeRequest(key=KEY, range_end=KEY + b"z")
    for part in rpc_pb2_grpc.KVStub(channel).RangeStream(request, timeout=TIMEOUT_S):
        whole.MergeFrom(part)
    return whole.range_response.kvs[0].mod_revision


def hashed(channel: grpc.Channel, _: Path) -> int:
    """Return the revision of a hash."""
    stub = rpc_pb2_grpc.MaintenanceStub(channel)
    return int(stub.HashKV(rpc_pb2.HashKVRequest(), timeout=TIMEOUT_S).hash_revision)


def backed_up(channel: grpc.Channel, place: Path) -> int:
    """Return the revision of a backup."""
    stub = rpc_pb2_grpc.MaintenanceStub(channel)
    blobs = stub.Snapshot(rpc_pb2.SnapshotRequest(), timeout=TIMEOUT_S)
    path = place / "backup"
    path.write_bytes(b"".join(part.blob for part in blobs))
    return summary(path, lambda _: None).revision


READERS: tuple[Callable[[grpc.Channel, Path], int], ...] = (listed, streamed, hashed, backed_up)


def test_a_request_after_an_acknowledged_put_sees_it(
    cluster: ClusterProcess, tmp_path: Path
) -> None:
    missed = dict.fromkeys((read.__name__ for read in READERS), 0)
    channels = [grpc.insecure_channel(endpoint) for endpoint in cluster.endpoints]
    try:
        for number in range(ROUNDS):
            for member, channel in enumerate(channels):
                writer = rpc_pb2_grpc.KVStub(channels[(member + number) % len(channels)])
                for read in READERS:
                    put = rpc_pb2.PutRequest(key=KEY, value=b"%d" % number)
                    revision = writer.Put(put, timeout=TIMEOUT_S).header.revision
                    missed[read.__name__] += read(channel, tmp_path) < revision
    finally:
        for channel in channels:
            channel.close()

    assert not any(missed.values()), f"of {ROUNDS} on each of {len(channels)} members: {missed}"
