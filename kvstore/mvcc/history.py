"""Reads MVCC history: keys at a past revision."""

from collections.abc import Iterator
from typing import Final

from kvstore.backend.backend import SLICE, Reader
from kvstore.backend.schema import REVISIONS
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.event import Previous
from kvstore.mvcc.layout import (
    HEAD,
    HEAD_BYTES,
    HISTORY,
    HISTORY_BYTES,
    LIVE,
    SLICE_BYTES,
    TOMBSTONE,
    scan_heads,
)
from kvstore.mvcc.long_values import whole, whole_head
from kvstore.mvcc.revision import encode_revision

ALL_CHANGES: Final = 1 << 32
"""More changes than one revision can have."""


def point_read(txn: Reader, key: bytes) -> Previous | None:
    """Return the live `key`, or None."""
    head = whole_head(txn, key)
    if head is None or head[0] != LIVE:
        return None
    _kind, main, _sub, create, version, lease = HEAD.unpack_from(head)
    return Previous(key, head[HEAD_BYTES:], create, main, version, lease)


def find_record(txn: Reader, main: int, sub: int, at: int) -> bytes | None:
    """Return the REVISIONS record of the latest version at or before main revision `at`.

    The search starts at the key's version (main, sub) and follows the chain, with one lookup per
    version. Return None if the key did not exist then, or if that version was removed.
    """
    get = txn.get
    while True:
        record = get(REVISIONS, encode_revision(main, sub))
        if record is None or main <= at:
            return record
        _kind, main, sub = HISTORY.unpack_from(record)


def find_key_value(txn: Reader, main: int, sub: int, at: int) -> bytes | None:
    """Return the KeyValue that `find_record` finds; None if it is missing or a tombstone."""
    record = find_record(txn, main, sub, at)
    if record is None or record[0] != LIVE:
        return None
    return record[HISTORY_BYTES:]


def key_values_at(
    txn: Reader, keys: KeyRange, at: int, changes_seen: int = ALL_CHANGES
) -> Iterator[list[bytes]]:
    """Yield the KeyValues of the keys in `keys` that were live at `at`, in key order, in lists.

    Each list ends a slice of work, and may be empty because one key's chain can span several
    slices. Within revision `at`, only the first `changes_seen` changes are visible.
    """
    get = txn.get
    found: list[bytes] = []
    work = found_bytes = 0
    for heads in scan_heads(txn, keys.start, keys.end):
        for head in heads:
            kind, main, sub, *_ = HEAD.unpack_from(head)
            work += 1
            if main < at or (main == at and sub < changes_seen):
                if kind == TOMBSTONE:
                    continue
                found.append(whole(txn, head)[HEAD_BYTES:])
            else:
                record = get(REVISIONS, encode_revision(main, sub))
                while record is not None and (main > at or (main == at and sub >= changes_seen)):
                    found_bytes += len(record)  # skipped, but reading it has copied its value
                    _kind, main, sub = HISTORY.unpack_from(record)
                    record = get(REVISIONS, encode_revision(main, sub))
                    work += 1
                    if work >= SLICE or found_bytes >= SLICE_BYTES:
                        yield found
                        found, work, found_bytes = [], 0, 0
                if record is None or record[0] != LIVE:
                    continue
                found.append(record[HISTORY_BYTES:])
            found_bytes += len(found[-1])
            if found_bytes >= SLICE_BYTES:
                yield found
                found, work, found_bytes = [], 0, 0
        if work >= SLICE:
            yield found
            found, work, found_bytes = [], 0, 0
    yield found
