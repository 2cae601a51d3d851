"""Bulk reads wait for the scan worker, and other requests do not wait for them."""

import pytest

from kvstore.backend.memory_backend import MemoryReadTxn
from kvstore.base.errors import RequestFailed
from kvstore.member.bulk_reader import BulkReader
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.fake_calls import FakeStreamCall
from tests.support.simulated.member_lab import MemberLab

FROM_THE_START = rpc_pb2.WatchCreateRequest(key=b"k", start_revision=1, prev_kv=True)


@pytest.fixture
def lab():
    """A member with old history, whose worker is busy for the next second."""
    lab = MemberLab(1)
    for value in (b"1", b"2"):
        lab.put(lab.leader(), b"k", value)
    lab.elapse(11.0)
    lab.leader()._disk_worker.held_until = lab.sim.now + 1.0
    return lab


def begin_backup(lab):
    call = FakeStreamCall()
    lab.leader().methods["/etcdserverpb.Maintenance/Snapshot"].open(call).message_received(b"")
    return call


def test_a_view_that_is_closed_during_a_step_stays_pinned_until_that_returns(lab):
    member, results = lab.leader().node.member, []
    reader = BulkReader.of_applied(member)
    reader.run(lambda: results.append(member.keyspace.readers), results.append)
    reader.close()
    lab.elapse(1.5)
    assert (results, member.keyspace.readers) == ([1], 0)


def test_writes_pass_a_backup_and_a_replay_which_then_miss_nothing(lab):
    backup, watched = begin_backup(lab), lab.watch(lab.leader(), FROM_THE_START)
    lab.put(lab.leader(), b"k", b"3")
    assert (backup.messages, watched.values) == ([], [])
    lab.elapse(1.5)
    lab.put(lab.leader(), b"k", b"4")
    assert (backup.status, watched.values) == ((0, ""), [b"1", b"2", b"3", b"4"])
    assert lab.leader().node.member.keyspace.readers == 0


def test_recent_history_is_replayed_without_the_worker(lab):
    lab.put(lab.leader(), b"k", b"3")
    watched = lab.watch(lab.leader(), rpc_pb2.WatchCreateRequest(key=b"k", start_revision=4))
    lab.elapse(0.01)
    assert watched.values == [b"3"]


def test_a_compaction_waits_for_the_worker_and_cancels_a_replay_that_is_being_read(lab):
    watched, removed = lab.watch(lab.leader(), FROM_THE_START), []
    request = rpc_pb2.CompactionRequest(revision=3, physical=True)
    lab.submit(lab.leader(), "KV/Compact", request, removed)
    lab.elapse(0.5)
    assert not removed
    lab.elapse(1.0)
    assert removed
    assert (watched.values, watched.responses[-1].compact_revision) == ([], 3)


def test_a_failed_read_ends_only_its_streams(lab, monkeypatch):
    backup, watched = begin_backup(lab), lab.watch(lab.leader(), FROM_THE_START)
    lab.elapse(0.1)
    with monkeypatch.context() as patched:
        patched.setattr(MemoryReadTxn, "scan_slices", None)
        patched.setattr("kvstore.apply.snapshot._encode_header", None)
        patched.setattr("kvstore.member.failures.logger.error", lambda *_, **__: None)
        lab.elapse(1.5)
    assert backup.status[0] == watched.status.code == RequestFailed.code
    assert lab.leader().node.member.keyspace.readers == 0
    again = lab.watch(lab.leader(), FROM_THE_START)
    lab.elapse(0.1)
    assert again.values == [b"1", b"2"]
