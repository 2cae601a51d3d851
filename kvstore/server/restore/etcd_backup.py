"""Imports a backup taken from etcd, with its history, leases, users and roles.

`etcdctl snapshot save` writes a bbolt file followed by its SHA-256. Revisions are preserved, so
watches, Kubernetes resource versions and HashKV results stay valid. The old cluster's members,
alarms and version are not imported. The buckets are:

    key        main (8) "_" sub (8), plus "t" for a tombstone -> KeyValue (key only if "t")
    lease      id (8) -> leasepb.Lease
    authUsers  name -> authpb.User
    authRoles  name -> authpb.Role
    meta, auth individual settings, named below

Source: etcd's server/storage/schema, and mvcc/kvstore.go for its restore.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import chain
from pathlib import Path
from struct import Struct
from typing import NamedTuple

import google_crc32c
from google.protobuf.message import DecodeError

from kvstore.apply import meta
from kvstore.apply.backup_file import Progress
from kvstore.apply.snapshot import CorruptSnapshot, SnapshotHeader
from kvstore.auth.store import AuthStore
from kvstore.backend.backend import Backend, WriteTxn
from kvstore.backend.schema import FORMAT_VERSION, REVISIONS
from kvstore.base.errors import RootRoleMissing, RootUserMissing, StorageFull
from kvstore.base.ids import ClusterId, LeaseId, LogIndex, Term
from kvstore.base.limits import MIB
from kvstore.lease.lease_keys import attach, store_lease
from kvstore.mvcc import meta as keyspace_meta
from kvstore.mvcc.key_value import encode_key_value, encode_tombstone, key_of
from kvstore.mvcc.layout import (
    HEAD,
    HEAD_BYTES,
    HISTORY,
    LIVE,
    TOMBSTONE,
    get_head,
    put_head,
    scan_heads,
)
from kvstore.mvcc.long_values import abridged, head_bytes_max
from kvstore.mvcc.revision import FRESH_REVISION, NEVER_COMPACTED, Revision, encode_revision
from kvstore.server.restore.bolt_file import BoltFile
from kvstore.wire.pb import auth_pb2, kv_pb2
from kvstore.wire.protobuf import MalformedProtobuf, encode_varint, fields, to_int64

_REVISION = Struct(">QcQ")
_NUMBER = Struct(">Q")
_DELETED = b"t"
_COMPACTIONS = (b"finishedCompactRev", b"scheduledCompactRev")
_TTL_FIELD = 2
_MAIN_MAX, _SUB_MAX = 1 << 63, 1 << 32
_BATCH_BYTES = 4 * MIB
_HEAD_BYTES_MAX = head_bytes_max(FORMAT_VERSION)


class _Record(NamedTuple):
    """One change to one key, or, without a key, a revision at which nothing changed."""

    revision: Revision
    is_deletion: bool
    kv: kv_pb2.KeyValue
    bytes: int


def fill_from_etcd(path: Path, backend: Backend, progress: Progress) -> SnapshotHeader:
    """Import an etcd backup into an empty keyspace; return its applied position.

    Raises:
        CorruptSnapshot: the backup is damaged.
        StorageFull: the disk does not have enough space.
    """
    with etcd_file(path) as file:
        return _fill(file, backend, progress)


@contextmanager
def etcd_file(path: Path) -> Iterator[BoltFile]:
    """Open an etcd backup, and report malformed records in it as `CorruptSnapshot`."""
    with BoltFile(path) as file:
        try:
            yield file
        except (DecodeError, MalformedProtobuf, UnicodeDecodeError) as problem:
            raise CorruptSnapshot(f"{path}: {problem}") from problem
        except (RootUserMissing, RootRoleMissing) as problem:
            raise CorruptSnapshot(f"{path}: authentication is enabled, but {problem}") from problem


class EtcdSummary(NamedTuple):
    """The output of `etcdutl snapshot status`."""

    hash: int
    revision: int
    keys: int
    """The number of keys that exist at `revision`."""
    bytes: int
    version: str
    """Empty before etcd 3.6."""


def summary_of_etcd(path: Path, progress: Progress) -> EtcdSummary:
    """Read a whole etcd backup, and return its summary.

    Raises:
        CorruptSnapshot: the backup is damaged.
    """
    crc, revision = 0, 0
    live: set[bytes] = set()
    with etcd_file(path) as file:
        for bucket in file.buckets:
            crc = google_crc32c.extend(crc, bucket)
            for key, value in file.items(bucket):
                crc = google_crc32c.extend(crc, key + value)
                progress(len(key) + len(value))
                if bucket == b"key":
                    (revision, _), is_deletion = _revision(key)
                    name = kv_pb2.KeyValue.FromString(value).key
                    if is_deletion:
                        live.discard(name)
                    else:
                        live.add(name)
        version = dict(file.items(b"meta")).get(b"storageVersion", b"").decode(errors="replace")
        return EtcdSummary(crc, revision, len(live), file.size_bytes, version)


def _fill(file: BoltFile, backend: Backend, progress: Progress) -> SnapshotHeader:
    revision = FRESH_REVISION
    for batch in _batches(_records(file)):
        size = sum(record.bytes for record in batch)
        txn = backend.begin_write()
        for record in batch:
            if record.kv.key:
                _add(txn, record)
        _commit(backend, txn)
        progress(size)
        revision = batch[-1].revision.main
    single = dict(file.items(b"meta"))
    compacted = max(
        _revision(single[name])[0].main if name in single else NEVER_COMPACTED
        for name in _COMPACTIONS
    )
    head = SnapshotHeader(
        cluster_id=ClusterId(0),
        index=LogIndex(max(_number(single, b"consistent_index"), meta.FIRST_INDEX)),
        term=Term(max(_number(single, b"term"), 1)),
        membership=b"",
    )
    leases = {_lease_id(key): _ttl_s(value) for key, value in file.items(b"lease")}
    held = _attached_keys(backend, leases)
    txn = backend.begin_write()
    for lease_id, ttl_s in leases.items():
        store_lease(txn, lease_id, ttl_s)
    for lease_id, key in held:
        attach(txn, lease_id, key)
    adopt_auth(txn, file)
    keyspace_meta.set_format(txn)
    meta.set_applied(txn, meta.Applied(head.index, head.term))
    keyspace_meta.put(txn, keyspace_meta.REVISION, max(revision, compacted))
    if compacted != NEVER_COMPACTED:
        # kvstore's own compaction then removes any compacted versions that remain.
        keyspace_meta.put(txn, keyspace_meta.COMPACT_REVISION, compacted)
    _commit(backend, txn)
    return head


def _commit(backend: Backend, txn: WriteTxn) -> None:
    """Commit a batch, and checkpoint if necessary so that freed pages can be reused.

    Raises:
        StorageFull: the disk does not have enough space.
    """
    try:
        backend.reserve_written()
    except StorageFull:
        txn.abort()
        raise
    txn.commit()
    if backend.needs_checkpoint:
        checkpoint = backend.begin_checkpoint()
        checkpoint.make_durable()
        checkpoint.finish()


def _records(file: BoltFile) -> Iterator[_Record]:
    last = Revision(0, 0)
    for stored_key, value in file.items(b"key"):
        revision, is_deletion = _revision(stored_key)
        kv = kv_pb2.KeyValue.FromString(value)
        is_in_order = last < revision and revision.sub < _SUB_MAX
        if is_deletion:
            is_valid = bool(kv.key)
        elif value:
            created, changed = kv.create_revision, kv.mod_revision
            is_valid = 0 < created <= changed == revision.main and kv.version > 0 and bool(kv.key)
        else:
            is_valid = True  # an empty revision, left by a restore with --bump-revision
        if not (is_in_order and is_valid):
            raise CorruptSnapshot(f"invalid record at revision {revision.main}")
        last = revision
        yield _Record(revision, is_deletion, kv, len(stored_key) + len(value))


def _batches(records: Iterable[_Record]) -> Iterator[list[_Record]]:
    batch: list[_Record] = []
    size = 0
    for record in records:
        batch.append(record)
        size += record.bytes
        if size >= _BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _add(txn: WriteTxn, record: _Record) -> None:
    """Append one change to the history, and make it the key's latest version."""
    (main, sub), is_deletion, kv, _ = record
    former = get_head(txn, kv.key)
    before = (0, 0) if former is None else HEAD.unpack_from(former)[1:3]
    if is_deletion:
        encoded = encode_tombstone(kv.key, encode_varint(main))
        head = HEAD.pack(TOMBSTONE, main, sub, 0, 0, 0)
    else:
        create, mod = encode_varint(kv.create_revision), encode_varint(kv.mod_revision)
        encoded = encode_key_value(kv.key, create, mod, kv.version, kv.value, kv.lease)
        head = HEAD.pack(LIVE, main, sub, kv.create_revision, kv.version, kv.lease)
    put_head(txn, kv.key, abridged(head + encoded, _HEAD_BYTES_MAX))
    kind = TOMBSTONE if is_deletion else LIVE
    txn.append(REVISIONS, encode_revision(main, sub), HISTORY.pack(kind, *before) + encoded)


