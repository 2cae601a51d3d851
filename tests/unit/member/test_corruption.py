"""Corruption checks on virtual time, with one member's stored bytes altered."""

import logging

import pytest

from kvstore.apply import StateMachine
from kvstore.apply.alarms import CORRUPT
from kvstore.backend.schema import REVISIONS
from kvstore.base.ids import MemberId
from kvstore.member.config import CorruptionConfig
from kvstore.member.maintenance.corruption import (
    NO_MEMBER,
    CorruptionCheck,
    contradicted,
)
from kvstore.member.maintenance.hashing import Job
from kvstore.mvcc import HashResult
from kvstore.mvcc import meta as keyspace_meta
from kvstore.raft.consensus import Membership
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.member_lab import MemberLab

ONE, TWO, THREE = map(MemberId, (1, 2, 3))
PERIODIC = CorruptionConfig(interval_s=5.0)
COMPACTIONS = CorruptionConfig(compares_compactions=True, compaction_interval_s=5.0)


def lab_with(config: CorruptionConfig, members: int = 3) -> MemberLab:
    lab = MemberLab(members)
    for machine in lab.machines:
        machine.node.corruption = CorruptionCheck(machine.node.member, config)
    for number in range(10):
        lab.put(lab.leader(), b"key%d" % number, b"value")
    lab.elapse(0.5)
    return lab


def flip_a_stored_byte(machine: Machine) -> None:
    backend = machine.node.member.machine.backend
    txn = backend.begin_write()
    place, record = next(iter(txn.scan(REVISIONS)))
    txn.put(REVISIONS, place, record[:-1] + bytes([record[-1] ^ 1]))
    txn.commit()
    machine.node.member.keyspace.changed()


def raised(lab: MemberLab) -> list[tuple[MemberId, int]]:
    return lab.leader().node.member.machine.alarms.raised()


@pytest.mark.slow
def test_members_with_equal_data_raise_no_alarm() -> None:
    lab = lab_with(PERIODIC)
    lab.elapse(30.0)
    assert raised(lab) == []


@pytest.mark.parametrize("leads", [False, True])
def test_the_alarm_names_the_member_that_differs_from_the_majority(leads: bool) -> None:
    lab = lab_with(PERIODIC)
    corrupt = lab.leader() if leads else lab.follower()
    flip_a_stored_byte(corrupt)
    lab.elapse(10.0)
    assert raised(lab) == [(corrupt.id, CORRUPT)]


def test_the_alarm_names_no_member_if_two_disagree() -> None:
    lab = lab_with(PERIODIC, members=2)
    flip_a_stored_byte(lab.follower())
    lab.elapse(10.0)
    assert raised(lab) == [(NO_MEMBER, CORRUPT)]


def test_a_cluster_with_corrupt_data_takes_no_writes_until_the_alarm_is_disarmed() -> None:
    lab = lab_with(PERIODIC)
    flip_a_stored_byte(lab.follower())
    lab.elapse(10.0)
    put = rpc_pb2.PutRequest(key=b"k", value=b"v")
    refused = lab.call(lab.leader(), "KV/Put", put, rpc_pb2.PutResponse)
    assert "corrupt cluster" in str(refused)


def test_each_compacted_revision_is_compared_once() -> None:
    lab = lab_with(COMPACTIONS)
    corrupt = lab.follower()
    flip_a_stored_byte(corrupt)
    lab.elapse(10.0)
    assert raised(lab) == [], "nothing was compacted yet"
    compact = rpc_pb2.CompactionRequest(revision=5, physical=True)
    lab.call(lab.leader(), "KV/Compact", compact, rpc_pb2.CompactionResponse)
    lab.elapse(10.0)
    assert raised(lab) == [(corrupt.id, CORRUPT)]


def test_the_initial_check_compares_a_member_with_its_peers() -> None:
    lab = lab_with(CorruptionConfig())
    received: list[bool] = []
    follower = lab.follower()
    follower.node.corruption.check_itself(received.append)
    lab.elapse(1.0)
    flip_a_stored_byte(follower)
    follower.node.corruption.check_itself(received.append)
    lab.elapse(1.0)
    assert received == [True, False]


def test_the_initial_check_passes_if_no_peer_responds() -> None:
    lab = lab_with(CorruptionConfig())
    follower = lab.follower()
    lab.isolate(follower)
    received: list[bool] = []
    follower.node.corruption.check_itself(received.append)
    lab.elapse(30.0)
    assert received == [True]


