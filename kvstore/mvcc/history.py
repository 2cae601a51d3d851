"""Reads MVCC history: keys at a past revision, and the changes since a revision."""

from collections.abc import Iterator
from functools import partial
from typing import Final

from kvstore.backend.backend import SLICE, Reader
from kvstore.backend.schema import REVISIONS
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.mvcc.event import Changes, Event, LazyEvent, Previous
from kvstore.mvcc.key_value import create_revision_of, key_of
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
from kvstore.mvcc.revision import Revision, encode_revision

CHANGES_BYTES_MAX: Final = 4 * MIB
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


def changes(
    txn: Reader, keys: KeyRange, revisions: range, *, revisions_max: int, compacted: int
) -> tuple[list[Changes], int]:
    """Return the changes to `keys` in these main revisions, and the revision to resume from.

    At most `revisions_max` whole revisions are scanned, and fewer if together they exceed
    `CHANGES_BYTES_MAX`. When the scan is complete, the second value is `revisions.stop`. No
    revision may be below `compacted`. Beyond the size limit, delete events load their previous
    versions on demand, and `txn` must still be open then.
    """
    found: list[Changes] = []
    events: list[Event | LazyEvent] = []
    current = 0
    seen = seen_bytes = 0
    start, end = keys
    for place, record in txn.scan(
        REVISIONS, encode_revision(revisions.start, 0), encode_revision(revisions.stop, 0)
    ):
        main, _sub = Revision.decode(place)
        if main != current:
            if seen == revisions_max or (seen and seen_bytes + len(record) > CHANGES_BYTES_MAX):
                return found, main
            seen += 1
            current = main
            events = []
        seen_bytes += len(record)
        key_value = record[HISTORY_BYTES:]
        key = key_of(key_value)
        if start <= key and (end is None or key < end):
            if not events:
                found.append((main, events))
            if seen_bytes > CHANGES_BYTES_MAX and record[0] != LIVE and main > compacted:
                _kind, old_main, old_sub = HISTORY.unpack_from(record)
                load = partial(find_key_value, txn, at=main - 1)
                events.append(LazyEvent(key, key_value, (old_main, old_sub), load, is_delete=True))
                continue
            event = _event(txn, main, key, key_value, record, compacted)
            events.append(event)
            seen_bytes += len(event.previous or b"")
    return found, revisions.stop


def _event(  # noqa: PLR0913, PLR0917  # the caller's loop already has all of these
    txn: Reader, main: int, key: bytes, key_value: bytes, record: bytes, compacted: int
) -> Event:
    kind, previous_main, previous_sub = HISTORY.unpack_from(record)
    is_create = kind == LIVE and create_revision_of(key_value) == main
    previous = None
    # As in etcd, look it up at revision main - 1: the previous version is available while that
    # revision is readable, regardless of physical removal.
    if not is_create and main > compacted:
        previous = find_key_value(txn, previous_main, previous_sub, main - 1)
    return Event(kind != LIVE, key, key_value, previous, is_create)
