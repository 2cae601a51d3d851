"""Long values are stored once: a key's head refers to them.

REVISIONS has each version whole. A head with a long value would be a second copy, on a page that is
written again whenever one of its keys changes. So such a head is stored *abridged*: its KeyValue
lacks the value, and the record of its revision has it. Compaction keeps that record as long as the
head. A short value stays in the head too, and lists read it there.

Keyspaces of format 1 have whole heads only. They are read and written as they are, so that members
of an earlier version can go on with them; what members send each other, and backups, has that form.
"""

from collections.abc import Iterator
from typing import Final

from kvstore.backend.backend import Reader
from kvstore.backend.schema import KEYS, REVISIONS, Tree
from kvstore.base.errors import CorruptKeyspace
from kvstore.mvcc import meta
from kvstore.mvcc.key_value import without_value
from kvstore.mvcc.layout import (
    ABRIDGED,
    CHUNK_BYTES,
    HEAD_BYTES,
    HISTORY_BYTES,
    LIVE,
    SLICE_BYTES,
    TOMBSTONE,
    get_head,
    scan_heads,
)

_HEAD_BYTES_MAX: Final = 512
_UNBOUNDED: Final = 1 << 62

HEADS: Final = frozenset({Tree.KEYS, Tree.LONG_KEYS})
"""The trees that hold heads."""

_LIVE: Final = bytes((LIVE,))
_ABRIDGED: Final = bytes((ABRIDGED,))
_MAIN_BYTES: Final = 8
_SUB_HIGH: Final = bytes(4)
"""The bytes of a revision's `sub` in REVISIONS that a head leaves out."""


def head_bytes_max(format_version: int) -> int:
    """Return how long a head may be in a keyspace of this format; longer ones are abridged."""
    return _UNBOUNDED if format_version == 1 else _HEAD_BYTES_MAX


def abridged(head: bytes, bytes_max: int) -> bytes:
    """Return a head as it is stored: without its value if it is longer than `bytes_max`."""
    if len(head) <= bytes_max or head[0] != LIVE:
        return head
    return _ABRIDGED + head[1:HEAD_BYTES] + without_value(head[HEAD_BYTES:])


def whole(txn: Reader, head: bytes) -> bytes:
    """Return a head with its value.

    Raises:
        CorruptKeyspace: the record of its revision is missing.
    """
    if head[0] != ABRIDGED:
        return head
    key_value = key_value_at(txn, head[1:HISTORY_BYTES])
    return b"".join((_LIVE, head[1:HEAD_BYTES], key_value))


def key_value_at(txn: Reader, place: bytes) -> bytes:
    """Return the KeyValue of the version that a head names by `place`.

    Raises:
        CorruptKeyspace: its record is missing.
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


def whole_head(txn: Reader, key: bytes) -> bytes | None:
    """Return the head of `key` with its value, or None."""
    head = get_head(txn, key)
    return None if head is None else whole(txn, head)


def live_key_values(txn: Reader, keys: list[bytes]) -> list[bytes | None]:
    """Return the KeyValue of each of `keys`, or None if it is not live."""
    if len(keys) == 1 or max(map(len, keys)) >= CHUNK_BYTES:
        return [key_value_of(txn, get_head(txn, key)) for key in keys]
    return [key_value_of(txn, head) for head in txn.get_many(KEYS, keys)]


def scan_whole_heads(txn: Reader, start: bytes, end: bytes | None) -> Iterator[list[bytes]]:
    """Yield what `scan_heads` does, with all values, in lists of bounded size."""
    for heads in scan_heads(txn, start, end):
        yield from _with_values(txn, heads)


def scan_live_key_values(txn: Reader, start: bytes, end: bytes | None) -> Iterator[list[bytes]]:
    """Yield the KeyValues of the live keys in [start, end), in order, in lists of bounded size."""
    for heads in scan_whole_heads(txn, start, end):
        yield [head[HEAD_BYTES:] for head in heads if head[0] == LIVE]


def _with_values(txn: Reader, heads: list[bytes]) -> Iterator[list[bytes]]:
    if not any(head[0] == ABRIDGED for head in heads):
        yield heads
        return
    found: list[bytes] = []
    found_bytes = 0
    for head in heads:
        found.append(whole(txn, head))
        found_bytes += len(found[-1])
        if found_bytes >= SLICE_BYTES:
            yield found
            found, found_bytes = [], 0
    yield found


def items_of_format_1(txn: Reader, tree: Tree) -> Iterator[tuple[bytes, bytes]]:
    """Yield all records of `tree` with their keys, as a keyspace of format 1 has them."""
    if tree in HEADS:
        for key, head in txn.scan(tree):
            yield key, whole(txn, head)
    elif tree is Tree.META:
        for key, item in txn.scan(tree):
            yield key, meta.encode_format(1) if key == meta.FORMAT else item
    else:
        yield from txn.scan(tree)
