"""A leader refuses data for which no quorum has disk space."""

import pytest

from kvstore.apply import Outcome
from kvstore.apply.command import OperationKind
from kvstore.base.errors import RpcError, SpaceExceeded
from kvstore.base.limits import KIB
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Answer, Status
from tests.simulation.members.machine import Machine
from tests.support.sim_member import SimBackend, SimLinks
from tests.support.sim_member_lab import MemberLab

PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")
DELETE = rpc_pb2.DeleteRangeRequest(key=b"k")


class Cluster:
    """Three members; `leave` makes some short of space for puts, but not for deletes."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.lab = MemberLab(3)
        self.leader = self.lab.leader()
        self.followers = [one for one in self.lab.machines if one is not self.leader]
        self._left: dict[object, int] = {}

        def spare_bytes(backend: SimBackend) -> int:
            return self._left.get(backend, 1 << 40)

        def has_space(backend: SimBackend, size: int, *_: int, frees_space: bool = False) -> bool:
            return frees_space or size < spare_bytes(backend)

        monkeypatch.setattr(SimBackend, "spare_bytes", property(spare_bytes))
        monkeypatch.setattr(SimBackend, "has_space", has_space)

    def leave(self, size: int, *machines: Machine) -> None:
        self._left = {one.node.member.machine.backend: size for one in machines}
        self.lab.elapse(1.5)

    def refuses(self, machine: Machine, request: rpc_pb2.PutRequest = PUT) -> bool:
        answer = self.lab.call(machine, "KV/Put", request, rpc_pb2.PutResponse)
        assert not isinstance(answer, Status) or answer.text == SpaceExceeded.message, answer
        return isinstance(answer, Status)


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
    answers: list[Answer] = []
    for _ in range(5):
        put = rpc_pb2.PutRequest(key=b"k", value=bytes(20 * KIB))
        cluster.lab.ask(cluster.leader, "KV/Put", put, answers)
        cluster.lab.elapse(0.1)
    cluster.lab.elapse(1.0)
    refusals = [one.text for one in answers if isinstance(one, Status)]
    assert (len(answers), refusals) == (5, [SpaceExceeded.message] * 2)


def test_a_forwarded_put_is_refused_and_the_delete_in_its_batch_is_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = MemberLab(5)
    leader = lab.leader()
    origin, *others = (one for one in lab.machines if one is not leader)
    member = origin.node.member
    monkeypatch.setattr(SimBackend, "spare_bytes", 0)
    full = [one.node.member.machine.backend for one in others]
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
