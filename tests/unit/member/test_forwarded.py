"""The outcomes of requests that a follower has forwarded to its leader."""

from kvstore.base.errors import (
    Code,
    ProposalConnectionLost,
    ProposalLeaderLost,
    TooManyRequests,
)
from kvstore.base.ids import Term
from kvstore.base.limits import Limits
from kvstore.raft import messages as wire
from kvstore.simulation.machine import Machine
from kvstore.transport.session import Channel
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.support.simulated.member_lab import ELECTION_S, MemberLab

PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")


def forwarded() -> tuple[MemberLab, Machine, Machine, list[CallResult]]:
    """Return a cluster in which a follower's put has reached the leader, but cannot commit."""
    lab = MemberLab(3)
    leader, follower = lab.leader(), lab.follower()
    for machine in lab.machines:
        if machine is not leader:
            machine.hold_disk(2.0)
    results: list[CallResult] = []
    lab.submit(follower, "KV/Put", PUT, results)
    lab.elapse(0.1)
    assert not results
    return lab, leader, follower, results


def test_a_broken_link_fails_forwarded_requests_as_unknown_immediately() -> None:
    lab, leader, follower, results = forwarded()
    lab.network.cut(leader.id, follower.id)
    lab.elapse(0.05)
    assert results == [Status(Code.UNAVAILABLE, ProposalConnectionLost.message)]


def test_a_new_term_fails_forwarded_requests_as_unknown() -> None:
    lab, leader, _follower, results = forwarded()
    for machine in lab.machines:
        if machine is not leader:
            lab.network.stall(leader.id, machine.id, lab.sim.now + 60.0)
    lab.elapse(6 * ELECTION_S)
    assert lab.leader() is not leader
    assert results == [Status(Code.UNAVAILABLE, ProposalLeaderLost.message)]


def test_a_forwarded_write_succeeds_if_its_follower_briefly_loses_the_leader() -> None:
    lab = MemberLab(3)
    leader, follower = lab.leader(), lab.follower()
    lab.put(follower, b"k", b"first")
    lab.network.stall(leader.id, follower.id, lab.sim.now + 4 * ELECTION_S)
    results: list[CallResult] = []
    lab.submit(follower, "KV/Put", PUT, results)
    lab.elapse(3 * ELECTION_S)
    assert follower.node.member.consensus.leader is None

    lab.elapse(2 * ELECTION_S)

    assert [type(result) for result in results] == [bytes]


def test_a_former_leader_that_refuses_a_batch_is_not_retried_immediately() -> None:
    lab = MemberLab(3, seed=3)  # with this seed the put is in flight when the leader changes
    former, follower = lab.leader(), lab.follower()
    higher = wire.StaleTerm(Term(former.node.member.consensus.term + 1))
    former.node.member.receive(follower.id, Channel.RAFT, wire.encode(higher))
    assert follower.node.member.consensus.leader == former.id, "it still follows the former leader"
    results: list[CallResult] = []
    lab.submit(follower, "KV/Put", PUT, results)
    before = lab.network.messages_sent
    lab.elapse(0.1)
    assert lab.network.messages_sent - before < 20, "one retry per tick, plus the usual traffic"
    lab.elapse(6 * ELECTION_S)
    assert [type(result) for result in results] == [bytes]


def test_with_too_many_entries_unapplied_requests_are_refused() -> None:
    lab = MemberLab(3, Limits(wal_segment_bytes=16 * 1024, unapplied_entries_max=3))
    leader, follower = lab.leader(), lab.follower()
    follower.fill_disk()
    for number in range(6):
        lab.put(leader, b"%d" % number, b"v")
    result = lab.call(follower, "KV/Put", PUT, rpc_pb2.PutResponse)
    assert isinstance(result, Status)
    assert result.text == TooManyRequests.message
    follower.free_disk()
    lab.elapse(1.0)
    lab.put(follower, b"k", b"v")