def _attached_keys(backend: Backend, leases: dict[LeaseId, int]) -> list[tuple[LeaseId, bytes]]:
    """Return the pairs of lease ID and attached key."""
    txn = backend.begin_read()
    try:
        heads = chain.from_iterable(scan_heads(txn, b"", None)) if leases else ()
        attached = []
        for head in heads:
            lease_id = LeaseId(HEAD.unpack_from(head)[5])
            if lease_id in leases:
                attached.append((lease_id, key_of(head[HEAD_BYTES:])))
        return attached
    finally:
        txn.close()


def adopt_auth(txn: WriteTxn, file: BoltFile) -> None:
    """Store the users, roles and auth state of etcd's snapshot in an empty keyspace."""
    single = dict(file.items(b"auth"))
    AuthStore().adopt(
        txn,
        [auth_pb2.User.FromString(value) for _, value in file.items(b"authUsers")],
        [auth_pb2.Role.FromString(value) for _, value in file.items(b"authRoles")],
        revision=max(_number(single, b"authRevision"), 1),
        is_enabled=single.get(b"authEnabled") == b"\x01",
    )


def _revision(stored_key: bytes) -> tuple[Revision, bool]:
    """Decode a key of etcd's `key` bucket into its revision and whether it is a tombstone."""
    text, rest = stored_key[: _REVISION.size], stored_key[_REVISION.size :]
    if len(text) < _REVISION.size or rest not in {b"", _DELETED}:
        raise CorruptSnapshot(f"{stored_key.hex()} is not a valid revision")
    main, _, sub = _REVISION.unpack(text)
    if main >= _MAIN_MAX:
        raise CorruptSnapshot(f"{stored_key.hex()} is not a valid revision")
    return Revision(main, sub), rest == _DELETED


def _number(bucket: dict[bytes, bytes], name: bytes) -> int:
    value = bucket.get(name, b"").rjust(_NUMBER.size, b"\0")
    if len(value) != _NUMBER.size:
        raise CorruptSnapshot(f"{name.decode()} is not a valid number")
    number: int = _NUMBER.unpack(value)[0]
    return number


def _lease_id(key: bytes) -> LeaseId:
    if len(key) != _NUMBER.size:
        raise CorruptSnapshot(f"{key.hex()} is not a valid lease ID")
    return LeaseId(int.from_bytes(key, signed=True))


def _ttl_s(lease: bytes) -> int:
    for field in fields(lease):
        if field.number == _TTL_FIELD and isinstance(field.value, int):
            return to_int64(field.value)
    return 0