def test_the_initial_check_passes_a_member_that_a_majority_agrees_with() -> None:
    lab = lab_with(CorruptionConfig())
    flip_a_stored_byte(lab.leader())
    received: list[bool] = []
    lab.follower().node.corruption.check_itself(received.append)
    lab.elapse(1.0)
    assert received == [True]


def shift(machine: Machine, *, revision: int, compacted: int) -> None:
    """Give a member other revisions at the same index, as a restore with another bump does."""
    member = machine.node.member
    txn = member.machine.backend.begin_write()
    keyspace_meta.put(txn, keyspace_meta.REVISION, member.keyspace.revision + revision)
    if compacted:
        keyspace_meta.put(txn, keyspace_meta.COMPACT_REVISION, compacted)
    txn.commit()
    member.keyspace.replace(StateMachine(member.machine.backend))


def as_earlier_release(machine: Machine) -> None:
    """Make a member take a negated index for a revision."""
    hasher = machine.node.corruption._hasher

    def at_index(index: int, job: Job) -> None:
        hasher.at_revision(-index, job)

    hasher.at_index = at_index


def compared(lab: MemberLab) -> set[MemberId]:
    return {member for member, at in lab.leader().node.corruption.compared_at().items() if at}


@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.slow
@pytest.mark.parametrize(("revision", "compacted"), [(1000, 0), (-1, 0), (0, 2)])
def test_the_alarm_names_the_member_with_other_revisions(
    leads: bool, revision: int, compacted: int
) -> None:
    lab = lab_with(PERIODIC)
    odd = lab.leader() if leads else lab.follower()
    shift(odd, revision=revision, compacted=compacted)
    lab.elapse(6.0)
    assert raised(lab) == [(odd.id, CORRUPT)]


@pytest.mark.slow
def test_every_round_compares_all_members_during_writes_and_compactions(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, "kvstore.member.maintenance.corruption")
    lab = lab_with(CorruptionConfig(interval_s=0.1))
    caplog.clear()
    leader, results = lab.leader(), []
    for number in range(1500):
        lab.submit(leader, "KV/Put", rpc_pb2.PutRequest(key=b"k", value=b"%d" % number), results)
        if number % 20 == 0:
            compact = rpc_pb2.CompactionRequest(revision=leader.node.member.keyspace.revision)
            lab.submit(leader, "KV/Compact", compact, results)
        lab.elapse(0.001)
    rounds = [record.members for record in caplog.records if "corruption check" in record.msg]
    assert len(rounds) >= 10
    assert set(rounds) == {3}
    assert raised(lab) == []


def test_a_member_that_is_down_does_not_count_as_compared() -> None:
    lab = lab_with(PERIODIC)
    down = lab.follower()
    down.kill()
    lab.elapse(6.0)
    assert compared(lab) == {ONE, TWO, THREE} - {down.id}


@pytest.mark.slow
@pytest.mark.parametrize("is_corrupt", [False, True])
def test_a_member_of_an_earlier_release_is_compared_by_revision(is_corrupt: bool) -> None:
    lab = lab_with(PERIODIC)
    old = lab.follower()
    as_earlier_release(old)
    if is_corrupt:
        flip_a_stored_byte(old)
    lab.elapse(6.0)
    assert compared(lab) == {ONE, TWO, THREE}
    assert raised(lab) == ([(old.id, CORRUPT)] if is_corrupt else [])


def test_a_leader_behind_two_members_of_an_earlier_release_blames_neither() -> None:
    lab = lab_with(PERIODIC)
    leader = lab.leader()
    for machine in lab.machines:
        if machine is not leader:
            as_earlier_release(machine)
    shift(leader, revision=-1, compacted=0)
    lab.elapse(6.0)
    assert raised(lab) == [(NO_MEMBER, CORRUPT)]


@pytest.mark.parametrize(
    ("crcs", "expected"),
    [
        ([1, 1, 1], set()),
        ([1, 1], set()),
        ([1, 2, 1], {TWO}),
        ([1, 2, 2], {ONE}),
        ([1, 2, 3], {NO_MEMBER}),
        ([1, 2], {NO_MEMBER}),
        ([1, None, 1], {TWO}),
        ([1, None, None], {NO_MEMBER}),
        ([1, 2, 2, 1], {ONE, MemberId(4)}),  # a learner has copied the leader
    ],
)
def test_a_majority_of_the_voters_decides(crcs: list[int | None], expected: set[MemberId]) -> None:
    states = {
        MemberId(member): None if crc is None else HashResult(crc, -1, 9)
        for member, crc in enumerate(crcs, start=1)
    }
    assert contradicted(Membership(voters=frozenset({ONE, TWO, THREE})), states) == expected
