"""Snapshots: the whole state at one index as a stream of chunks, and the reverse conversion.

    stream = header chunk, item chunks, end chunk          (docs/internals/formats/snapshot.md)

Each chunk's CRC32C continues from the previous one, so a lost, repeated, altered or reordered chunk
is detected immediately. Both sides work one chunk at a time, in bounded memory.

The format version of a snapshot is the cluster version of its state, so a member reads exactly the
snapshots whose state it supports.

The builder writes into an empty backend in the directory of the next generation. Nothing refers to
that directory until the backend is complete and durable; an incomplete one is removed at startup.
"""

from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import accumulate
from operator import lt
from struct import Struct, error

from google_crc32c import extend

from kvstore.apply import meta
from kvstore.backend import schema
from kvstore.backend.backend import KEY_BYTES_MAX, Backend, ReadTxn
from kvstore.backend.pieces import RECORD_KEY_BYTES
from kvstore.backend.schema import Tree
from kvstore.base.cluster_version import FIRST_VERSION, NEWEST_VERSION, PIECES, VALUES_ONCE
from kvstore.base.errors import ProtocolError
from kvstore.base.ids import ClusterId, LogIndex, Term
from kvstore.base.limits import GIB, KIB
from kvstore.mvcc import meta as keyspace_meta
from kvstore.mvcc.long_values import (
    HEADS,
    abridged,
    abridged_slices,
    head_bytes_max,
    slices_of_format_1,
)
from kvstore.wire.protobuf import MalformedProtobuf

VALUE_BYTES_MAX = 2 * GIB
"""The protobuf size limit.

A stored value may exceed this member's request limit: the member that accepted it, or the etcd it
was imported from, may have had a higher one.
"""

_HEADER_CHUNK, _ITEMS_CHUNK, _END_CHUNK = 1, 2, 3
_CHUNK = Struct("<BI")
"""Kind, and CRC32C of kind and body, continued from the previous chunk."""
_MAGIC = b"kvst-snp"
_HEADER = Struct("<8sIQQQII")
"""Magic, format version, cluster ID, index, term, size of the membership, number of trees."""
_TREE = Struct("<IQ")
"""The length of a tree's name, and the number of its items."""
_ITEM = Struct("<II")
"""The lengths of the key and the value."""
_END = Struct("<QQ")
"""The number of items, and the total size of the item chunks' bodies."""

_CHUNK_BYTES_MIN = 64
_JOINED_BYTES_MAX = 128 * KIB

_Items = list[tuple[bytes, bytes]]


class CorruptSnapshot(ProtocolError):
    """A snapshot is damaged, incomplete, from another cluster or in an unknown format."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotHeader:
    """The snapshot header, which identifies the state that the snapshot holds."""

    cluster_id: ClusterId
    index: LogIndex
    """The applied index."""
    term: Term
    """That entry's term."""
    membership: bytes
    """The encoded membership at `index`, not a newer one."""


def head_of(txn: ReadTxn, cluster_id: ClusterId, membership: bytes) -> SnapshotHeader:
    """Return the header of a snapshot taken from `txn`."""
    applied = meta.applied(txn)
    return SnapshotHeader(
        cluster_id=cluster_id, index=applied.index, term=applied.term, membership=membership
    )


def snapshot_chunks(txn: ReadTxn, head: SnapshotHeader, *, chunk_bytes_max: int) -> Iterator[bytes]:
    """Yield a snapshot of everything that `txn` sees; the caller closes `txn` afterwards.

    Only the header chunk (membership and tree names) may exceed `chunk_bytes_max`.
    """
    assert chunk_bytes_max >= _CHUNK_BYTES_MIN
    capacity = chunk_bytes_max - _CHUNK.size
    version = meta.cluster_version(txn)
    slices_of = abridged_slices if version >= VALUES_ONCE else slices_of_format_1
    chunk, crc = _seal(_HEADER_CHUNK, _encode_header(txn, head, version), 0)
    yield chunk
    items = total = 0
    rest = b""
    for tree in Tree:
        for keys, values in slices_of(txn, tree):
            items += len(keys)
            parts = _parts(rest, keys, values)
            values.clear()  # so that they are freed before the next slice is read
            for body in _bodies(parts, capacity):
                chunk, crc = _seal(_ITEMS_CHUNK, body, crc)
                yield chunk
                total += capacity
            rest = b"".join(parts)
            parts.clear()  # a view of the last value would keep all of it
    if rest:
        chunk, crc = _seal(_ITEMS_CHUNK, rest, crc)
        yield chunk
    yield _seal(_END_CHUNK, _END.pack(items, total + len(rest)), crc)[0]


