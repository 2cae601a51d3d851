"""Turns the events of one revision into a transaction that produces the same events."""

from bisect import bisect_left, bisect_right
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from kvstore.base.key_range import KeyRange
from kvstore.client import Comparison, Delete, Event, Get, ModRevision, Operation, Put, Txn
from kvstore.migration.destination import ANY_KEY

Count = Callable[[KeyRange], Awaitable[int]]
"""Returns the number of keys in a range, just before the revision."""

_SIMPLE_EVENTS_MAX = 127
"""Larger revisions are sent one at a time, and are often the deletion of a range."""


def is_simple(events: Sequence[Event]) -> bool:
    """Whether a revision can be replayed with one operation per event."""
    return len({event.kv.key for event in events}) == len(events) <= _SIMPLE_EVENTS_MAX


def simple_txn(events: Sequence[Event]) -> Txn:
    """Return a transaction that can be sent before the previous revision is acknowledged.

    If it overtakes that one, its read is of a future revision, and it is rejected as a whole.
    """
    previous = Get(ANY_KEY, revision=events[0].kv.mod_revision - 1, count_only=True)
    writes = [Delete(event.kv.key) if event.is_delete else _put(event) for event in events]
    return Txn(_not_applied(events[0]), [previous, *writes])


async def ranged_txn(events: Sequence[Event], count: Count) -> Txn:
    """Return the transaction for any revision, with its deletions merged into ranges."""
    puts = {event.kv.key: at for at, event in enumerate(events) if not event.is_delete}
    deletes = {event.kv.key: at for at, event in enumerate(events) if event.is_delete}
    created = {key for key, at in puts.items() if events[at].is_create}
    operations: list[Operation] = []
    at = 0
    while at < len(events):
        if not events[at].is_delete:
            operations.append(_put(events[at]))
            at += 1
            continue
        run = _ascending_deletes(events, at)
        start, at = at, at + len(run)
        # Only a deletion without an upper bound may be followed by a put of one of its keys.
        bounded = next((n for n, key in enumerate(run) if puts.get(key, -1) > start), len(run))
        gone = [k for k, n in deletes.items() if n < at and not (k in created and puts[k] < n)]
        is_whole = partial(_is_whole, count, sorted(gone), sorted(puts.keys() - run))
        operations += map(Delete, await _ranges(run[:bounded], is_whole))
        if bounded < len(run):
            operations.append(Delete(KeyRange(run[bounded], None)))
    early = {key for key, at in puts.items() if at < deletes.get(key, -1)}
    if early:  # a put may precede the deletion of its key if both are in nested transactions
        operations = [
            step if isinstance(step, Put) and step.key not in early else Txn(success=[step])
            for step in operations
        ]
    return Txn(_not_applied(events[0]), operations)


def _put(event: Event) -> Put:
    return Put(event.kv.key, event.kv.value, lease=event.kv.lease)


def _not_applied(first: Event) -> list[Comparison]:
    """Return conditions that hold before an event, and not after it."""
    changed = ModRevision(first.kv.key)
    return [changed == 0] if first.is_create else [changed > 0, changed < first.kv.mod_revision]


def _ascending_deletes(events: Sequence[Event], start: int) -> list[bytes]:
    run = [events[start].kv.key]
    for at in range(start + 1, len(events)):
        if not events[at].is_delete or events[at].kv.key <= run[-1]:
            break
        run.append(events[at].kv.key)
    return run


async def _ranges(
    run: list[bytes], is_whole: Callable[[bytes, bytes], Awaitable[bool]]
) -> list[KeyRange]:
    """Cover sorted keys with the fewest ranges that hold no other key."""
    ranges = []
    first = 0
    while first < len(run):
        last, step = first, 1
        while step:  # doubles while the range can grow, so that short ranges cost short counts
            if last + step < len(run) and await is_whole(run[first], run[last + step]):
                last, step = last + step, step * 2
            else:
                step //= 2
        ranges.append(KeyRange(run[first], run[last] + b"\0"))
        first = last + 1
    return ranges


async def _is_whole(
    count: Count, gone: list[bytes], kept: list[bytes], first: bytes, last: bytes
) -> bool:
    """Whether the keys from `first` to `last` are all `gone`, and none of them is to be `kept`."""
    if bisect_right(kept, last) > bisect_left(kept, first):
        return False
    expected = bisect_right(gone, last) - bisect_left(gone, first)
    return await count(KeyRange(first, last + b"\0")) == expected
