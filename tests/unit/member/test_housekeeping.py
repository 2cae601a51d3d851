import pytest

from kvstore.base.limits import Limits
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult
from tests.support.simulated.member_lab import MemberLab

INTERVAL_S = 5.0
RETAINED = 10
PUTS = 40


def lab_of_one(**limits: int | float) -> tuple[MemberLab, Machine]:
    return lab_of(1, **limits)


def lab_of(members: int, **limits: int | float) -> tuple[MemberLab, Machine]:
    lab = MemberLab(
        members,
        Limits(
            wal_segment_bytes=16 * 1024,
            checkpoint_interval_s=INTERVAL_S,
            retained_entries=RETAINED,
            snapshot_entries=20,
            **limits,  # type: ignore[arg-type]  # each test picks its own fields
        ),
    )
    return lab, lab.leader()


def put_many(lab: MemberLab, machine: Machine) -> None:
    for number in range(PUTS):
        lab.put(machine, b"k%d" % (number % 5), b"%d" % number)


def first_index(machine: Machine) -> int:
    """Return the first log index that the machine would recover at its next start."""
    return machine.journal.first_index


@pytest.mark.parametrize(("members", "tail"), [(1, 0), (3, RETAINED)])
def test_the_log_is_trimmed_after_a_checkpoint_except_for_a_tail(members: int, tail: int) -> None:
    lab, machine = lab_of(members)
    put_many(lab, machine)
    assert first_index(machine) == 1
    lab.elapse(INTERVAL_S + 0.1)
    applied = machine.node.member.machine.applied.index
    assert first_index(machine) == applied - tail


@pytest.mark.parametrize(("readers", "expected"), [(0, range(3, 6)), (1, [0])])
def test_shared_writes_are_committed_twice_a_second_unless_a_reader_pins_pages(
    readers, expected, monkeypatch
) -> None:
    lab, machine = lab_of_one()
    member, commits = machine.node.member, []
    member.keyspace.readers += readers
    monkeypatch.setattr(member.machine.backend, "commit_shared", lambda: commits.append(None))

    for _ in range(20):
        lab.put(machine, b"k", b"v")
        lab.elapse(0.1)

    assert len(commits) in expected


def test_the_log_is_kept_for_responsive_members_only() -> None:
    limits = Limits(
        wal_segment_bytes=16 * 1024,
        checkpoint_interval_s=0.2,
        retained_entries=1,
        snapshot_entries=1,
    )
    lab = MemberLab(3, limits)
    leader, follower = lab.leader(), lab.follower()
    follower.hold_disk(4.0)  # it responds, but acknowledges nothing new
    put_many(lab, leader)
    lab.elapse(2.0)
    assert leader.journal.oldest_index < leader.node.member.machine.applied.index - PUTS // 2
    lab.elapse(4.0)
    lab.put(leader, b"k", b"v")
    lab.elapse(1.0)
    assert leader.journal.oldest_index > PUTS
    assert lab.oracle.counts["snapshot installed"] == 0
    lab.isolate(follower)
    before = first_index(leader)
    put_many(lab, leader)
    lab.elapse(2.0)
    assert leader.journal.oldest_index > before + PUTS // 2


@pytest.mark.slow
def test_the_log_is_bounded_and_a_member_that_lags_further_gets_a_snapshot() -> None:
    limits = Limits(
        wal_segment_bytes=4 * 1024,
        wal_retained_bytes_max=64 * 1024,
        checkpoint_interval_s=0.2,
        retained_entries=1_000_000,
        snapshot_entries=1,
    )
    lab = MemberLab(3, limits)
    leader, follower = lab.leader(), lab.follower()
    lab.isolate(follower)
    for _ in range(200):
        lab.put(leader, b"k", b"v" * 1000)
    lab.elapse(2.0)
    assert leader.node.housekeeping.log_bytes <= 64 * 1024
    lab.network.heal()
    lab.elapse(3.0)
    assert lab.oracle.counts["snapshot installed"] == 1


def test_nothing_is_trimmed_while_the_checkpoint_waits_for_the_disk() -> None:
    lab, machine = lab_of_one()
    put_many(lab, machine)
    machine.hold_disk(2 * INTERVAL_S)
    lab.elapse(INTERVAL_S + 1.0)
    assert first_index(machine) == 1
    lab.elapse(INTERVAL_S + 1.0)
    assert first_index(machine) > 1