def _parts(start: bytes, keys: list[bytes], values: list[bytes]) -> list[bytes | memoryview]:
    """Return `start` and the encoded items, in parts that are yet to be joined."""
    sizes = list(map(len, values))
    parts: list[bytes | memoryview] = [start] * (1 + 3 * len(keys))
    parts[1::3] = map(_ITEM.pack, map(len, keys), sizes)
    parts[2::3] = keys
    parts[3::3] = values
    # Short values are cheaper to copy once more than to measure one by one.
    return [b"".join(parts)] if sum(sizes) <= _JOINED_BYTES_MAX else parts


def _bodies(parts: list[bytes | memoryview], size: int) -> Iterator[bytes]:
    """Yield the joined `parts` in pieces of `size` bytes, and leave only the remainder in them."""
    ends = list(accumulate(map(len, parts)))
    first = 0
    for end in range(size, ends[-1] + 1, size):
        last = bisect_left(ends, end, first)
        part = memoryview(parts[last])
        split = len(part) - (ends[last] - end)
        yield b"".join([*parts[first:last], part[:split]])
        parts[last], first = part[split:], last
    del parts[:first]


def index_of(start: bytes) -> int | None:
    """Return the applied index that a stream with this start announces, unverified, or None."""
    if len(start) < _CHUNK.size + _HEADER.size:
        return None
    magic, _, _, index, *_ = _HEADER.unpack_from(start, _CHUNK.size)
    return int(index) if magic == _MAGIC else None


def version_of(first_chunk: bytes) -> int:
    """Return the cluster version that a snapshot announces; 0 if this is no intact header."""
    if len(first_chunk) < _CHUNK.size + _HEADER.size:
        return 0
    body = first_chunk[_CHUNK.size :]
    is_header = _seal(_HEADER_CHUNK, body, 0)[0] == first_chunk
    return int(_HEADER.unpack_from(body)[1]) if is_header else 0


