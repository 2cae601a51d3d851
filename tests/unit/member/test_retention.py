"""Entries behind a snapshot, a repair or a defragmentation are read from the WAL."""

from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest

from kvstore.base.errors import CheckpointPending
from kvstore.base.limits import KIB, Limits
from kvstore.member.maintenance.defragmentation import Outrun
from kvstore.member.repair.recipient import Recipient
from kvstore.simulation.fakes.disk import SimDisk
from kvstore.simulation.fakes.host import SimBackend
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.member_lab import MemberLab
from tests.support.simulated.repair_lab import RepairLab, chunk_from, damaged_follower

LIMITS = Limits(
    wal_segment_bytes=8 * KIB,
    retained_entries=1,
    snapshot_entries=1,
    checkpoint_interval_s=0.2,
    journal_bytes_max=8 * KIB,
    peer_frame_bytes_max=2 * KIB,
    peer_window_bytes=8 * KIB,
)
FOR_LONG_S = 1000.0


def write(lab, *, keys=1):
    """Write several times what the log may keep in memory, and let it be trimmed."""
    leader = lab.leader()
    for number in range(40):
        lab.put(leader, b"k%d" % (number % keys), bytes([number]) * KIB)
    lab.elapse(0.5)
    journal = leader.journal
    assert journal.bytes_between(journal.first_index, journal.last_index) <= 8 * KIB


def check_equal(lab):
    request, response = rpc_pb2.HashKVRequest(), rpc_pb2.HashKVResponse
    hashes = [lab.call(each, "Maintenance/HashKV", request, response) for each in lab.machines]
    assert len({(each.hash, each.hash_revision) for each in hashes}) == 1


def during_a_snapshot(limits=LIMITS):
    """Return a cluster, and a follower that is syncing the snapshot that it has received."""
    lab = MemberLab(3, limits)
    follower = lab.follower()
    lab.isolate(follower)
    write(lab)
    write(lab)
    follower._disk_worker.held_until = lab.sim.now + FOR_LONG_S
    lab.heal()
    lab.elapse(1.0)
    assert follower.node.is_receiving_snapshot
    return lab, follower


def snapshots_until_equal(lab, follower):
    follower._disk_worker.held_until = 0.0
    lab.elapse(5.0)
    check_equal(lab)
    assert lab.leader().node.housekeeping.log_bytes <= 16 * KIB
    return lab.oracle.counts["snapshot installed"]


@pytest.mark.slow
def test_one_snapshot_is_enough_however_long_its_sync_takes(caplog):
    caplog.set_level("INFO", "kvstore.member.maintenance.snapshots")
    lab, follower = during_a_snapshot()
    write(lab)
    lab.elapse(5.0)
    assert snapshots_until_equal(lab, follower) == 1
    assert caplog.messages.count("sending a snapshot") == 1


@pytest.mark.slow
def test_retained_entries_survive_lost_messages_and_a_restart_of_their_receiver():
    lab, follower = during_a_snapshot()
    write(lab)
    follower._disk_worker.held_until = 0.0
    while not lab.oracle.counts["snapshot installed"]:
        lab.elapse(0.001)
    follower.cut_power()
    write(lab)
    follower.start()
    lab.leader()._links.loss = 0.1
    lab.elapse(2.0)
    lab.leader()._links.loss = 0.0
    assert snapshots_until_equal(lab, follower) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("held_max", "snapshots"), [(1 << 30, 1), (16 * KIB, 2)])
def test_the_wal_behind_a_snapshot_may_grow_like_the_data_up_to_a_limit(held_max, snapshots):
    limits = replace(LIMITS, wal_retained_bytes_max=16 * KIB, wal_held_bytes_max=held_max)
    lab, follower = during_a_snapshot(limits)
    write(lab)
    assert lab.leader().node.housekeeping.log_bytes <= held_max
    assert snapshots_until_equal(lab, follower) == snapshots


