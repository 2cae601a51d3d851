"""WAL segments, snapshots, backups and bbolt files: each is refused, or is read consistently."""

import hashlib
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from io import BytesIO
from pathlib import Path
from random import Random
from struct import Struct
from tempfile import NamedTemporaryFile

import google_crc32c

from kvstore.apply import backup_file, meta, snapshot
from kvstore.apply.snapshot import CorruptSnapshot, SnapshotBuilder
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.backup import contents, envelope, names
from kvstore.backup.errors import BadPiece, WrongKey
from kvstore.base.cluster_version import FIRST_VERSION, NEWEST_VERSION
from kvstore.base.errors import CorruptWal, DamagedDataDirectory, WrongDataDirectory
from kvstore.base.limits import Limits
from kvstore.raft.consensus import Entry, EntryKind, Membership
from kvstore.server.restore import bolt_file, bolt_writer
from kvstore.server.restore.auth_reader import auth_of
from kvstore.server.restore.backup import Plan, fill_keyspace, summary
from kvstore.simulation.fakes.disk import SimDisk
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.wal import WalIdentity, WriteAheadLog, record
from kvstore.wal.record import RecordType
from kvstore.wal.recovery import recover
from kvstore.wal.segment import HEADER_BYTES, Segment
from kvstore.wire.pb import auth_pb2, kv_pb2
from tests.fuzz.inputs import Refused, padded, patched, segments, unless
from tests.support.storage.keyspace import Keyspace

PARSERS = (
    *(f"wal/{name}.py" for name in ("record", "recovery", "segment", "*_reader")),
    *(f"apply/{name}.py" for name in ("backup_file", "snapshot")),
    *(f"backup/{name}.py" for name in ("contents", "envelope", "names")),
    *(f"server/restore/{name}.py" for name in ("auth_reader", "bolt_file", "etcd_backup")),
)

# --- the WAL

_WAL, _IDENTITY, _CAPACITY = Path("/wal"), WalIdentity(1, 2), 6000
_RECORD = Struct("<BBQQQ")
"""Type, kind, index, term, durable position."""
_SEGMENT, _HEADER_PATCH, _DAMAGE, _LOSS = b"S", b"H", b"D", b"L"
_BAD_WAL = (CorruptWal, DamagedDataDirectory, WrongDataDirectory)


def wal(*parts: bytes) -> bool:
    """A part is a record or begins a segment; or it patches, damages or removes the segment."""
    disk = _disk_with(parts)
    read = partial(recover, _WAL, disk.names(_WAL), disk, _IDENTITY)
    log = unless(_BAD_WAL, read)
    assert log == unless(_BAD_WAL, partial(read, piece_bytes=HEADER_BYTES))
    if log is None:
        return False
    assert len(log.entries) == log.last_index - log.base.index
    assert all(e.log_index == index for index, e in enumerate(log.entries, log.base.index + 1))
    if any(part[:1] == _HEADER_PATCH for part in parts):
        return True  # its capacity may exceed any disk
    limits = Limits(wal_first_segment_bytes=_CAPACITY, wal_segment_bytes=_CAPACITY)
    for term in (log.term, 7):
        opened, found = WriteAheadLog.open(
            _WAL, disk=disk, limits=limits, identity=_IDENTITY, entropy=SeededEntropy(Random(term))
        )
        with closing(opened):
            assert (found.base, found.entries, found.term) == (log.base, log.entries, term)
            for position, entry in enumerate(log.entries):
                reread = opened.begin_read(entry.log_index, log.last_index, 100).run()
                assert reread == log.entries[position:][: max(len(reread), 1)]
            opened.append_hard_state(7, 0)
            opened.sync()
    return True


