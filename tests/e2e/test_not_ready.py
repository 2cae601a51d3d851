"""A member restarted without its peers: clients fail over, and operators can still reach it."""

import time
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from kvstore.base.errors import Code, OutcomeUnknown
from kvstore.client import AsyncClient, Client, Timing
from kvstore.testing import Cluster
from kvstore.wire.pb import rpc_pb2
from tests.support.clusters.not_ready import first_member_restarted_without_peers
from tests.support.clusters.process import wait_until
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow]

KV_PUT = "/etcdserverpb.KV/Put"
TIMING = Timing(timeout_s=5)
"""Shorter than the 7 s for which a request waits for a leader."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with first_member_restarted_without_peers() as started:
        yield started


def test_a_write_fails_over_to_the_next_endpoint(cluster: Cluster) -> None:
    with Client(cluster.endpoints, timing=TIMING) as client:
        client.put("blocking", "v")

    # A thread writes the log, so the line may follow the response.
    line = "not ready: clients are sent to other members"
    wait_until(lambda: line in cluster.members[0].log(), 10.0, f"the log lacks {line!r}")


async def test_an_asynchronous_write_fails_over_to_the_next_endpoint(cluster: Cluster) -> None:
    async with AsyncClient(cluster.endpoints, timing=TIMING) as client:
        await client.put("asynchronous", "v")
        assert await client.get("asynchronous") is not None


@pytest.mark.parametrize("policy", ["round_robin", "pick_first"])
def test_a_plain_grpc_client_passes_the_member_by(cluster: Cluster, policy: str) -> None:
    target = "ipv4:" + ",".join(url.removeprefix("http://") for url in cluster.endpoints)
    key, rounds, concurrency = policy.encode(), 20, 5
    request = rpc_pb2.PutRequest(key=key).SerializeToString()
    with grpc.insecure_channel(target, [("grpc.lb_policy_name", policy)]) as channel:
        put: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(KV_PUT)
        for _ in range(rounds):
            for future in [put.future(request, timeout=6) for _ in range(concurrency)]:
                future.result()
            time.sleep(0.05)  # so that the run spans the member's delayed handshakes

    with Client(cluster.endpoints[1:]) as client:
        assert [kv.version for kv in client.range(key).kvs] == [rounds * concurrency]


def test_a_write_to_the_only_endpoint_waits_for_the_cluster(cluster: Cluster) -> None:
    request = rpc_pb2.PutRequest(key=b"plain").SerializeToString()
    with grpc.insecure_channel(cluster.endpoints[0].removeprefix("http://")) as channel:
        put: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(KV_PUT)
        plain = put.future(request, timeout=3)
        with (
            Client(cluster.endpoints[:1], timing=Timing(timeout_s=3)) as client,
            pytest.raises(OutcomeUnknown) as ours,
        ):
            client.put("ours", "v")

        assert ours.value.code is Code.DEADLINE_EXCEEDED
        assert plain.code() is grpc.StatusCode.DEADLINE_EXCEEDED


def test_status_stale_reads_and_backups_need_no_quorum(cluster: Cluster, tmp_path: Path) -> None:
    alone = f"--endpoints={cluster.endpoints[0]}"

    assert cluster.endpoints[0] in ctl(alone, "endpoint", "status")
    assert ctl(alone, "get", "before", "--consistency=s").split() == ["before", "restart"]
    ctl(alone, "snapshot", "save", str(tmp_path / "backup"))
    assert b"restart" in (tmp_path / "backup").read_bytes()
