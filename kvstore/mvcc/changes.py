"""Reads the changes since a revision, for watchers that are behind."""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import Final

from kvstore.backend.backend import Reader
from kvstore.backend.schema import REVISIONS
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.mvcc.event import Changes, Event, LazyEvent
from kvstore.mvcc.history import find_key_value
from kvstore.mvcc.key_value import create_revision_of, key_of
from kvstore.mvcc.layout import HISTORY, HISTORY_BYTES, LIVE, place_in
from kvstore.mvcc.revision import encode_revision, main_of, mains_of

CHANGES_BYTES_MAX: Final = 4 * MIB


def changes(  # noqa: PLR0913
    txn: Reader,
    keys: KeyRange,
    revisions: range,
    *,
    revisions_max: int,
    previous_above: int,
    is_wanted: Callable[[bytes], bool] | None = None,
) -> tuple[list[Changes], int]:
    """Return the changes to `keys` in these main revisions, and the revision to resume from.

    At most `revisions_max` whole revisions are scanned, and fewer if together they exceed
    `CHANGES_BYTES_MAX`. When the scan is complete, the second value is `revisions.stop`.
    `is_wanted` narrows `keys` down further.

    Only events above the revision `previous_above`, which must not be compacted, have a previous
    version. Beyond the size limit they load it on demand, and `txn` must still be open then.
    """
    collected: list[Changes] = []
    events: list[Event | LazyEvent] = []
    current = seen = seen_bytes = 0
    for places, records in txn.scan_slices(
        REVISIONS, encode_revision(revisions.start, 0), encode_revision(revisions.stop, 0)
    ):
        mains = mains_of(places)
        selected = _events(mains, records, keys, is_wanted)
        replaced = _replaced_records(txn, mains, records, selected, previous_above)
        for index in range(len(places)):
            main, record, event = mains[index], records[index], selected[index]
            if main != current:
                if seen == revisions_max or (seen and seen_bytes + len(record) > CHANGES_BYTES_MAX):
                    return collected, main
                seen += 1
                current = main
                events = []
            seen_bytes += len(record)
            if event is None:
                continue
            if not events:
                collected.append((main, events))
            if event.is_create or main <= previous_above:
                events.append(event)
            elif seen_bytes > CHANGES_BYTES_MAX:
                events.append(_lazy(txn, event, main, record))
            else:
                event.previous = previous = _previous(txn, main, record, next(replaced))
                seen_bytes += 0 if previous is None else len(previous)
                events.append(event)
    return collected, revisions.stop


def _events(
    mains: tuple[int, ...],
    records: list[bytes],
    keys: KeyRange,
    is_wanted: Callable[[bytes], bool] | None,
) -> list[Event | None]:
    """Return the event of each record, without its previous version; None if it is not wanted."""
    start, end = keys
    events: list[Event | None] = []
    for index in range(len(records)):
        record = records[index]
        key = key_of(record, HISTORY_BYTES)
        if start <= key and (end is None or key < end) and (is_wanted is None or is_wanted(key)):
            key_value, is_delete = record[HISTORY_BYTES:], record[0] != LIVE
            is_create = not is_delete and create_revision_of(key_value) == mains[index]
            events.append(Event(is_delete, key, key_value, None, is_create))
        else:
            events.append(None)
    return events


def _replaced_records(
    txn: Reader,
    mains: tuple[int, ...],
    records: list[bytes],
    events: list[Event | None],
    above: int,
) -> Iterator[bytes | None]:
    """Return the record that each event above a revision has replaced, read as they are taken."""
    wanted = [
        place_in(records[index])
        for index, event in enumerate(events)
        if event is not None and not event.is_create and mains[index] > above
    ]
    return chain.from_iterable(txn.get_slices(REVISIONS, wanted))


def _previous(txn: Reader, main: int, record: bytes, replaced: bytes | None) -> bytes | None:
    # As in etcd, it is the version at revision main - 1, even if `main` changed the key before.
    if main_of(record, 1) == main:
        _kind, _main, sub = HISTORY.unpack_from(record)
        return find_key_value(txn, main, sub, main - 1)
    return None if replaced is None or replaced[0] != LIVE else replaced[HISTORY_BYTES:]


def _lazy(txn: Reader, event: Event, main: int, record: bytes) -> LazyEvent:
    _kind, old_main, old_sub = HISTORY.unpack_from(record)
    load = partial(find_key_value, txn, at=main - 1)
    replaced = (old_main, old_sub)
    return LazyEvent(event.key, event.key_value, replaced, load, is_delete=event.is_delete)
