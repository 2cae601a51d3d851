"""Converts a backup to a snapshot that `etcdutl` restores. `etcd_backup` describes its buckets.

The backup is loaded into a scratch keyspace and read from there, so the conversion handles every
backup format that a restore does, and its memory does not grow with the number of keys.
"""

import hashlib
import shutil
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import count
from pathlib import Path

from kvstore.apply import meta
from kvstore.apply.backup_file import Progress, check_digest, chunks_of
from kvstore.apply.snapshot import SnapshotBuilder
from kvstore.auth.store import AuthStore
from kvstore.backend.backend import SLICE, Backend, Reader, ReadTxn
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.lease.standby import client_leases
from kvstore.mvcc import Store
from kvstore.mvcc.changes import changes
from kvstore.mvcc.history import find_record
from kvstore.mvcc.key_value import key_field_of
from kvstore.mvcc.revision import NEVER_COMPACTED
from kvstore.server.restore.bolt_file import is_bolt_file
from kvstore.server.restore.bolt_writer import Item, write_bolt_file
from kvstore.wire.protobuf import varint_field

_EVERYTHING = KeyRange(b"", None)
_REMOVED_PER_STEP = 4096


def etcd_snapshot(backup: Path, scratch: Path, progress: Progress) -> Iterator[bytes]:
    """Yield the bytes of an etcd snapshot with the contents of `backup`, the checksum last.

    The directory `scratch` needs space for about twice the backup. A backup that is already in
    etcd's format is verified and yielded as it is.

    Raises:
        CorruptSnapshot: the backup is damaged.
        KeyTooLong: the name of a user or role is too long for etcd.
        StorageFull, OSError: the disk is full.
    """
    check_digest(backup, progress)
    if is_bolt_file(backup):
        yield from _pieces(backup)
        return
    keyspace, converted = scratch / "keyspace", scratch / "converted"
    with closing(LmdbBackend(keyspace, quota_bytes=backup.stat().st_size)) as backend:
        builder = SnapshotBuilder(backend, None)
        for chunk in chunks_of(backup):
            builder.add(chunk)
            progress(len(chunk))
        builder.require_complete()
        store = Store(backend)
        _finish_compaction(backend, store)
        with closing(backend.begin_read()) as txn, converted.open("wb") as file:
            write_bolt_file(file, _buckets(txn, store, progress))
    shutil.rmtree(keyspace)
    digest = hashlib.sha256()
    for piece in _pieces(converted):
        digest.update(piece)
        yield piece
    yield digest.digest()


def _pieces(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        while piece := file.read(MIB):
            yield piece


def _finish_compaction(backend: Backend, store: Store) -> None:
    """Remove the compacted versions that the member had not removed yet."""
    while (removal := store.removal()) is not None:
        if backend.needs_checkpoint:
            checkpoint = backend.begin_checkpoint()
            checkpoint.make_durable()
            checkpoint.finish()
        backend.reserve(0, 0, removals=_REMOVED_PER_STEP)
        txn = backend.begin_write()
        removal.step(txn, _REMOVED_PER_STEP)
        txn.commit()


def _buckets(txn: ReadTxn, store: Store, progress: Progress) -> dict[bytes, Iterable[Item]]:
    applied, auth = meta.applied(txn), AuthStore.load(txn)
    # Without a `storageVersion`, etcd takes the file for one of 3.5, which later releases upgrade.
    single = {b"consistent_index": applied.index.to_bytes(8), b"term": applied.term.to_bytes(8)}
    if store.compact_revision != NEVER_COMPACTED:
        compacted = _revision_key(store.compact_revision, 0)
        single |= {b"finishedCompactRev": compacted, b"scheduledCompactRev": compacted}
    users, roles = auth.records()
    return {
        b"alarm": (),
        b"auth": (
            (b"authEnabled", bytes([auth.is_enabled])),
            (b"authRevision", auth.revision.to_bytes(8)),
        ),
        b"authRoles": [(role.name, role.SerializeToString()) for role in roles],
        b"authUsers": [(user.name, user.SerializeToString()) for user in users],
        b"cluster": (),
        b"key": _history(txn, store, progress),
        b"lease": sorted(
            (lease_id.to_bytes(8, signed=True), varint_field(1, lease_id) + varint_field(2, ttl_s))
            for lease_id, ttl_s in client_leases(txn)
        ),
        b"members": (),
        b"members_removed": (),
        b"meta": sorted(single.items()),
    }


def _history(txn: Reader, store: Store, progress: Progress) -> Iterator[Item]:
    """Yield every stored version of every key, in revision order."""
    start, end = 0, store.revision + 1
    while start < end:
        batch, start = changes(
            txn, _EVERYTHING, range(start, end), revisions_max=SLICE, previous_above=end
        )
        size = 0
        for main, events in batch:
            for event, sub in zip(events, _stored_subs(txn, main), strict=False):
                size += len(event.key_value)
                if event.is_delete:
                    yield _revision_key(main, sub) + b"t", key_field_of(event.key_value)
                else:
                    yield _revision_key(main, sub), event.key_value
        progress(size)


def _stored_subs(txn: Reader, main: int) -> Iterator[int]:
    """Yield the sub revisions of `main`, which have gaps after a compaction. It never ends."""
    return (sub for sub in count() if find_record(txn, main, sub, main) is not None)


def _revision_key(main: int, sub: int) -> bytes:
    return main.to_bytes(8) + b"_" + sub.to_bytes(8)
