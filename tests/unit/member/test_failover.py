"""Requests outlive a change of leader exactly once, and a slow leader hands over."""

import pytest

from kvstore.apply import Outcome
from kvstore.apply.command import BatchId, OperationKind, encode_batch
from kvstore.base.cluster_version import BOUND_BATCHES
from kvstore.base.errors import (
    Code,
    NotLeader,
    ProposalConnectionLost,
    ProposalLeaderLost,
    ReadLeaderChanged,
)
from kvstore.base.ids import MemberId, Term
from kvstore.base.limits import Limits
from kvstore.member.loop.forwarding import batch_message
from kvstore.member.loop.proposals import Proposals
from kvstore.simulation.machine import Machine
from kvstore.transport.session import Channel
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.support.simulated.member_lab import ELECTION_S, MemberLab

PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")
GET = rpc_pb2.RangeRequest(key=b"k")
IN_FLIGHT_S = [0.0005, 0.002, 0.003, 0.004, 0.005]
"""From before the leader has a forwarded batch until after it is committed."""


def cluster(
    size: int = 3, *, seed: int = 1, version: int = BOUND_BATCHES, limits: Limits | None = None
) -> tuple[MemberLab, Machine, Machine]:
    def configure(machine: Machine) -> None:
        machine.founding_version, machine.publishes_name = version, True

    lab = MemberLab(size, limits, seed=seed, configure=configure)
    lab.leader()
    lab.elapse(0.5)
    assert lab.follower().node.versions.version == version
    return lab, lab.leader(), lab.follower()


def put_and_get(lab: MemberLab, *machines: Machine) -> list[CallResult]:
    results: list[CallResult] = []
    for machine in machines:
        lab.submit(machine, "KV/Put", PUT, results)
        lab.submit(machine, "KV/Range", GET, results)
    return results


def applied_puts(lab: MemberLab) -> int:
    response = lab.call(lab.leader(), "KV/Range", GET, rpc_pb2.RangeResponse)
    assert isinstance(response, rpc_pb2.RangeResponse)
    return sum(kv.version for kv in response.kvs)


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize(("seed", "after_s"), list(enumerate(IN_FLIGHT_S)))
def test_a_crash_costs_one_term_and_no_request(size: int, seed: int, after_s: float) -> None:
    lab, leader, follower = cluster(size, seed=seed)
    term = leader.node.member.consensus.term
    results = put_and_get(lab, *(machine for machine in lab.machines if machine is not leader))
    lab.elapse(after_s)

    leader.kill()
    lab.elapse(0.05)

    assert [type(result) for result in results] == [bytes] * 2 * (size - 1)
    assert (applied_puts(lab), follower.node.member.consensus.term) == (size - 1, term + 1)


@pytest.mark.parametrize("after_s", IN_FLIGHT_S)
def test_a_transfer_fails_no_request(after_s: float) -> None:
    lab, leader, follower = cluster()
    results = put_and_get(lab, *lab.machines)
    lab.elapse(after_s)

    leader.node.member.consensus.transfer_leadership(follower.id)
    lab.elapse(0.2)

    assert [type(result) for result in results] == [bytes] * 6
    assert (applied_puts(lab), lab.leader()) == (3, follower)


@pytest.mark.parametrize("after_s", IN_FLIGHT_S)
def test_a_reset_link_fails_no_request(after_s: float) -> None:
    lab, leader, follower = cluster()
    results = put_and_get(lab, follower)
    lab.elapse(after_s)

    lab.network.break_link(leader.id, follower.id, loses_all=True)
    lab.elapse(0.7)

    assert [type(result) for result in results] == [bytes] * 2
    assert (applied_puts(lab), lab.leader()) == (1, leader)


def forward(lab: MemberLab, *, sequence: int, terms_ago: int = 0) -> None:
    origin, member = lab.follower().id, lab.leader().node.member
    put = PUT.SerializeToString()
    batch = encode_batch(BatchId(origin, 1, sequence), [(OperationKind.PUT, [put])])
    term = Term(member.consensus.term - terms_ago)
    member.receive(origin, Channel.FORWARD, batch_message(batch, term))
    lab.elapse(0.1)


def test_a_leader_that_is_elected_again_refuses_a_batch_of_its_earlier_term() -> None:
    lab, leader, follower = cluster()
    for successor in (follower, leader):
        lab.leader().node.member.consensus.transfer_leadership(successor.id)
        lab.elapse(0.2)

    forward(lab, sequence=1, terms_ago=2)

    assert (applied_puts(lab), lab.leader()) == (0, leader)


