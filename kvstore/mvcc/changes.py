"""Reads the changes since a revision, for watchers that are behind."""

from functools import partial
from typing import Final

from kvstore.backend.backend import Reader
from kvstore.backend.schema import REVISIONS
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.mvcc.event import Changes, Event, LazyEvent
from kvstore.mvcc.history import find_key_value
from kvstore.mvcc.key_value import create_revision_of, key_of
from kvstore.mvcc.layout import HISTORY, HISTORY_BYTES, LIVE
from kvstore.mvcc.revision import Revision, encode_revision

CHANGES_BYTES_MAX: Final = 4 * MIB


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
