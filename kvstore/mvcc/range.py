"""Executes Range requests, with all of etcd's options and quirks.

Source: rpc.proto RangeRequest, and etcd's txn/range.go for how the options interact.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass
from enum import IntEnum
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Final, NamedTuple

from kvstore.backend.backend import SLICE, Reader
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.history import ALL_CHANGES, key_values_at
from kvstore.mvcc.key_value import KeyValue, decode_key_value, without_value
from kvstore.mvcc.layout import HEAD_BYTES, LIVE, SLICE_BYTES, TOMBSTONE, scan_heads
from kvstore.mvcc.long_values import scan_live_key_values, whole_head


class SortOrder(IntEnum):
    """rpc.proto RangeRequest.SortOrder."""

    NONE = 0
    ASCEND = 1
    DESCEND = 2


class SortTarget(IntEnum):
    """rpc.proto RangeRequest.SortTarget."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4


_SORT_KEYS: dict[int, Callable[[KeyValue], bytes | int]] = {
    SortTarget.KEY: lambda fields: fields.key,
    SortTarget.VERSION: lambda fields: fields.version,
    SortTarget.CREATE: lambda fields: fields.create_revision,
    SortTarget.MOD: lambda fields: fields.mod_revision,
    SortTarget.VALUE: lambda fields: fields.value,
}
_SORT_KEY: Final = itemgetter(0)
_RUN: Final = 16 * SLICE
"""How many keys are sorted in one step."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RangeQuery:
    """A validated RangeRequest; zero values mean the same as in the request."""

    keys: KeyRange
    revision: int = 0
    """0 or less means the current revision."""
    limit: int = 0
    """0 or less means no limit."""
    sort_order: int = SortOrder.NONE
    sort_target: int = SortTarget.KEY
    keys_only: bool = False
    count_only: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0
    changes_seen: int = ALL_CHANGES
    """How many changes of `revision` itself are visible: a range inside a transaction sees only the
    writes that precede it."""

    @property
    def has_filters(self) -> bool:
        """Whether keys are filtered by their revisions."""
        return bool(
            self.min_mod_revision
            or self.max_mod_revision
            or self.min_create_revision
            or self.max_create_revision
        )

    @property
    def is_sorted(self) -> bool:
        """Whether the result may be in another order than ascending by key."""
        if self.sort_target == SortTarget.KEY:
            return self.sort_order == SortOrder.DESCEND
        return True

    @property
    def needs_values(self) -> bool:
        """Whether the result includes the values, or is sorted by them."""
        if self.is_sorted and self.sort_target == SortTarget.VALUE:
            return True
        return not (self.keys_only or self.count_only)


class RangeResult(NamedTuple):
    """A page of encoded KeyValues; `count` covers the whole range, regardless of the limit."""

    kvs: list[bytes]
    count: int  # type: ignore[assignment]  # shadows tuple.count, which is not used
    more: bool
    revision: int
    """The store's current revision, even if an older one was read."""


class RangeTail(NamedTuple):
    """The response fields that are known only after the last slice has been read."""

    count: int  # type: ignore[assignment]  # as above
    more: bool


RangeSlices = Generator[list[bytes], None, RangeTail]
"""Yields lists of encoded KeyValues, which may be empty; returns the tail."""


def range_slices(txn: Reader, query: RangeQuery, current: int) -> RangeSlices:
    """Execute `query`, whose revision is readable, on a store at revision `current`."""
    found = _live_key_values(txn, query, current)
    if query.count_only:
        return _count(found)
    if query.is_sorted:
        return _sorted(found, query)
    if query.has_filters:
        return _filtered(found, query)
    return _in_key_order(found, query)


def run_range(txn: Reader, query: RangeQuery, current: int) -> RangeResult:
    """Execute `query` in one step."""
    return joined_range(range_slices(txn, query, current), current)


def joined_range(slices: RangeSlices, current: int) -> RangeResult:
    """Collect all slices into one result, for a store at revision `current`."""
    kvs: list[bytes] = []
    while True:
        try:
            kvs += next(slices)
        except StopIteration as stop:
            tail: RangeTail = stop.value
            return RangeResult(kvs, tail.count, tail.more, current)