class SnapshotBuilder:
    """Builds a keyspace from a snapshot stream, chunk by chunk, in an empty `backend`.

    Invariant: the items committed so far are a verified prefix of the stream's items. After an
    exception, discard the builder and its directory.
    """

    def __init__(
        self,
        backend: Backend,
        cluster_id: ClusterId | None,
        *,
        value_bytes_max: int = VALUE_BYTES_MAX,
        keyspace_format: int = schema.FORMAT_VERSION,
    ) -> None:
        """Values longer than `value_bytes_max` are rejected before they are buffered.

        If `cluster_id` is None, a snapshot of any cluster is accepted. `keyspace_format` is the
        format of the keyspace to build at cluster version 1; later versions determine it.
        """
        keyspace_format = min(keyspace_format, schema.FORMAT_VERSION)
        self._version = FIRST_VERSION
        self._head_bytes_max = head_bytes_max(keyspace_format)
        self._format = keyspace_meta.encode_format(keyspace_format)
        self._backend = backend
        self._cluster_id = cluster_id
        self._value_bytes_max = value_bytes_max
        self._crc = 0
        self._head: SnapshotHeader | None = None
        self._missing: list[tuple[Tree, int]] = []
        """The remaining non-empty trees in order, each with its number of missing items."""
        self._last_key = b""
        self._rest = bytearray()
        """The start of an item that continues in the next chunk."""
        self._wanted_bytes = 0
        """The length of that item, once its header has arrived."""
        self._items = 0
        self._item_bytes = 0
        self._is_complete = False

    @property
    def head(self) -> SnapshotHeader | None:
        """The snapshot header, once the first chunk has arrived."""
        return self._head

    @property
    def is_complete(self) -> bool:
        """Whether the whole stream was received and verified, so the backend can be synced."""
        return self._is_complete

    @property
    def crc(self) -> int:
        """The CRC of all chunks so far."""
        return self._crc

    def require_complete(self) -> SnapshotHeader:
        """Return the header of the complete snapshot.

        Raises:
            CorruptSnapshot: the end chunk has not arrived.
        """
        if self._head is None or not self._is_complete:
            raise CorruptSnapshot("the end is missing")
        return self._head

    def add(self, chunk: bytes) -> None:
        """Add the next chunk of the stream.

        Raises:
            CorruptSnapshot: it is not the next chunk of a snapshot of this cluster.
            StorageFull: there is no disk space for it.
        """
        if len(chunk) < _CHUNK.size or self._is_complete:
            raise CorruptSnapshot("a chunk is truncated, or follows the end chunk")
        kind, crc = _CHUNK.unpack_from(chunk)
        body = chunk[_CHUNK.size :]
        if _chunk_crc(kind, body, self._crc) != crc:
            raise CorruptSnapshot(f"checksum mismatch in the chunk after {self._items} items")
        self._crc = crc
        if self._head is None:
            if kind != _HEADER_CHUNK:
                raise CorruptSnapshot(f"begins with a chunk of kind {kind}")
            self._begin(body)
        elif kind == _ITEMS_CHUNK:
            self._add_items(body)
        elif kind == _END_CHUNK:
            self._end(body)
        else:
            raise CorruptSnapshot(f"unexpected chunk of kind {kind}")

    def _begin(self, body: bytes) -> None:
        head, self._version, self._missing = _decode_header(body)
        if self._cluster_id not in {None, head.cluster_id}:
            raise CorruptSnapshot(f"of cluster {head.cluster_id:x}, not {self._cluster_id or 0:x}")
        self._head = head
        self._backend.splits_values = self._version >= PIECES

    def _add_items(self, body: bytes) -> None:
        self._item_bytes += len(body)
        self._rest += body
        if len(self._rest) < self._wanted_bytes:
            return  # copy a long value once, not with each of its chunks
        data = bytes(self._rest)
        self._wanted_bytes = 0
        items, rest = self._parse(data)
        by_tree = self._by_tree(items)
        self._rest = bytearray(rest)
        self._backend.reserve(len(data), len(Tree))
        txn = self._backend.begin_write(is_short=True)  # a commit would cost more than a chunk
        try:
            for tree, records in by_tree:
                txn.append_many(tree, records)
        except BaseException:
            txn.abort()
            raise
        txn.commit()

    def _as_stored(self, tree: Tree, key: bytes, value: bytes) -> bytes:
        """Convert a record of cluster version 1 to the format of this keyspace."""
        if tree in HEADS:
            try:
                return abridged(value, self._head_bytes_max)
            except (IndexError, MalformedProtobuf) as problem:
                raise CorruptSnapshot(f"a record of {tree.name} is malformed") from problem
        if tree is Tree.META and key == keyspace_meta.FORMAT:
            return self._format
        return value

    def _parse(self, data: bytes) -> tuple[_Items, bytes]:
        """Return the complete items in `data`, and the remaining bytes."""
        records = []
        offset = 0
        while len(data) - offset >= _ITEM.size:
            key_bytes, value_bytes = _ITEM.unpack_from(data, offset)
            if not 0 < key_bytes <= KEY_BYTES_MAX or value_bytes > self._value_bytes_max:
                raise CorruptSnapshot(f"an item of {key_bytes} + {value_bytes} bytes")
            key_from = offset + _ITEM.size
            value_from = key_from + key_bytes
            end = value_from + value_bytes
            if end > len(data):
                self._wanted_bytes = end - offset
                break
            records.append((data[key_from:value_from], data[value_from:end]))
            offset = end
        return records, data[offset:]

    def _by_tree(self, items: _Items) -> list[tuple[Tree, _Items]]:
        """Count the items and check their order; return them as each tree stores them."""
        by_tree = []
        self._items += len(items)
        while items:
            if not self._missing:
                raise CorruptSnapshot("more items than announced")
            tree, count = self._missing.pop(0)
            records, items = items[:count], items[count:]
            keys = [key for key, _ in records]
            if not all(map(lt, [self._last_key, *keys], keys)):
                raise CorruptSnapshot(f"keys of {tree.name} out of order")
            is_split = tree is schema.REVISIONS and self._version >= PIECES
            if is_split and (wrong := set(map(len, keys)) - {RECORD_KEY_BYTES}):
                raise CorruptSnapshot(f"a revision of {min(wrong)} bytes")
            self._last_key = b""
            if len(records) < count:
                self._missing.insert(0, (tree, count - len(records)))
                self._last_key = keys[-1]
            if self._version < VALUES_ONCE:
                records = [(key, self._as_stored(tree, key, value)) for key, value in records]
            by_tree.append((tree, records))
        return by_tree

    def _end(self, body: bytes) -> None:
        if body != _END.pack(self._items, self._item_bytes) or self._missing or self._rest:
            raise CorruptSnapshot(f"ended after {self._items} items, {self._item_bytes} bytes")
        txn = self._backend.begin_read()
        try:
            applied, version = meta.applied(txn), meta.cluster_version(txn)
            for name in (keyspace_meta.REVISION, keyspace_meta.COMPACT_REVISION):
                keyspace_meta.get(txn, name, 0)  # every user of a snapshot reads these next
        except error as problem:
            raise CorruptSnapshot(f"a record of META is malformed: {problem}") from problem
        finally:
            txn.close()
        if version != self._version:
            raise CorruptSnapshot(f"announced as version {self._version}, holds version {version}")
        assert self._head is not None
        if (applied.index, applied.term) != (self._head.index, self._head.term):
            raise CorruptSnapshot(
                f"announced at {self._head.index}, holds the state at {applied.index}"
            )
        self._is_complete = True


