"""Automatic compaction, on virtual time."""

import pytest

from kvstore.member.config import AutoCompactionConfig
from kvstore.member.maintenance.auto_compaction import AutoCompaction
from kvstore.simulation.machine import Machine
from tests.support.simulated.member_lab import MemberLab


def configure(machine: Machine, config: AutoCompactionConfig) -> None:
    node = machine.node
    node._auto_compaction = AutoCompaction(node.member, node.timekeeper, config)


def lab_with(config: AutoCompactionConfig) -> tuple[MemberLab, Machine]:
    lab = MemberLab(1)
    machine = lab.leader()
    configure(machine, config)
    return lab, machine


@pytest.mark.parametrize("is_unattended", [False, True])
@pytest.mark.parametrize("mode", ["periodic", "revision"])
def test_only_an_unattended_member_compacts_in_runs_that_are_short(mode, is_unattended) -> None:
    config = AutoCompactionConfig(mode=mode, retention=5, is_unattended=is_unattended)
    lab, machine = lab_with(config)
    for _ in range(7):
        lab.put(machine, b"k", b"v")
        machine.kill()
        machine.restart()
        configure(lab.leader(), config)
        lab.elapse(2.0)
    store = machine.node.member.machine.store
    assert (store.compact_revision > 2) == is_unattended
    assert store.compact_revision <= store.revision - 2


@pytest.mark.parametrize("step_s", [86_400, -86_400])
def test_a_wrong_wall_clock_neither_shortens_the_retention_nor_ends_compaction(step_s) -> None:
    lab, machine = lab_with(AutoCompactionConfig(retention=10.0, is_unattended=True))
    clock, store = machine.node.member.clock, machine.node.member.machine.store
    lab.elapse(0.1)
    lab.put(machine, b"k", b"before")
    lab.elapse(2.0)
    unix = clock.unix
    clock.unix = lambda: unix() + step_s
    lab.put(machine, b"k", b"after")
    lab.elapse(2.0)
    clock.unix = unix
    lab.elapse(5.0)
    assert store.compact_revision <= 1
    lab.elapse(15.0)
    assert store.compact_revision == store.revision


@pytest.mark.slow
def test_periodic_mode_compacts_only_history_older_than_the_retention() -> None:
    lab, machine = lab_with(AutoCompactionConfig(retention=100.0))
    for _ in range(30):
        lab.put(machine, b"k", b"v")
        lab.elapse(10.0)
    store = machine.node.member.machine.store
    # With a put every 10 s, about the last ten are within the retention.
    assert store.revision - 13 <= store.compact_revision <= store.revision - 9


def test_nothing_is_compacted_before_the_retention_has_passed() -> None:
    lab, machine = lab_with(AutoCompactionConfig(retention=100.0))
    lab.put(machine, b"k", b"v")
    lab.elapse(95.0)
    assert machine.node.member.machine.store.compact_revision == -1


@pytest.mark.slow
def test_revision_mode_keeps_the_latest_revisions() -> None:
    lab, machine = lab_with(AutoCompactionConfig(mode="revision", retention=5))
    for _ in range(20):
        lab.put(machine, b"k", b"v")
    lab.elapse(301.0)
    store = machine.node.member.machine.store
    assert store.compact_revision == store.revision - 5


@pytest.mark.slow
def test_nothing_is_compacted_without_a_retention() -> None:
    lab, machine = lab_with(AutoCompactionConfig())
    lab.put(machine, b"k", b"v")
    lab.elapse(1000.0)
    assert machine.node.member.machine.store.compact_revision == -1
