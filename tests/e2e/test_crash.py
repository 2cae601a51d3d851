"""`kill -9` under write load: no acknowledged write is lost, and none is applied twice."""

import time

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import Target
from tests.support.clients.writing_load import WritingLoad, check_members_agree
from tests.support.clusters.process import (
    START_TIMEOUT_S,
    ClusterProcess,
    MemberProcess,
    Program,
)

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

FULL_KILLS = 20
SMALL_KILLS = 2
DOWN_S = 0.3


def victims(cluster: ClusterProcess, target: Target, which: str) -> list[MemberProcess]:
    if which == "all":
        return cluster.members
    leader = target.leader()
    if which == "leader":
        return [cluster.members[leader]]
    return [cluster.members[(leader + 1) % len(cluster.members)]]


@pytest.mark.parametrize(
    ("members", "which"), [(1, "all"), (3, "leader"), (3, "follower"), (3, "all")]
)
def test_acknowledged_writes_survive_kills(
    candidate: Program, members: int, which: str, *, full: bool
) -> None:
    with ClusterProcess(candidate, members) as cluster:
        target = Target("candidate", cluster.endpoints)
        with WritingLoad(target) as load:
            for _ in range(FULL_KILLS if full else SMALL_KILLS):
                load.wait_for_progress()
                killed = victims(cluster, target, which)
                for member in killed:
                    member.kill()
                if len(killed) < members:
                    load.wait_for_progress(5)  # the others keep serving
                else:
                    time.sleep(DOWN_S)
                cluster.start()
            load.wait_for_progress()
        check_members_agree(target, load.outcomes)
        print(f"{load.acknowledged} acknowledged, failures: {load.outcomes.failures}")
        target.close()


@pytest.mark.parametrize("members", [1, 3])
def test_killed_members_show_no_older_state_than_before(candidate: Program, members: int) -> None:
    read = rpc_pb2.RangeRequest(key=b"door", serializable=True)
    with ClusterProcess(candidate, members) as cluster:
        target = Target("candidate", cluster.endpoints)
        for value in (b"shut", b"open"):
            target.call("Put", rpc_pb2.PutRequest(key=b"door", value=value))
        for number in range(members):
            target.barrier(number)
        for member in cluster.members:
            member.kill()
        for member in cluster.members:
            member.start()
        waiting = set(range(members))
        until = time.monotonic() + START_TIMEOUT_S
        while waiting and time.monotonic() < until:
            for number in range(members):
                response = target.start("Range", read, number, timeout_s=0.5).outcome().response
                if isinstance(response, rpc_pb2.RangeResponse):
                    assert [kv.value for kv in response.kvs] == [b"open"]
                    waiting.discard(number)
        assert not waiting
        target.close()
