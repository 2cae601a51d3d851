"""The storage format of the keyspace's trees.

KEYS (and LONG_KEYS) map each key to its *head*, the latest version:

    kind 1 | mod main 8 | mod sub 4 | create 8 | version 8 | lease 8 | KeyValue bytes

A long value is omitted from the head: `long_values` reads it from the record of that revision. A
deleted key keeps a tombstone as its head until compaction, so that its history stays reachable.
REVISIONS maps each revision (main 8 | sub 8) to the version written there:

    kind 1 | previous main 8 | previous sub 4 | KeyValue bytes

*previous* is the revision of the key's previous version, or 0. Compaction removes records, so a
chain ends at revision 0 or at a missing record.

Long keys: a tree key has at most 511 bytes. A key shorter than `CHUNK_BYTES` is stored directly in
KEYS. For a longer key, KEYS maps the first chunk to the number of a *directory*. The rest of the
key is stored by the same rule in LONG_KEYS, prefixed with that number: directory 8 | rest. A full
chunk always leads to a directory and a shorter one never does, so a depth-first walk visits the
keys in order.
"""

import struct
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from kvstore.backend import backend
from kvstore.backend.backend import SLICE, Reader, WriteTxn
from kvstore.backend.schema import KEYS, Tree

LIVE: Final = 0
TOMBSTONE: Final = 1
DIRECTORY: Final = 2
ABRIDGED: Final = 3
"""Record kinds, stored in the first byte. An abridged head is a live one without its long value."""

HEAD: Final = struct.Struct(">BQIQQq")
HEAD_BYTES: Final = HEAD.size
"""The offset of the KeyValue in a head."""
pack_head: Final[Callable[[int, int, int, int, int, int], bytes]] = HEAD.pack
unpack_head: Final[Callable[[bytes], tuple[int, int, int, int, int, int]]] = HEAD.unpack_from

HISTORY: Final = struct.Struct(">BQI")
HISTORY_BYTES: Final = HISTORY.size
"""The offset of the KeyValue in a REVISIONS record."""
pack_history: Final[Callable[[int, int, int], bytes]] = HISTORY.pack

CHUNK_BYTES: Final = 480
"""The length of a full chunk, which fits in a tree key after a lease ID and a directory number."""

SLICE_BYTES: Final = backend.SLICE_BYTES

_DIRECTORY_RECORD: Final = struct.Struct(">BQ")
_DIRECTORY_BYTES: Final = 8
_FIRST_DIRECTORY: Final = 1


class HeadLocation(NamedTuple):
    """The tree and the tree key at which a key's head is stored."""

    tree: Tree
    key: bytes


def place_in(data: bytes) -> bytes:
    """Return the REVISIONS key of a head's own version, or of the previous version of a record."""
    return b"".join((data[1:9], b"\x00\x00\x00\x00", data[9:13]))


def find_location(txn: Reader, key: bytes) -> HeadLocation | None:
    """Return the location of the head of `key`, or None if one of its directories is missing."""
    tree, prefix, depth = KEYS, b"", 0
    # Use offsets: slicing chunks off a 1 MB key would copy it thousands of times.
    while len(key) - depth >= CHUNK_BYTES:
        record = txn.get(tree, prefix + key[depth : depth + CHUNK_BYTES])
        if record is None:
            return None
        tree, prefix, depth = Tree.LONG_KEYS, record[1:], depth + CHUNK_BYTES
    return HeadLocation(tree, prefix + key[depth:])


def create_location(txn: WriteTxn, key: bytes) -> HeadLocation:
    """Return the location for the head of `key`, creating its directories as needed."""
    tree, prefix, depth = KEYS, b"", 0
    created = 0
    while len(key) - depth >= CHUNK_BYTES:
        chunk = prefix + key[depth : depth + CHUNK_BYTES]
        record = txn.get(tree, chunk)
        if record is None:
            # The directory just created is still empty, so LONG_KEYS does not show it.
            created = created + 1 if created else _next_directory(txn)
            record = _DIRECTORY_RECORD.pack(DIRECTORY, created)
            txn.put(tree, chunk, record)
        tree, prefix, depth = Tree.LONG_KEYS, record[1:], depth + CHUNK_BYTES
    return HeadLocation(tree, prefix + key[depth:])


def get_head(txn: Reader, key: bytes) -> bytes | None:
    """Return the head of `key`, which may be a tombstone, or None."""
    if len(key) < CHUNK_BYTES:
        return txn.get(KEYS, key)
    place = find_location(txn, key)
    return None if place is None else txn.get(place.tree, place.key)


