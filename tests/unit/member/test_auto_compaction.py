"""Automatic compaction, on virtual time."""

import pytest

from kvstore.member.config import AutoCompactionConfig
from kvstore.member.maintenance.auto_compaction import AutoCompaction
from kvstore.simulation.machine import Machine
from tests.support.simulated.member_lab import MemberLab


def lab_with(config: AutoCompactionConfig) -> tuple[MemberLab, Machine]:
    lab = MemberLab(1)
    machine = lab.leader()
    machine.node._auto_compaction = AutoCompaction(machine.node.member, config)
    return lab, machine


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