def _disk_with(parts: tuple[bytes, ...]) -> SimDisk:
    groups: list[list[bytes]] = [[]]
    for part in parts:
        if part == _SEGMENT:
            groups.append([])
        else:
            groups[-1].append(part)
    disk, position, crc = SimDisk(), 0, 0
    for number, group in enumerate(groups, 1):
        place = {"sequence": number, "segment_id": number, "start": position, "previous": crc}
        segment = Segment(identity=_IDENTITY, capacity=_CAPACITY, last_index_before=0, **place)
        header, body = segment._header()[:-4], b""
        for part in group:
            if part[:1] == _HEADER_PATCH:
                header = patched(header, part[1:])
            elif part[:1] not in {_DAMAGE, _LOSS}:
                *fields, durable = _RECORD.unpack(padded(part, _RECORD.size))
                data = part[_RECORD.size :]
                head, crc = record.encode(segment.seal, *fields, data, crc, durable)
                body += head + data
        position += len(body)
        header += google_crc32c.value(header).to_bytes(4, "little")
        image = padded(header, HEADER_BYTES) + padded(body, _CAPACITY)
        for part in group:
            image = patched(image, part[1:]) if part[:1] == _DAMAGE else image
        if _LOSS not in group:
            disk.create(_WAL / segment.name).write(image, 0)
    return disk


def _wal_seeds():
    def part(kind: int, index: int, data: bytes = b"", durable: int = 0) -> bytes:
        return _RECORD.pack(kind, 0, index, 1, durable) + data

    def state(kind: int, index: int, last_index: int) -> bytes:
        return part(kind, index, record.encode_state(record.State(1, 1, 0, last_index, b"")))

    entries = [part(RecordType.ENTRY, index, b"data", durable=80) for index in (1, 2, 3)]
    first = [state(RecordType.STATE, 0, 0), *entries, part(RecordType.TRUNCATION, 3)]
    second = [_SEGMENT, state(RecordType.STATE, 2, 2), part(RecordType.HARD_STATE, 1)]
    yield [*first, *second, state(RecordType.RESET, 9, 2)]
    yield [*first, _LOSS, *second, part(RecordType.ENTRY, 3, b"d" * HEADER_BYTES)]
    yield [*first, _DAMAGE + b"\xa0\x10torn", *second]
    yield [*first, entries[2], _SEGMENT, state(RecordType.STATE, 1, 3), first[-1], entries[2]]
    yield Refused([*first, _DAMAGE + b"\x20\x10lost"])
    yield [*first, _HEADER_PATCH + b"\x08\0\1"]


# --- snapshots and backup files


@contextmanager
def _backup_at(content: bytes) -> Iterator[Path]:
    """Yield a file with the padding and the checksum of a backup."""
    content += bytes(-len(content) % 512)
    with NamedTemporaryFile(buffering=0) as file:
        file.write(content + hashlib.sha256(content).digest())
        yield Path(file.name)


def _no_progress(count: int) -> None:
    pass


def _sealed(parts: list[bytes]) -> list[bytes]:
    chunks, crc = [], 0
    for part in parts:
        chunk, crc = snapshot._seal(*padded(part, 1), part[1:], crc)
        chunks.append(chunk)
    return chunks


def _built(parts: list[bytes]) -> dict[Tree, list]:
    builder = SnapshotBuilder(backend := MemoryBackend(), 1)
    for chunk in _sealed(parts):
        snapshot.version_of(chunk)
        builder.add(chunk)
    builder.require_complete()
    with closing(backend.begin_read()) as txn:
        return {tree: list(txn.scan(tree)) for tree in Tree}


def snapshot_stream(patch: bytes, *parts: bytes) -> bool:
    """A part is a chunk without its checksum, or `=` and an item. `patch` is for the backup file.

    The result does not depend on where the items are split into chunks.
    """
    whole, split, items = [], [], []
    for part in parts:
        if part[:1] == b"=":
            key, value = _item(part)
            items.append(snapshot._ITEM.pack(len(key), len(value)) + key + value)
            whole.append(b"\2" + items[-1])
            split += [b"\2" + piece for piece in segments(items[-1], 29)]
        else:
            whole.append(part)
            split.append(part)
    end = b"\3" + snapshot._END.pack(len(items), sum(map(len, items)))
    trees = unless(CorruptSnapshot, _built, [*whole, end])
    assert trees == unless(CorruptSnapshot, _built, [*split, end])
    intact = b"".join(backup_file.framed(_sealed([*whole, end])))
    file = patched(intact, patch)
    passed = unless(CorruptSnapshot, b"".join, backup_file.verified(segments(file, 200)))
    assert passed is None or passed == file == intact
    with _backup_at(file[: -backup_file.DIGEST_BYTES]) as path:
        status = unless(CorruptSnapshot, summary, path, _no_progress)
    assert status or file != intact or trees is None
    return None not in (trees, passed, status)


