"""Growing, shrinking and repairing clusters of real processes."""

import json
import shutil
import urllib.request
from collections.abc import Iterator

import pytest
from google.protobuf.message import Message

from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import Outcome, Target
from tests.support.clusters.process import (
    KVSTORED,
    ClusterProcess,
    MemberProcess,
    Program,
    wait_until,
)

pytestmark = [pytest.mark.slow]

STEP_S = 30.0


@pytest.fixture
def alone(candidate: Program) -> Iterator[ClusterProcess]:
    with ClusterProcess(candidate, 1) as running:
        yield running


@pytest.fixture
def three(candidate: Program) -> Iterator[ClusterProcess]:
    with ClusterProcess(candidate, 3) as running:
        yield running


def target(cluster: ClusterProcess) -> Target:
    return Target("candidate", cluster.endpoints)


def add(cluster: ClusterProcess, newcomer: MemberProcess, *, is_learner: bool = False) -> int:
    """Add a member, once the cluster is healthy enough for that; return its ID."""
    request = rpc_pb2.MemberAddRequest(peerURLs=[newcomer.peer_url], isLearner=is_learner)
    outcome = until_healthy(cluster, "MemberAdd", request)
    assert isinstance(outcome.response, rpc_pb2.MemberAddResponse), outcome
    return outcome.response.member.ID


def until_healthy(cluster: ClusterProcess, rpc: str, request: Message, via: int = 0) -> Outcome:
    """Retry an RPC while it fails with `unhealthy cluster`, as it does in the first 5 s."""
    calls = target(cluster)
    outcomes: list[Outcome] = []

    def is_healthy() -> bool:
        outcomes.append(calls.call(rpc, request, via))
        return not any(word in outcomes[-1].text for word in ("unhealthy", "leader changed"))

    wait_until(is_healthy, STEP_S, f"{rpc}: the cluster stays unhealthy", poll_s=0.2)
    calls.close()
    return outcomes[-1]


def remove(cluster: ClusterProcess, member_id: int, via: int = 0) -> None:
    request = rpc_pb2.MemberRemoveRequest(ID=member_id)
    outcome = until_healthy(cluster, "MemberRemove", request, via)
    assert outcome.is_ok, outcome


def members(cluster: ClusterProcess) -> dict[int, rpc_pb2.Member]:
    outcome = until_healthy(cluster, "MemberList", rpc_pb2.MemberListRequest(linearizable=True))
    assert isinstance(outcome.response, rpc_pb2.MemberListResponse), outcome
    return {member.ID: member for member in outcome.response.members}


def ids(cluster: ClusterProcess) -> dict[str, int]:
    return {member.name: member_id for member_id, member in members(cluster).items()}


def put(cluster: ClusterProcess, member: int, key: bytes, value: bytes) -> None:
    calls = target(cluster)
    outcome = calls.call("Put", rpc_pb2.PutRequest(key=key, value=value), member)
    calls.close()
    assert outcome.is_ok, outcome


def value(cluster: ClusterProcess, member: int, key: bytes) -> bytes:
    calls = target(cluster)
    outcome = calls.call("Range", rpc_pb2.RangeRequest(key=key), member)
    calls.close()
    assert isinstance(outcome.response, rpc_pb2.RangeResponse), outcome
    return outcome.response.kvs[0].value if outcome.response.kvs else b""


def metrics(cluster: ClusterProcess) -> str:
    with urllib.request.urlopen(f"http://{cluster.endpoints[0]}/metrics", timeout=20) as response:
        return str(response.read().decode())


def test_one_member_grows_to_three_and_each_serves(alone: ClusterProcess) -> None:
    put(alone, 0, b"before", b"1")
    for name in ("m1", "m2"):
        newcomer = alone.newcomer(name)
        add(alone, newcomer)
        alone.join(newcomer)
    for member in range(3):
        put(alone, member, b"k%d" % member, b"v")
        assert value(alone, member, b"before") == b"1"
    assert sorted(ids(alone)) == ["m0", "m1", "m2"]
    assert not any(member.isLearner for member in members(alone).values())
    if alone.program.name == KVSTORED.name:  # etcd's new members vote before they have caught up
        first_member = alone.members[0]
        wait_until(
            lambda: first_member.log().count("a new voter has caught up") == 2,
            STEP_S,
            "the newcomers do not vote",
        )
    # Now the initial member can be removed.
    alone.members[0].kill()
    wait_until(alone.members[1].is_healthy, STEP_S, "no quorum without the initial member")