@pytest.mark.slow
def test_retained_entries_give_way_when_the_disk_fills(monkeypatch):
    lab, follower = during_a_snapshot()
    write(lab)
    with monkeypatch.context() as patched:
        patched.setattr(SimBackend, "spare_bytes", KIB)
        lab.elapse(0.2)
    assert lab.leader().node.housekeeping.log_bytes <= 16 * KIB
    assert snapshots_until_equal(lab, follower) == 2


@pytest.mark.slow
def test_a_damaged_retained_entry_is_not_sent_and_stops_nobody(monkeypatch, caplog):
    lab, follower = during_a_snapshot()
    write(lab)
    read, intact = SimDisk.read, bytes([20]) * KIB
    monkeypatch.setattr(SimDisk, "read", lambda *args: read(*args).replace(intact, bytes(KIB)))
    assert snapshots_until_equal(lab, follower) == 2
    assert caplog.messages.count("dropped old log entries: check the disk") == 1


@pytest.mark.slow
def test_a_follower_takes_old_entries_no_faster_than_it_applies_them(monkeypatch):
    lab, follower = during_a_snapshot()
    write(lab)
    with monkeypatch.context() as patched:
        patched.setattr(SimBackend, "reserve", refuse_on(follower))
        follower._disk_worker.held_until = 0.0
        lab.elapse(2.0)
        assert 0 < follower.node.member.consensus.unapplied_bytes < 24 * KIB
    assert snapshots_until_equal(lab, follower) == 1


def refuse_on(machine):
    def reserve(backend, *_, **__):
        if backend is machine.node.member.machine.backend:
            raise CheckpointPending

    return reserve


@pytest.mark.slow
@pytest.mark.parametrize("begins_quietly", [False, True])
def test_a_fetched_keyspace_needs_no_snapshot_after_a_long_restart(begins_quietly, caplog):
    caplog.set_level("INFO", "kvstore.member.maintenance.snapshots")
    lab = RepairLab(3, limits=LIMITS)
    host, log, request = damaged_follower(lab)
    if not begins_quietly:
        write(lab)
    recipient = Recipient(host._storage(), log, request)
    recipient.add(chunk_from(lab, lab.leader(), recipient.request))
    write(lab)
    while not recipient.add(chunk_from(lab, lab.leader(), recipient.request)):
        pass
    lab.elapse(35.0)
    write(lab)
    host.start()
    lab.elapse(2.0)
    assert host.journal.last_index == lab.leader().journal.last_index
    assert "sending a snapshot" not in caplog.messages


def during_a_defragmentation(limits=LIMITS, *, held_job):
    """Write while the copy is made (job 0) or checkpointed (1); return the outcome too."""
    lab = MemberLab(1, limits)
    machine, outcomes, jobs = lab.leader(), [], count()

    def submit(work, done):
        machine.post(3.0 if next(jobs) == held_job else 0.001, done, work())

    machine.node.defragmentation._copier = SimpleNamespace(submit=submit)
    machine.node.defragmentation.start(outcomes.append)
    lab.elapse(0.01)
    write(lab, keys=40)
    while not outcomes:
        lab.elapse(0.005)
    return lab, machine, outcomes[0]


@pytest.mark.parametrize("held_job", [0, 1])
def test_a_copy_catches_up_from_the_wal_and_survives_a_power_cut_after_the_switch(
    held_job, monkeypatch
):
    monkeypatch.setattr("kvstore.member.maintenance.defragmentation._ENTRIES_BYTES", 3 * KIB)
    lab, machine, error = during_a_defragmentation(held_job=held_job)
    assert error is None
    machine.cut_power()
    machine.start()
    for number in range(40):
        assert lab.value(lab.leader(), b"k%d" % number) == bytes([number]) * KIB


def test_a_defragmentation_is_given_up_at_the_limit_of_the_wal():
    limits = replace(LIMITS, wal_retained_bytes_max=16 * KIB, wal_held_bytes_max=16 * KIB)
    lab, machine, error = during_a_defragmentation(limits, held_job=0)
    assert isinstance(error, Outrun)
    lab.elapse(0.1)
    assert len(machine.keyspaces.generations()) == 1
    assert lab.value(machine, b"k1") == bytes([1]) * KIB