def test_entries_applied_during_a_checkpoint_are_not_trimmed() -> None:
    lab, machine = lab_of_one()
    put_many(lab, machine)
    machine._disk_worker.held_until = lab.sim.now + INTERVAL_S + 1.0
    lab.elapse(INTERVAL_S + 0.5)
    held = machine.journal.last_index
    put_many(lab, machine)
    assert first_index(machine) == 1
    lab.elapse(0.6)
    assert 1 < first_index(machine) <= held


def test_heavy_writes_trigger_an_early_checkpoint() -> None:
    lab, machine = lab_of_one(checkpoint_wal_bytes=1000)
    put_many(lab, machine)
    lab.elapse(0.2)
    assert first_index(machine) > 1


@pytest.mark.parametrize(
    ("value", "pause_s", "is_saved"),
    [
        pytest.param(b"v" * 10_000, 2.5, True, id="after a burst"),
        pytest.param(b"v" * 10_000, 0.5, False, id="while more may follow"),
        pytest.param(b"v", 2.5, False, id="not for a little"),
    ],
)
def test_a_burst_of_writes_is_checkpointed_soon_after_it_ends(
    value: bytes, pause_s: float, is_saved: bool
) -> None:
    lab, machine = lab_of_one()
    for _ in range(40):
        lab.put(machine, b"k", value)
        lab.elapse(0.05)
    lab.elapse(pause_s)
    applied = machine.node.member.machine.applied.index
    machine.kill()
    machine.start()
    left_to_replay = applied - machine.node.member.machine.applied.index
    assert (left_to_replay == 0) == is_saved
    lab.leader()
    lab.elapse(1.5)
    machine.kill()
    machine.start()
    assert (machine.node.member.machine.applied.index >= applied) == (len(value) > 1), (
        "what a start had to replay is saved, too"
    )


def test_a_power_cut_loses_no_write_whatever_the_checkpoint_holds() -> None:
    lab, machine = lab_of_one()
    put_many(lab, machine)
    lab.elapse(INTERVAL_S + 0.1)
    lab.put(machine, b"late", b"1")
    machine.cut_power()
    machine.restart()
    lab.leader()
    assert lab.value(machine, b"k0") == b"%d" % (PUTS - 5)
    assert lab.value(machine, b"late") == b"1"


def test_a_failed_checkpoint_stops_the_member_which_recovers_from_the_previous_one() -> None:
    lab, machine = lab_of_one()
    put_many(lab, machine)
    machine.fail_syncs()
    lab.elapse(INTERVAL_S + 0.1)
    assert lab.oracle.counts["member stopped by its disk"] == 1
    lab.elapse(2.0)
    assert lab.value(machine, b"k0") == b"%d" % (PUTS - 5)


def compact(lab: MemberLab, machine: Machine) -> list[CallResult]:
    """Request a physical compaction, which responds once the old versions are removed."""
    results: list[CallResult] = []
    request = rpc_pb2.CompactionRequest(revision=PUTS, physical=True)
    lab.submit(machine, "KV/Compact", request, results)
    return results


def test_a_physical_compaction_responds_once_everything_is_removed() -> None:
    lab, machine = lab_of_one(compaction_batch=1)
    put_many(lab, machine)
    before = machine.node.member.machine.backend.live_bytes
    results = compact(lab, machine)
    while not results:
        lab.elapse(0.0005)
    assert machine.node.member.machine.store.removal() is None
    assert machine.node.member.machine.backend.live_bytes < before


def test_removal_waits_for_disk_space() -> None:
    lab, machine = lab_of_one(compaction_batch=1)
    put_many(lab, machine)
    results = compact(lab, machine)
    while machine.node.member.machine.store.compact_revision < 0:
        lab.elapse(0.00005)
    machine.fill_disk()
    lab.elapse(2.0)
    assert not results
    machine.free_disk()
    lab.elapse(2.0)
    assert results


def test_removal_resumes_after_a_restart() -> None:
    lab, machine = lab_of_one(compaction_batch=1)
    put_many(lab, machine)
    compact(lab, machine)
    while machine.node.member.machine.store.compact_revision < 0:
        lab.elapse(0.00005)
    assert machine.node.member.machine.store.removal() is not None
    machine.kill()
    machine.restart()
    lab.elapse(3.0)
    assert machine.node.member.machine.store.removal() is None


def test_a_checkpoint_closes_the_shared_view_which_would_pin_freed_pages() -> None:
    lab, machine = lab_of_one()
    lab.put(machine, b"k", b"v")
    lab.elapse(2.0)
    member = machine.node.member
    view, index = member.keyspace.view(), member.machine.applied.index
    lab.elapse(INTERVAL_S)
    assert member.machine.applied.index == index
    assert member.keyspace.view() is not view
