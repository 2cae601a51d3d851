"""A leader refuses data for which no quorum has disk space."""

import sys
from unittest.mock import Mock

import pytest

from kvstore.apply import Outcome
from kvstore.apply.command import OperationKind
from kvstore.base.errors import RpcError, SpaceExceeded
from kvstore.base.ids import MemberId
from kvstore.base.limits import KIB, MIB
from kvstore.member.loop.quorum_space import QuorumSpace, _writable_bytes
from kvstore.simulation.fakes.host import SimBackend, SimLinks
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.support.simulated.manual_clock import ManualClock
from tests.support.simulated.member_lab import MemberLab

PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")
DELETE = rpc_pb2.DeleteRangeRequest(key=b"k")


class Cluster:
    """A cluster in which `leave` makes members short of space for puts, but not for deletes."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, members: int = 3) -> None:
        self.lab = MemberLab(members)
        self.leader = self.lab.leader()
        self.followers = [machine for machine in self.lab.machines if machine is not self.leader]
        self._left: dict[object, int] = {}

        def spare_bytes(backend: SimBackend) -> int:
            return self._left.get(backend, 1 << 40)

        def has_space(backend: SimBackend, size: int, *_: int, frees_space: bool = False) -> bool:
            return frees_space or size < spare_bytes(backend)

        monkeypatch.setattr(SimBackend, "spare_bytes", property(spare_bytes))
        monkeypatch.setattr(SimBackend, "has_space", has_space)

    def leave(self, size: int, *machines: Machine, wait_s: float = 1.5) -> None:
        self._left = {machine.node.member.machine.backend: size for machine in machines}
        self.lab.elapse(wait_s)

    def refuses(self, machine: Machine, request: rpc_pb2.PutRequest = PUT) -> bool:
        result = self.lab.call(machine, "KV/Put", request, rpc_pb2.PutResponse)
        assert not isinstance(result, Status) or result.text == SpaceExceeded.message, result
        return isinstance(result, Status)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    return Cluster(monkeypatch)


def test_puts_are_refused_until_a_quorum_has_space_and_deletes_are_not(cluster: Cluster) -> None:
    lab, leader = cluster.lab, cluster.leader
    lab.put(leader, b"k", b"v")
    cluster.leave(0, *cluster.followers)
    assert cluster.refuses(leader)
    deleted = lab.call(leader, "KV/DeleteRange", DELETE, rpc_pb2.DeleteRangeResponse)
    assert not isinstance(deleted, Status)
    compaction = rpc_pb2.CompactionRequest(revision=deleted.header.revision)
    compacted = lab.call(leader, "KV/Compact", compaction, rpc_pb2.CompactionResponse)
    assert not isinstance(compacted, Status)
    lab.elapse(10.0)
    assert cluster.refuses(leader), "reports are repeated"
    cluster.leave(0, cluster.followers[0])
    assert not cluster.refuses(leader)
    assert lab.leader() is leader


def test_a_member_that_is_down_does_not_count_as_having_space(cluster: Cluster) -> None:
    full, down = cluster.followers
    down.kill()
    cluster.leave(0, full)
    assert cluster.refuses(cluster.leader)


def test_puts_count_before_the_followers_have_applied_them(cluster: Cluster) -> None:
    cluster.leave(65 * KIB, *cluster.followers)
    for follower in cluster.followers:
        follower.hold_disk(0.6)
    results: list[CallResult] = []
    for _ in range(5):
        put = rpc_pb2.PutRequest(key=b"k", value=bytes(20 * KIB))
        cluster.lab.submit(cluster.leader, "KV/Put", put, results)
        cluster.lab.elapse(0.1)
    cluster.lab.elapse(1.0)
    refusals = [result.text for result in results if isinstance(result, Status)]
    assert (len(results), refusals) == (5, [SpaceExceeded.message] * 2)


def test_a_forwarded_put_is_refused_and_the_delete_in_its_batch_is_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = MemberLab(5)
    leader = lab.leader()
    origin, *others = (machine for machine in lab.machines if machine is not leader)
    member = origin.node.member
    monkeypatch.setattr(SimBackend, "spare_bytes", 0)
    full = [machine.node.member.machine.backend for machine in others]
    monkeypatch.setattr(SimBackend, "has_space", lambda backend, *_, **__: backend not in full)
    lab.elapse(1.5)
    outcomes: list[Outcome] = []
    member.propose(OperationKind.PUT, PUT.SerializeToString(), outcomes.append)
    member.propose(OperationKind.DELETE_RANGE, DELETE.SerializeToString(), outcomes.append)
    lab.elapse(0.5)
    of_put, of_delete = outcomes
    assert isinstance(of_put, SpaceExceeded)
    assert not isinstance(of_delete, RpcError)
    assert member.proposals.waiting_bytes == 0


def test_a_leader_of_an_earlier_release_is_sent_no_reports(cluster: Cluster) -> None:
    for follower in cluster.followers:
        links = follower.node.member.links
        assert isinstance(links, SimLinks)
        links.older.add(cluster.leader.id)
    cluster.leave(0, *cluster.followers)
    assert not cluster.refuses(cluster.leader)


def test_a_member_that_restarts_with_free_space_withdraws_its_report(cluster: Cluster) -> None:
    cluster.leave(0, *cluster.followers)
    restarted = cluster.followers[0]
    restarted.kill()
    cluster.leave(0, cluster.followers[1], wait_s=0.0)
    restarted.restart()
    cluster.lab.elapse(0.5)
    assert cluster.lab.leader() is cluster.leader
    assert not cluster.refuses(cluster.leader)


def test_a_new_leader_already_has_the_reports(cluster: Cluster) -> None:
    successor, other = cluster.followers
    cluster.leave(0, cluster.leader, other)
    cluster.leader.node.member.consensus.transfer_leadership(successor.id)
    while not successor.leads:
        cluster.lab.elapse(0.001)
    assert cluster.refuses(successor)


def test_of_two_voters_both_need_space(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(monkeypatch, 2)
    cluster.leave(0, *cluster.followers)
    assert cluster.refuses(cluster.leader)


def test_a_full_learner_does_not_limit_a_single_voter(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(monkeypatch, 1)
    lab = cluster.lab
    lab.publish()
    request = rpc_pb2.MemberAddRequest(peerURLs=["http://new:1"], isLearner=True)
    added = lab.call(cluster.leader, "Cluster/MemberAdd", request, rpc_pb2.MemberAddResponse)
    assert not isinstance(added, Status)
    cluster.leave(0, lab.join(MemberId(added.member.ID)))
    assert not cluster.refuses(cluster.leader)


def test_a_full_wal_is_reported_at_the_next_tick(cluster: Cluster) -> None:
    member = cluster.followers[0].node.member
    space = QuorumSpace(member.consensus, links := Mock(), ManualClock())
    space.tick(member.machine, is_log_full=False)
    links.send.assert_not_called()
    space.tick(member.machine, is_log_full=True)
    assert links.send.call_count == 2


@pytest.mark.parametrize("previous", [0, 4 * KIB, 64 * KIB, 128 * MIB, sys.maxsize])
@pytest.mark.parametrize(
    ("free", "expected"),
    [
        (0, 0),
        (5 * KIB, 4 * KIB),
        (65 * KIB, 64 * KIB),
        (255 * MIB, 128 * MIB),
        (256 * MIB, sys.maxsize),
    ],
)
def test_a_report_takes_two_space_checks_unless_it_changes(
    previous: int, free: int, expected: int
) -> None:
    backend = Mock(spare_bytes=free, has_space=Mock(side_effect=lambda size, *_: size <= free))
    assert _writable_bytes(backend, previous) == expected
    assert backend.has_space.call_count <= (2 if previous == expected else 7)