def put_head(txn: WriteTxn, key: bytes, head: bytes) -> None:
    """Store the head of `key`."""
    if len(key) < CHUNK_BYTES:
        txn.put(KEYS, key, head)
        return
    place = create_location(txn, key)
    txn.put(place.tree, place.key, head)


def delete_head(txn: WriteTxn, key: bytes) -> None:
    """Delete the head of `key`, and any directories that become empty."""
    if len(key) < CHUNK_BYTES:
        txn.delete(KEYS, key)
        return
    path = []
    tree, prefix, depth = KEYS, b"", 0
    while len(key) - depth >= CHUNK_BYTES:
        place = HeadLocation(tree, prefix + key[depth : depth + CHUNK_BYTES])
        record = txn.get(*place)
        assert record is not None, "a stored key without its directory"
        tree, prefix, depth = Tree.LONG_KEYS, record[1:], depth + CHUNK_BYTES
        path.append((place, prefix))
    txn.delete(tree, prefix + key[depth:])
    for place, directory in reversed(path):
        if any(txn.scan(Tree.LONG_KEYS, directory, _directory_end(directory))):
            return
        txn.delete(*place)


def scan_heads(
    txn: Reader, start: bytes, end: bytes | None, *, reverse: bool = False
) -> Iterator[list[bytes]]:
    """Yield the heads of the keys in [start, end), including tombstones, in ordered slices."""
    if txn.count(Tree.LONG_KEYS) or len(start) >= CHUNK_BYTES:
        yield from _scan_directories(txn, start, end, reverse=reverse)
    elif reverse:  # without long keys there are no directories, so record kinds need no check
        for _keys, heads in txn.scan_slices(KEYS, start, end, reverse=True):
            yield heads
    else:
        yield from txn.scan_values(KEYS, start, end)


class _Level(NamedTuple):
    """A directory on the path of a scan, and the bounds of the scan in it."""

    records: Iterator[tuple[bytes, bytes]]
    """The records that the scan has not reached yet."""
    prefix_bytes: int
    depth: int
    """The offset at which this directory's part of a key begins."""
    start: bytes
    """The start of the range; empty if all keys here are after it."""
    end: bytes | None
    """The end of the range; None if all keys here are before it."""


def _scan_directories(
    txn: Reader, start: bytes, end: bytes | None, *, reverse: bool
) -> Iterator[list[bytes]]:
    # Use an explicit stack, because a 1 MB key is thousands of directories deep.
    levels = [_open_level(txn, b"", 0, start, end, reverse=reverse)]
    batch: list[bytes] = []
    found_bytes = 0
    while levels:
        level = levels[-1]
        for place, record in level.records:
            if record[0] == DIRECTORY:
                chunk = place[level.prefix_bytes :]
                below = slice(level.depth, level.depth + CHUNK_BYTES)
                start = level.start if level.start[below] == chunk else b""
                end = level.end if level.end is not None and level.end[below] == chunk else None
                levels.append(_open_level(txn, record[1:], below.stop, start, end, reverse=reverse))
                break
            batch.append(record)
            found_bytes += len(record)
            if len(batch) == SLICE or found_bytes >= SLICE_BYTES:
                yield batch
                batch, found_bytes = [], 0
        else:
            levels.pop()
    if batch:
        yield batch


def _open_level(  # noqa: PLR0913
    txn: Reader, prefix: bytes, depth: int, start: bytes, end: bytes | None, *, reverse: bool
) -> _Level:
    below = slice(depth, depth + CHUNK_BYTES)
    if end is None:
        tree_end = _directory_end(prefix) if prefix else None
    elif len(end) <= below.stop:
        tree_end = prefix + end[below]
    else:
        # The end is inside this chunk's directory, so the scan must include the chunk.
        tree_end = prefix + end[below] + b"\x00"
    tree = Tree.LONG_KEYS if prefix else KEYS
    first = prefix + start[below]
    records = txn.scan_back(tree, tree_end, first) if reverse else txn.scan(tree, first, tree_end)
    return _Level(records, len(prefix), depth, start, end)


def _next_directory(txn: Reader) -> int:
    for place, _record in txn.scan_back(Tree.LONG_KEYS):
        return int.from_bytes(place[:_DIRECTORY_BYTES]) + 1
    return _FIRST_DIRECTORY


def _directory_end(directory: bytes) -> bytes:
    return (int.from_bytes(directory) + 1).to_bytes(_DIRECTORY_BYTES)