def _item(part: bytes) -> tuple[bytes, bytes]:
    key, _, value = part[1:].partition(b"==")
    return key, value


def _snapshot_seeds():
    for version, patch in ((FIRST_VERSION, b""), (NEWEST_VERSION, b"\x08\0\1")):
        keyspace = Keyspace(MemoryBackend())
        keyspace.put(b"key", bytes(600))
        txn = keyspace.backend.begin_write()
        meta.set_applied(txn, meta.Applied(5, 1))
        meta.set_cluster_version(txn, version)
        txn.commit()
        with closing(keyspace.backend.begin_read()) as txn:
            header = snapshot._encode_header(txn, snapshot.head_of(txn, 1, b""), version)
            yield [patch, b"\1" + header, *(b"=%b==%b" % i for t in Tree for i in txn.scan(t))]


# --- continuous backup

_CHAIN = names.Chain(0, 1, 1, "0" * 8)
_CHANGES = names.Changes(_CHAIN, 1, names.Point(2, 2, 0), 1, "1" * 8)


def backup_piece(*parts: bytes) -> bool:
    """The parts are the name, the content, and a patch of the sealed piece."""
    encoded_name, content, patch, *_ = *parts, b"", b""
    name = encoded_name.decode("ascii", "ignore")
    chain = names.Chain.parse(name.partition("/")[0]) or _CHAIN
    origin, full = names.Origin.parse(chain, name), names.Full.parse(chain, name)
    piece = names.Changes.parse(chain, name) or _CHANGES
    kinds = (contents.LogSlice, contents.Manifest)
    decoded = [unless(BadPiece, kind.decode, piece, content) for kind in kinds]
    assert all(result.encode() == content for result in filter(None, decoded))
    assert sum(map(len, contents.decode_part(content))) <= len(content)
    for key in (None, envelope.Key.parse(b"0" * 64)):
        intact = envelope.seal(name, content, key, bytes(envelope.SALT_BYTES))
        damaged = patched(intact, patch)
        found = unless(BadPiece, envelope.unseal, name, damaged, key)
        assert found == (content if damaged == intact else None)
        forged = damaged[:-32] + hashlib.sha256(damaged[:-32]).digest()
        found = unless((BadPiece, WrongKey), envelope.unseal, name, forged, key)
        assert found is None or key is None or forged == intact
    return bool(origin or full or str(piece) == name) and any(decoded) and found == content


def _piece_seeds():
    entry = contents.TimedEntry(Entry(1, 1, EntryKind.MEMBERSHIP, b"data"), 0)
    content, tag = contents.LogSlice(bytes(32), [entry] * 2).encode(), _CHAIN.id
    origin = names.Origin(_CHAIN, 1, tag, tag, 1, tag, names.Fork(tag, 1, 1, 1))
    for name in (_CHANGES, origin, names.Full(_CHAIN, _CHANGES.end, 1, tag).manifest(1)):
        yield [str(name).encode(), content, b"\x08\0\1"]


# --- etcd's snapshots

_BUCKETS = (b"key", b"lease", b"meta", b"auth", b"authUsers", b"authRoles")
_PLAN = Plan(
    data_dir=Path(), wal_dir=None, initial_members=Membership(voters=frozenset({1})), member_id=1
)


def bolt_pages(*pages: bytes) -> bool:
    """A part is a page without its trailing zeros."""
    start, end = bolt_file.PAGE.size, bolt_file.PAGE.size + bolt_file.META.size - 8
    metas = [
        page[:end] + bolt_file.fnv(page[start:end]).to_bytes(8, "little") for page in pages[:2]
    ]
    return _import(b"".join(padded(page, bolt_writer.PAGE_BYTES) for page in (*metas, *pages[2:])))