def test_a_leader_refuses_a_batch_that_a_later_one_has_overtaken() -> None:
    lab, _, _ = cluster()
    forward(lab, sequence=2)
    forward(lab, sequence=1)
    assert applied_puts(lab) == 1


def test_nothing_is_resent_while_a_leader_may_be_of_an_older_release() -> None:
    lab, leader, follower = cluster(version=BOUND_BATCHES - 1)
    results = put_and_get(lab, follower)
    lab.elapse(IN_FLIGHT_S[0])

    leader.kill()
    lab.elapse(0.1)

    assert results[0] == Status(Code.UNAVAILABLE, ProposalConnectionLost.message)
    assert applied_puts(lab) == 0


def test_a_batch_that_a_snapshot_may_hold_is_not_resent() -> None:
    limits = Limits(
        wal_segment_bytes=2048, retained_entries=0, snapshot_entries=1, checkpoint_interval_s=0.1
    )
    lab, leader, follower = cluster(limits=limits)
    lab.network.stall(leader.id, follower.id, lab.sim.now + 0.1)
    results = put_and_get(lab, follower)
    lab.elapse(0.05)
    lab.isolate(follower)
    for _ in range(8):
        lab.put(leader, b"other", bytes(1000))
        lab.elapse(0.1)

    lab.heal()
    lab.elapse(1.0)
    lab.put(follower, b"other", b"")

    assert Status(Code.UNAVAILABLE, ProposalConnectionLost.message) in results
    assert applied_puts(lab) == 1


def test_an_expiry_that_missed_its_term_is_not_requeued() -> None:
    me = MemberId(1)
    proposals = Proposals(me, 1, Limits())
    outcomes: list[Outcome] = []
    proposals.add(
        OperationKind.LEASE_EXPIRE,
        [b""],
        lambda _, done: outcomes.extend(done),
        deadline=1.0,
        leader_only=True,
    )
    proposals.take_batch(me, capacity=1000, term=Term(2))

    proposals.requeue_passed(Term(3))

    assert [type(outcome) for outcome in outcomes] == [NotLeader]
    assert not proposals.outstanding


@pytest.mark.parametrize("is_leader", [False, True])
def test_a_member_that_stays_without_a_leader_fails_its_requests_early(*, is_leader: bool) -> None:
    lab, leader, follower = cluster()
    alone = leader if is_leader else follower
    results = put_and_get(lab, alone)
    lab.elapse(IN_FLIGHT_S[0])

    lab.isolate(alone)
    lab.elapse(3 * ELECTION_S + 0.2)

    errors = (ProposalLeaderLost, ReadLeaderChanged)
    assert set(results) == {Status(Code.UNAVAILABLE, error.message) for error in errors}


def write_with_slow_disks(lab: MemberLab, seconds: float, *, are_all_slow: bool = False) -> int:
    """Keep the current leader's disk slow; return the number of terms that this takes."""
    term, end = lab.leader().node.member.consensus.term, lab.sim.now + seconds
    while lab.sim.now < end:
        for machine in lab.machines if are_all_slow else [lab.leader()]:
            machine.hold_disk(0.3)
        lab.put(lab.leader(), b"k", b"v")
    return lab.leader().node.member.consensus.term - term


def test_a_leader_with_a_slow_disk_hands_over_but_not_at_once() -> None:
    lab, _, _ = cluster()
    assert write_with_slow_disks(lab, 2 * ELECTION_S) == 0
    assert write_with_slow_disks(lab, 2 * ELECTION_S) == 1


def test_a_leader_stays_if_its_syncs_are_the_slowest_but_short() -> None:
    lab, leader, _ = cluster()
    for _ in range(40):
        leader.hold_disk(0.06)
        lab.put(leader, b"k", b"v")
    assert lab.leader() is leader


def test_a_leader_stays_if_all_disks_are_slow() -> None:
    lab, _, _ = cluster()
    assert write_with_slow_disks(lab, 8 * ELECTION_S, are_all_slow=True) == 0


def test_the_leadership_does_not_circle_if_leading_makes_a_disk_slow() -> None:
    lab, _, _ = cluster()
    assert 1 < write_with_slow_disks(lab, 20 * ELECTION_S) <= len(lab.machines)