def test_a_learner_serves_only_learner_rpcs_and_is_promoted(alone: ClusterProcess) -> None:
    put(alone, 0, b"k", b"v")
    newcomer = alone.newcomer("m1")
    learner = add(alone, newcomer, is_learner=True)
    second = rpc_pb2.MemberAddRequest(peerURLs=["http://127.0.0.1:9"], isLearner=True)
    calls = target(alone)
    assert "too many learner" in calls.call("MemberAdd", second).text
    promote = rpc_pb2.MemberPromoteRequest(ID=learner)
    assert "in sync with leader" in calls.call("MemberPromote", promote).text
    alone.join(newcomer)
    calls.close()
    calls = target(alone)
    read = rpc_pb2.RangeRequest(key=b"k", serializable=True)
    wait_until(
        lambda: bool(getattr(calls.call("Range", read, 1).response, "kvs", ())),
        STEP_S,
        "the learner does not catch up",
    )
    linearizable = calls.call("Range", rpc_pb2.RangeRequest(key=b"k"), 1)
    assert linearizable.text == "etcdserver: rpc not supported for learner"
    status = calls.call("Status", rpc_pb2.StatusRequest(), 1).response
    assert isinstance(status, rpc_pb2.StatusResponse)
    assert status.isLearner
    assert calls.call("MemberPromote", promote).is_ok
    again = calls.call("MemberPromote", promote)
    assert again.text == "etcdserver: can only promote a learner member"
    assert f'promote_failures{{Reason="{again.text}"}} 1' in metrics(alone)
    round_trips = f'etcd_network_peer_round_trip_time_seconds_count{{To="{learner:x}"}}'
    wait_until(lambda: round_trips in metrics(alone), STEP_S, "no round trip is measured")
    wait_until(
        lambda: calls.call("Range", rpc_pb2.RangeRequest(key=b"k"), 1).is_ok,
        STEP_S,
        "the promoted member does not serve",
    )
    calls.close()


def test_a_leader_that_removes_itself_transfers_leadership_first_and_stays_down(
    three: ClusterProcess,
) -> None:
    leader = target(three).leader()
    remove(three, ids(three)[f"m{leader}"], via=leader)
    gone = three.members[leader]
    check_that_it_ends_in_one_line(three, gone)
    gone.start()
    check_that_it_ends_in_one_line(three, gone)
    put(three, (leader + 1) % 3, b"k", b"v")


def check_that_it_ends_in_one_line(cluster: ClusterProcess, removed: MemberProcess) -> None:
    """etcd's exit code is not checked, because it depends on a race during startup."""
    code, log = removed.wait_for_exit(STEP_S), removed.log()
    assert "permanently removed from the cluster" in log
    if cluster.program.name == KVSTORED.name:
        assert code == 0
        assert "kvstorectl member add" in log
        assert log.count("removed from the cluster") == 1, log
        assert not {json.loads(line)["level"] for line in log.splitlines()} - {"info", "warn"}, log


def test_a_member_removed_while_down_learns_of_it_at_startup(
    three: ClusterProcess,
) -> None:
    down = three.members[2]
    removed = ids(three)["m2"]
    assert down.stop() == 0 or down.program.name != KVSTORED.name
    remove(three, removed)
    down.start()
    check_that_it_ends_in_one_line(three, down)


def test_a_member_whose_data_is_gone_is_replaced_by_a_new_one(three: ClusterProcess) -> None:
    put(three, 0, b"k", b"v")
    dead = three.members[2]
    dead.kill()
    shutil.rmtree(dead.data_dir)
    remove(three, ids(three)["m2"])
    del three.members[2]
    newcomer = three.newcomer("m2")
    add(three, newcomer)
    three.join(newcomer)
    assert value(three, 2, b"k") == b"v"


def test_a_lost_cluster_recovers_from_one_member(three: ClusterProcess) -> None:
    put(three, 0, b"k", b"v")
    for member in three.members:
        member.kill()
    alone = three.members[1]
    alone.start_with("--force-new-cluster")
    wait_until(alone.is_healthy, STEP_S, "it does not lead")
    assert value(three, 1, b"k") == b"v"
    calls = Target("candidate", [alone.endpoint])
    listed = calls.call("MemberList", rpc_pb2.MemberListRequest(linearizable=True)).response
    assert isinstance(listed, rpc_pb2.MemberListResponse)
    assert [member.name for member in listed.members] == ["m1"]
    calls.close()
    # The members of the old cluster do not disturb the new one.
    three.members[0].start()
    assert three.members[0].wait_for_exit() == 0
