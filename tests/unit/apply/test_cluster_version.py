"""What the rise of the cluster version changes in the keyspace, the log and snapshots."""

import pytest

from kvstore.apply import StateMachine, meta
from kvstore.apply.command import (
    ENTRY_FORMAT,
    BatchId,
    OperationKind,
    check_batch,
    encode_batch,
    encode_entry,
    version_entry,
)
from kvstore.apply.snapshot import CorruptSnapshot, SnapshotBuilder, head_of, snapshot_chunks
from kvstore.apply.stored_times import FIRST_ID, load_part, stored_key
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import FORMAT_VERSION, Tree
from kvstore.base.cluster_version import NEWEST_VERSION, PIECES, VALUES_ONCE
from kvstore.base.errors import MemberTooOld
from kvstore.base.ids import ClusterId, LogIndex, MemberId, Term
from kvstore.mvcc import decode_key_value
from kvstore.mvcc import meta as keyspace_meta
from kvstore.wire.pb import rpc_pb2

VALUE = b"v" * 10_000


def apply(machine: StateMachine, entry: bytes) -> None:
    txn = machine.begin_apply(len(entry), 1)
    for _ in txn.apply(LogIndex(machine.applied.index + 1), Term(1), entry):
        pass
    txn.commit()


def entry_of(kind: int, payload: bytes) -> bytes:
    return encode_entry([encode_batch(BatchId(MemberId(1), 1, 1), [(kind, [payload])])])


def machine_with_a_value(keyspace_format: int = FORMAT_VERSION) -> StateMachine:
    backend = MemoryBackend()
    txn = backend.begin_write()
    keyspace_meta.set_format(txn, keyspace_format)
    txn.commit()
    machine = StateMachine(backend)
    put = rpc_pb2.PutRequest(key=b"k", value=VALUE)
    apply(machine, entry_of(OperationKind.PUT, put.SerializeToString()))
    return machine


def chunks_of(machine: StateMachine) -> list[bytes]:
    txn = machine.backend.begin_read()
    return list(snapshot_chunks(txn, head_of(txn, ClusterId(1), b""), chunk_bytes_max=1 << 16))


@pytest.mark.parametrize("sender_format", [1, 2])
@pytest.mark.parametrize("receiver_format", [1, 2])
def test_a_snapshot_holds_a_long_value_once_after_the_rise(
    sender_format: int, receiver_format: int
) -> None:
    machine = machine_with_a_value(sender_format)
    assert b"".join(chunks_of(machine)).count(VALUE) == 2
    apply(machine, version_entry(VALUES_ONCE, 1, 3))
    assert b"".join(chunks_of(machine)).count(VALUE) == 1

    backend = MemoryBackend()
    builder = SnapshotBuilder(backend, None, keyspace_format=receiver_format)
    for chunk in chunks_of(machine):
        builder.add(chunk)
    builder.require_complete()
    built = StateMachine(backend)
    assert built.cluster_version == VALUES_ONCE
    assert decode_key_value(built.store.view().key_value(b"k") or b"").value == VALUE


def test_older_releases_can_read_neither_the_rise_nor_what_follows_it() -> None:
    machine = machine_with_a_value()
    entry = version_entry(VALUES_ONCE, 1, 3)
    apply(machine, entry)
    assert entry[:1] != ENTRY_FORMAT
    assert keyspace_meta.format_version(machine.backend.begin_read()) > FORMAT_VERSION
    assert b"kvst-snp\x02\0\0\0" in chunks_of(machine)[0]


def test_a_version_of_a_later_release_is_refused_in_the_log_in_data_and_in_snapshots() -> None:
    later = NEWEST_VERSION + 1
    with pytest.raises(MemberTooOld, match=f"version is {later}, .* install the release"):
        apply(machine_with_a_value(), version_entry(later, 1, 3))
    machine = machine_with_a_value()
    txn = machine.backend.begin_write()
    meta.set_cluster_version(txn, later)
    txn.commit()
    with pytest.raises(MemberTooOld):
        StateMachine(machine.backend)
    with pytest.raises(CorruptSnapshot, match=f"format version {later}"):
        SnapshotBuilder(MemoryBackend(), None).add(chunks_of(machine)[0])


@pytest.mark.parametrize("version", [PIECES - 1, PIECES])
def test_pieces_wait_for_their_version_in_apply_at_a_start_and_in_a_snapshot(version: int) -> None:
    machine, copy = machine_with_a_value(), MemoryBackend()
    apply(machine, version_entry(version, 1, 3))
    builder = SnapshotBuilder(copy, None)
    for chunk in chunks_of(machine):
        builder.add(chunk)
    assert machine.backend.splits_values == copy.splits_values == (version == PIECES)
    copy.splits_values = False
    assert StateMachine(copy).backend.splits_values == (version == PIECES)


def test_a_snapshot_with_a_key_that_would_pass_for_a_piece_is_refused() -> None:
    machine = machine_with_a_value()
    apply(machine, version_entry(PIECES, 1, 3))
    txn = machine.backend.begin_write()
    txn.append(Tree.REVISIONS, b"\xff" * 20, b"")
    txn.commit()
    with pytest.raises(CorruptSnapshot, match="a revision of 20 bytes"):
        list(map(SnapshotBuilder(MemoryBackend(), None).add, chunks_of(machine)))


def test_the_version_never_falls() -> None:
    machine = machine_with_a_value()
    for version in (NEWEST_VERSION, NEWEST_VERSION - 1):
        apply(machine, version_entry(version, 1, 3))
    assert StateMachine(machine.backend).cluster_version == NEWEST_VERSION


def test_a_sample_that_was_proposed_before_the_rise_is_stored_with_the_others() -> None:
    machine = machine_with_a_value()
    for id_, content in ((FIRST_ID, b"early"), (FIRST_ID + 1, b"replaced")):
        apply(machine, entry_of(OperationKind.MEMBER_ATTRIBUTES, stored_key(id_) + content))
    apply(machine, version_entry(VALUES_ONCE, 1, 5))
    apply(machine, entry_of(OperationKind.MEMBER_ATTRIBUTES, stored_key(FIRST_ID + 1) + b"late"))
    txn = machine.backend.begin_read()
    assert [load_part(txn, FIRST_ID), load_part(txn, FIRST_ID + 1)] == [b"early", b"late"]
    assert txn.count(Tree.MEMBERS) == 0


def test_a_follower_cannot_forward_a_rise() -> None:
    with pytest.raises(ValueError, match="only a leader"):
        check_batch(version_entry(VALUES_ONCE, 1, 3)[1:])