def _live_key_values(txn: Reader, query: RangeQuery, current: int) -> Iterator[list[bytes]]:
    keys, revision = query.keys, query.revision
    if keys.is_empty:
        return
    if 0 < revision < current or query.changes_seen != ALL_CHANGES:
        yield from key_values_at(txn, keys, revision, query.changes_seen)
    elif keys.is_single:
        head = whole_head(txn, keys.start)
        if head is not None and head[0] == LIVE:
            yield [head[HEAD_BYTES:]]
    elif query.needs_values:
        yield from scan_live_key_values(txn, keys.start, keys.end)
    else:
        for heads in scan_heads(txn, keys.start, keys.end):
            yield [head[HEAD_BYTES:] for head in heads if head[0] != TOMBSTONE]


def _count(found: Iterator[list[bytes]]) -> RangeSlices:
    count = 0
    for kvs in found:
        count += len(kvs)
        yield []
    return RangeTail(count, more=False)


def _in_key_order(found: Iterator[list[bytes]], query: RangeQuery) -> RangeSlices:
    count = 0
    limit = max(query.limit, 0)
    left = limit
    for kvs in found:
        count += len(kvs)
        page = kvs
        if limit:
            page = kvs[:left]
            left -= len(page)
        yield [without_value(kv) for kv in page] if query.keys_only else page
    return RangeTail(count, more=0 < limit < count)


def _filtered(found: Iterator[list[bytes]], query: RangeQuery) -> RangeSlices:
    count = passed = 0
    limit = max(query.limit, 0)
    for kvs in found:
        count += len(kvs)
        page: list[bytes] = []
        if not 0 < limit < passed:
            passing = [kv for kv in kvs if _passes(decode_key_value(kv), query)]
            page = passing[: limit - passed] if limit else passing
            passed += len(passing)
        yield [without_value(kv) for kv in page] if query.keys_only else page
    return RangeTail(count, more=0 < limit < passed)


def _sorted(found: Iterator[list[bytes]], query: RangeQuery) -> RangeSlices:
    """Filter, sort in runs, and merge the runs. The sort is stable: ties stay in key order.

    If the limit is shorter than a run, only one run is kept in memory; otherwise all keys are.
    """
    count = passed = 0
    limit = max(query.limit, 0)
    sort_key = _SORT_KEYS[query.sort_target]
    descending = query.sort_order == SortOrder.DESCEND
    # Without a sort order or a filter, etcd reads only limit + 1 keys, and then sorts them if a
    # target is set. Clients can observe this quirk.
    fetch_max = limit + 1 if limit and not query.sort_order and not query.has_filters else None
    runs: list[list[tuple[bytes | int, bytes]]] = []
    run: list[tuple[bytes | int, bytes]] = []
    for kvs in found:
        count += len(kvs)
        for kv in kvs if fetch_max is None else kvs[: max(fetch_max - passed, 0)]:
            fields = decode_key_value(kv)
            if _passes(fields, query):
                passed += 1
                run.append((sort_key(fields), without_value(kv) if query.keys_only else kv))
        if 0 < limit < _RUN and len(run) > 2 * limit:
            run.sort(key=_SORT_KEY, reverse=descending)
            del run[limit:]
        elif len(run) >= _RUN and not 0 < limit < _RUN:
            run.sort(key=_SORT_KEY, reverse=descending)
            runs.append(run)
            run = []
        yield []
    run.sort(key=_SORT_KEY, reverse=descending)
    ordered = merge(*runs, run, key=_SORT_KEY, reverse=descending)
    yield from _pages(islice(ordered, limit or None))
    return RangeTail(count, more=0 < limit < passed)


def _pages(ordered: Iterable[tuple[bytes | int, bytes]]) -> Iterator[list[bytes]]:
    page: list[bytes] = []
    page_bytes = 0
    for _sort_key, kv in ordered:
        page.append(kv)
        page_bytes += len(kv)
        if len(page) >= SLICE or page_bytes >= SLICE_BYTES:
            yield page
            page, page_bytes = [], 0
    if page:
        yield page


def _passes(fields: KeyValue, query: RangeQuery) -> bool:
    mod, create = fields.mod_revision, fields.create_revision
    return not (
        (query.max_mod_revision and mod > query.max_mod_revision)
        or (query.min_mod_revision and mod < query.min_mod_revision)
        or (query.max_create_revision and create > query.max_create_revision)
        or (query.min_create_revision and create < query.min_create_revision)
    )