def bolt_records(*parts: bytes) -> bool:
    """A part is the number of a bucket, and an item."""
    return _import(_bolt_file_of(parts))


def _bolt_file_of(parts: tuple[bytes, ...]) -> bytes:
    buckets, file = defaultdict(dict), BytesIO()
    for part in filter(None, parts):
        buckets[_BUCKETS[part[0] % len(_BUCKETS)]].update([_item(part)])
    bolt_writer.write_bolt_file(file, {name: sorted(buckets[name].items()) for name in buckets})
    return file.getvalue()


def _import(content: bytes) -> bool:
    """What a restore accepts has the keys that the protobuf library finds in the records."""
    backend, expected = MemoryBackend(), {}
    with _backup_at(content) as path:
        status = unless(CorruptSnapshot, summary, path, _no_progress)
        users = unless(CorruptSnapshot, auth_of, path)
        if unless(CorruptSnapshot, fill_keyspace, path, _PLAN, backend, _no_progress) is None:
            return False
        with bolt_file.BoltFile(path) as file:
            for revision, value in file.items(b"key"):
                kv = kv_pb2.KeyValue.FromString(value)
                fields = (
                    kv.key,
                    kv.create_revision,
                    kv.mod_revision,
                    kv.version,
                    kv.value,
                    kv.lease,
                )
                expected[kv.key] = fields if value and len(revision) == 17 else None
    assert Keyspace(backend).live() == sorted(filter(None, expected.values()))
    return status is not None and users is not None


def _etcd_records(count: int, value: bytes) -> Iterator[bytes]:
    def revision(main: int) -> bytes:
        return main.to_bytes(8) + b"_" + bytes(8)

    for main in range(2, 2 + count):
        kv = kv_pb2.KeyValue(key=b"k%d" % main, value=value, version=1, lease=7)
        kv.create_revision = kv.mod_revision = main
        yield b"\0%b==%b" % (revision(main), kv.SerializeToString())
    yield b"\0%bt==\x0a\x02k2" % revision(9)
    yield b"\1%b==\x08\x07\x10\x3c" % (7).to_bytes(8)
    yield from (b"\2finishedCompactRev==" + revision(2), b"\2consistent_index==" + bytes(8))
    yield from (b"\3authEnabled==\1", b"\3authRevision==" + bytes(8))
    yield b"\4root==" + auth_pb2.User(name=b"root", roles=["root", "r"]).SerializeToString()
    role = auth_pb2.Role(name=b"r", keyPermission=[{"permType": 2, "key": b"a", "range_end": b"b"}])
    yield b"\5r==" + role.SerializeToString()


def _record_seeds():
    yield list(_etcd_records(2, b"value"))


def _page_seeds():
    for value in (b"value", b"v" * 1400):  # the long ones need a branch
        file = _bolt_file_of(tuple(_etcd_records(3, value)))
        yield [page.rstrip(b"\0") + bytes(8) for page in segments(file, bolt_writer.PAGE_BYTES)]
    root = bolt_file.BUCKET.pack(2, 0)
    fields = (bolt_file.MAGIC, bolt_file.VERSION, bolt_writer.PAGE_BYTES, 0, root, 0, 3, 0, 0)
    inline = bolt_file.BUCKET.pack(0, 0) + _leaf(b"term", bytes(8))  # which we never write
    yield [bytes(bolt_file.PAGE.size) + bolt_file.META.pack(*fields), b"", _leaf(b"meta", inline)]


def _leaf(key: bytes, value: bytes) -> bytes:
    element = bolt_file.LEAF.pack(0, bolt_file.LEAF.size, len(key), len(value))
    return bolt_file.PAGE.pack(2, bolt_file.IS_LEAF, 1, 0) + element + key + value


CHECKS = {
    wal: _wal_seeds,
    snapshot_stream: _snapshot_seeds,
    backup_piece: _piece_seeds,
    bolt_pages: _page_seeds,
    bolt_records: _record_seeds,
}