def _chunk_crc(kind: int, body: bytes, previous: int) -> int:
    crc: int = extend(extend(previous, bytes((kind,))), body)
    return crc


def _seal(kind: int, body: bytes, previous: int) -> tuple[bytes, int]:
    """Return the encoded chunk, and the CRC from which the next chunk continues."""
    crc = _chunk_crc(kind, body, previous)
    return _CHUNK.pack(kind, crc) + body, crc


def _encode_header(txn: ReadTxn, head: SnapshotHeader, version: int) -> bytes:
    parts = [
        _HEADER.pack(
            _MAGIC,
            version,
            head.cluster_id,
            head.index,
            head.term,
            len(head.membership),
            len(Tree),
        ),
        head.membership,
    ]
    for tree in Tree:
        parts += (_TREE.pack(len(tree.value), txn.count(tree)), tree.value)
    return b"".join(parts)


def _decode_header(body: bytes) -> tuple[SnapshotHeader, int, list[tuple[Tree, int]]]:
    """Return the header, the format version, and the number of items in each non-empty tree."""
    if len(body) < _HEADER.size or not body.startswith(_MAGIC):
        raise CorruptSnapshot("not a snapshot")
    _, version, cluster, index, term, membership_bytes, tree_count = _HEADER.unpack_from(body)
    if not FIRST_VERSION <= version <= NEWEST_VERSION:
        raise CorruptSnapshot(
            f"format version {version}; this release reads {FIRST_VERSION} to {NEWEST_VERSION}: "
            "use the release of the cluster that it comes from"
        )
    offset = _HEADER.size + membership_bytes
    head = SnapshotHeader(
        cluster_id=ClusterId(cluster),
        index=LogIndex(index),
        term=Term(term),
        membership=body[_HEADER.size : offset],
    )
    names: list[bytes] = []
    counts: list[tuple[Tree, int]] = []
    for _ in range(tree_count):
        if offset + _TREE.size > len(body):
            raise CorruptSnapshot("the header is truncated")
        name_bytes, count = _TREE.unpack_from(body, offset)
        offset += _TREE.size
        names.append(body[offset : offset + name_bytes])
        offset += name_bytes
        counts.append((_tree(names[-1]), count))
    if offset != len(body) or sorted(names) != sorted(tree.value for tree in Tree):
        raise CorruptSnapshot("the header does not name each tree once")
    return head, version, [(tree, count) for tree, count in counts if count]


def _tree(name: bytes) -> Tree:
    try:
        return Tree(name)
    except ValueError as error:
        raise CorruptSnapshot(f"unknown tree {name!r}") from error
