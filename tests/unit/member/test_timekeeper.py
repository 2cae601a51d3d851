"""The mapping from times to revisions survives failovers, restarts and snapshots."""

from bisect import bisect_right

import pytest

from kvstore.base.limits import Limits
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.member_lab import MemberLab

SETTLE_S = 1.2
"""Without faults, a write's time is recorded and applied everywhere after this long."""


def now_ms(machine: Machine) -> int:
    return int(1000 * machine.node.member.clock.unix())


def revision_of(machine: Machine) -> int:
    return machine.node.member.keyspace.revision


def write_for(lab: MemberLab, seconds: int, made: list[tuple[int, int]]) -> None:
    """Write twice per second, and append (time, revision) for each write."""
    for _ in range(2 * seconds):
        leader = lab.leader()
        lab.put(leader, b"k", b"v")
        made.append((now_ms(leader), revision_of(leader)))
        lab.elapse(0.5)


def check(machine: Machine, made: list[tuple[int, int]]) -> None:
    """Assert that each time maps to a revision that was current at most a second earlier."""
    moments = [moment for moment, _ in made]
    for wanted in range(moments[0] + 1200, moments[-1], 333):
        (sample,) = machine.node.timekeeper.at([wanted])
        assert sample is not None
        earliest = made[bisect_right(moments, wanted - 1100) - 1][1]
        latest = made[bisect_right(moments, wanted) - 1][1]
        assert earliest <= sample.revision <= latest


def test_every_member_reports_which_revision_was_current() -> None:
    lab, made = MemberLab(), list[tuple[int, int]]()
    write_for(lab, 10, made)
    lab.elapse(SETTLE_S)
    for machine in lab.machines:
        check(machine, made)


@pytest.mark.slow
def test_times_survive_failovers_and_restarts() -> None:
    lab, made = MemberLab(), list[tuple[int, int]]()
    for _ in range(3):
        write_for(lab, 4, made)
        lab.elapse(SETTLE_S)
        leader = lab.leader()
        leader.cut_power()
        lab.leader()
        write_for(lab, 4, made)
        leader.restart()
    lab.elapse(SETTLE_S)
    for machine in lab.machines:
        check(machine, made)


def test_the_next_leader_records_the_last_writes_of_its_predecessor() -> None:
    lab = MemberLab()
    write_for(lab, 2, [])
    leader = lab.leader()
    lab.put(leader, b"k", b"last")
    written_ms, revision = now_ms(leader), revision_of(leader)
    assert leader.node.timekeeper.created_at([revision]) == [None]
    leader.cut_power()
    successor = lab.leader()
    elected_ms = now_ms(successor)
    lab.elapse(SETTLE_S)
    (sample,) = successor.node.timekeeper.created_at([revision])
    assert sample is not None
    assert written_ms <= sample.unix_ms <= elected_ms + 100


@pytest.mark.slow
def test_a_snapshot_includes_earlier_times() -> None:
    limits = Limits(
        wal_segment_bytes=16 * 1024,
        retained_entries=1,
        snapshot_entries=1,
        checkpoint_interval_s=0.2,
    )
    lab, made = MemberLab(3, limits), list[tuple[int, int]]()
    follower = lab.follower()
    write_for(lab, 2, made)
    check(follower, made)  # it has cached some times, and must load those that it missed
    lab.isolate(follower)
    write_for(lab, 20, made)
    lab.heal()
    lab.elapse(3.0)
    assert lab.oracle.counts["snapshot installed"] == 1
    check(follower, made)


def test_a_compaction_keeps_the_times_of_readable_revisions() -> None:
    lab, made = MemberLab(), list[tuple[int, int]]()
    write_for(lab, 10, made)
    moment, revision = made[10]
    lab.call(
        lab.leader(),
        "KV/Compact",
        rpc_pb2.CompactionRequest(revision=revision, physical=True),
        rpc_pb2.CompactionResponse,
    )
    lab.elapse(SETTLE_S)
    check(lab.follower(), made)
    oldest = lab.follower().node.timekeeper.oldest(revision)
    assert oldest is not None
    assert oldest.revision >= revision
    assert moment - 100 <= oldest.unix_ms <= moment + 1100


def test_nothing_is_recorded_without_writes() -> None:
    lab = MemberLab(1)
    machine = lab.leader()
    lab.put(machine, b"k", b"v")
    lab.elapse(5.0)
    index = machine.node.member.machine.applied.index
    lab.elapse(60.0)
    assert machine.node.member.machine.applied.index == index


def test_the_time_of_a_revision_is_known_to_the_second() -> None:
    lab, made = MemberLab(), list[tuple[int, int]]()
    write_for(lab, 10, made)
    lab.elapse(SETTLE_S)
    samples = lab.follower().node.timekeeper.created_at([revision for _, revision in made])
    for (moment, _), sample in zip(made, samples, strict=True):
        assert sample is not None
        assert moment - 100 <= sample.unix_ms <= moment + 1100
