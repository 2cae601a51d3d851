"""Stores long values only once, in REVISIONS; a key's head refers to them.

REVISIONS holds every version in full. A head with a long value would be a second copy, on a page
that is rewritten whenever one of its keys changes. So such a head is stored *abridged*: its
KeyValue omits the value, which is read from the record of its revision. Compaction keeps that
record as long as the head exists. A short value is also stored in the head, where range scans read
it.

Keyspaces of format 1 have only full heads, and so do snapshots and backups at cluster version 1, so
that every release can open them. When the cluster version rises, such a keyspace abridges the heads
that it writes from then on.
"""

from collections.abc import Iterator
from typing import Final

from kvstore.backend.backend import WHOLE, Reader, Records
from kvstore.backend.schema import KEYS, REVISIONS, Tree
from kvstore.backend.slices import record_slices
from kvstore.base.errors import CorruptKeyspace
from kvstore.mvcc import meta
from kvstore.mvcc.key_value import data_bytes_of, without_value
from kvstore.mvcc.layout import (
    ABRIDGED,
    CHUNK_BYTES,
    HEAD_BYTES,
    HISTORY_BYTES,
    LIVE,
    TOMBSTONE,
    get_head,
    place_in,
)

HEAD_BYTES_MAX: Final = 512
_UNBOUNDED: Final = 1 << 62

HEADS: Final = frozenset({Tree.KEYS, Tree.LONG_KEYS})
"""The trees that hold heads."""

_LIVE: Final = bytes((LIVE,))
_ABRIDGED: Final = bytes((ABRIDGED,))
_MAIN_BYTES: Final = 8
_SUB_HIGH: Final = bytes(4)
"""The high bytes of `sub` in a REVISIONS key, which a head omits."""


def head_bytes_max(format_version: int) -> int:
    """Return the maximum head size in a keyspace of this format; longer heads are abridged."""
    return _UNBOUNDED if format_version == 1 else HEAD_BYTES_MAX


def abridged(head: bytes, bytes_max: int) -> bytes:
    """Return the stored form of a head: without its value if it is longer than `bytes_max`."""
    if len(head) <= bytes_max or head[0] != LIVE:
        return head
    return _ABRIDGED + head[1:HEAD_BYTES] + without_value(head, HEAD_BYTES)


def head_of(fields: bytes, record: bytes, bytes_max: int) -> bytes:
    """Return the stored head for a record of REVISIONS, without copying a long value."""
    if HEAD_BYTES + len(record) - HISTORY_BYTES <= bytes_max or record[0] != LIVE:
        return fields + record[HISTORY_BYTES:]
    return _ABRIDGED + fields[1:] + without_value(record, HISTORY_BYTES)


def whole(txn: Reader, head: bytes) -> bytes:
    """Return the full form of a head, loading its value if it is abridged.

    Raises:
        CorruptKeyspace: the record of its revision is missing.
    """
    if head[0] != ABRIDGED:
        return head
    key_value = key_value_at(txn, head[1:HISTORY_BYTES])
    return b"".join((_LIVE, head[1:HEAD_BYTES], key_value))


def key_value_at(txn: Reader, place: bytes) -> bytes:
    """Return the KeyValue at a revision, given as the 12 bytes that a head stores.

    Raises:
        CorruptKeyspace: the record is missing.
    """
    main = place[:_MAIN_BYTES]
    record = txn.get(REVISIONS, b"%b%b%b" % (main, _SUB_HIGH, place[_MAIN_BYTES:]))
    if record is None:
        raise CorruptKeyspace(
            f"the version of revision {int.from_bytes(main)} is missing, though a key refers to it"
        )
    return record[HISTORY_BYTES:]


def key_value_of(txn: Reader, head: bytes | None) -> bytes | None:
    """Return the KeyValue of the key with this head, or None if it is not live."""
    if head is None or head[0] == TOMBSTONE:
        return None
    if head[0] == LIVE:
        return head[HEAD_BYTES:]
    return key_value_at(txn, head[1:HISTORY_BYTES])


def size_of(txn: Reader, head: bytes | None) -> int:
    """Return the length of a key plus that of its value, which is not copied; 0 if it is not live.

    Raises:
        CorruptKeyspace: the record of its revision is missing.
    """
    if head is None or head[0] == TOMBSTONE:
        return 0
    if head[0] == LIVE:
        return data_bytes_of(head, HEAD_BYTES)
    # A record's header is shorter than a head's, by more than the tag and length of a value.
    start = next(txn.get_slices(REVISIONS, [place_in(head)], value_bytes_max=len(head)))[0]
    if start is None:
        raise CorruptKeyspace(f"version {place_in(head).hex()} is missing, though a key has it")
    return data_bytes_of(start, HISTORY_BYTES)


def whole_head(txn: Reader, key: bytes) -> bytes | None:
    """Return the head of `key` with its value, or None."""
    head = get_head(txn, key)
    return None if head is None else whole(txn, head)


def live_key_values(txn: Reader, keys: list[bytes]) -> list[bytes | None]:
    """Return the KeyValue of each of `keys`, or None if it is not live."""
    if len(keys) == 1 or max(map(len, keys)) >= CHUNK_BYTES:
        return [key_value_of(txn, get_head(txn, key)) for key in keys]
    return [key_value_of(txn, head) for head in txn.get_many(KEYS, keys)]


def items_of_format_1(txn: Reader, tree: Tree) -> Iterator[tuple[bytes, bytes]]:
    """Yield all (key, record) pairs of `tree`, converted to keyspace format 1."""
    if tree in HEADS:
        for key, head in txn.scan(tree):
            yield key, whole(txn, head)
    elif tree is Tree.META:
        for key, item in txn.scan(tree):
            yield key, meta.encode_format(1) if key == meta.FORMAT else item
    else:
        yield from txn.scan(tree)


def slices_of_format_1(txn: Reader, tree: Tree) -> Iterator[Records]:
    """Yield `items_of_format_1` in slices."""
    return record_slices(items_of_format_1(txn, tree), WHOLE)


def abridged_slices(txn: Reader, tree: Tree) -> Iterator[Records]:
    """Yield all records of `tree` in slices, with every long head abridged."""
    for keys, records in txn.scan_slices(tree):
        if tree in HEADS:
            yield keys, [abridged(head, HEAD_BYTES_MAX) for head in records]
        else:
            yield keys, records
