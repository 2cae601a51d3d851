"""Executes Range requests, with all of etcd's options and quirks.

Source: rpc.proto RangeRequest, and etcd's txn/range.go for how the options interact.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass
from enum import IntEnum
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Final, NamedTuple, TypeVar

from kvstore.backend.backend import SLICE, SLICE_BYTES, Reader
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.history import ALL_CHANGES
from kvstore.mvcc.key_value import value_of, without_value
from kvstore.mvcc.layout import HEAD_BYTES, TOMBSTONE, get_head
from kvstore.mvcc.long_values import key_value_of
from kvstore.mvcc.scan import select
from kvstore.mvcc.selection import (
    ALL_KEYS,
    CREATE,
    MOD,
    NO_FIELD,
    NOW,
    NUMBER_MAX,
    RANK_BYTES,
    VERSION,
    Condition,
    Output,
    Selection,
)
from kvstore.mvcc.selection_model import load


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


_RANKS: Final[dict[int, int]] = {
    SortTarget.VERSION: VERSION,
    SortTarget.CREATE: CREATE,
    SortTarget.MOD: MOD,
}
_RANK_OF: Final[Callable[[bytes], bytes]] = itemgetter(slice(RANK_BYTES))
_VALUE_OF: Final[Callable[[tuple[bytes, bytes]], bytes]] = itemgetter(0)
_Item = TypeVar("_Item")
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


def range_slices(
    txn: Reader, query: RangeQuery, current: int, output: Output | None = None
) -> RangeSlices:
    """Execute `query`, whose revision is readable, on a store at revision `current`."""
    output = output or Output()
    if query.keys.is_single and not (_is_past(query, current) or query.has_filters):
        return _single(txn, query, output)
    selection = selection_of(query, current)
    if query.count_only or query.sort_target == SortTarget.KEY:
        return _in_key_order(txn, query, selection, output)
    return _sorted(txn, query, selection, output)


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


def selection_of(query: RangeQuery, current: int) -> Selection:
    """Return the selection of a query, as if it were sorted by key."""
    selection = Selection(query.revision if _is_past(query, current) else NOW, query.changes_seen)
    if query.count_only:
        selection.wanted = 0
        return selection
    selection.reverse = query.sort_target == SortTarget.KEY and query.is_sorted
    selection.keys_only = query.keys_only
    if query.limit > 0:
        selection.wanted = min(query.limit, ALL_KEYS)
    if query.has_filters:
        by_mod = _between(MOD, query.min_mod_revision, query.max_mod_revision)
        by_create = _between(CREATE, query.min_create_revision, query.max_create_revision)
        selection.conditions = tuple(by_mod + by_create)
    return selection


def _in_key_order(
    txn: Reader, query: RangeQuery, selection: Selection, output: Output
) -> RangeSlices:
    """Execute a query that is sorted by key, in either direction, or that only counts."""
    selection.is_counting = output.has_tail
    yield from select(txn, query.keys, selection, output)
    return RangeTail(selection.counted, more=selection.has_more and not query.count_only)


def _is_past(query: RangeQuery, current: int) -> bool:
    return 0 < query.revision < current or query.changes_seen != ALL_CHANGES


def _between(field: int, low: int, high: int) -> list[Condition]:
    return [(field, low, high or NUMBER_MAX, True)] if low or high else []


def _single(txn: Reader, query: RangeQuery, output: Output) -> RangeSlices:
    """Read the latest version of one key, which is cheaper without a scan."""
    head = get_head(txn, query.keys.start)
    if head is None or head[0] == TOMBSTONE:
        return RangeTail(0, more=False)
    if query.count_only:
        yield []
    elif query.keys_only:
        yield output.framed([without_value(head[HEAD_BYTES:])])
    else:
        yield output.framed([key_value_of(txn, head) or b""])
    return RangeTail(1, more=False)


def _sorted(txn: Reader, query: RangeQuery, selection: Selection, output: Output) -> RangeSlices:
    """Sort the candidates, and read values only for those within the limit."""
    limit = selection.wanted
    # Without a sort order or a filter, etcd reads only limit + 1 keys, and then sorts them if a
    # target is set. Clients can observe this quirk.
    selection.wanted = ALL_KEYS if query.sort_order or query.has_filters else limit + 1
    selection.rank = _RANKS.get(query.sort_target, NO_FIELD)
    selection.keys_only = query.keys_only and selection.rank != NO_FIELD
    slices = select(txn, query.keys, selection, Output(0, output.handoff))
    descending = query.sort_order == SortOrder.DESCEND
    if selection.rank:
        candidates = yield from _sort(slices, _RANK_OF, limit, descending)
        for page in _pages(candidates):
            items = [candidate[RANK_BYTES:] for candidate in page]
            for key_values in load(txn, items, keys_only=query.keys_only):
                yield output.framed(key_values)
    else:
        with_values = _with_values(slices, keys_only=query.keys_only)
        pairs = yield from _sort(with_values, _VALUE_OF, limit, descending)
        for page in _pages(map(itemgetter(1), pairs)):
            yield output.framed(page)
    return RangeTail(selection.counted, more=limit < selection.passed)


def _with_values(
    slices: Iterator[list[bytes]], *, keys_only: bool
) -> Iterator[list[tuple[bytes, bytes]]]:
    """Pair each value with what the response has of its key."""
    for kvs in slices:
        yield [(value_of(kv), without_value(kv) if keys_only else kv) for kv in kvs]


def _sort(
    slices: Iterator[list[_Item]],
    sort_key: Callable[[_Item], bytes],
    limit: int,
    descending: bool,  # noqa: FBT001
) -> Generator[list[bytes], None, Iterator[_Item]]:
    """Sort in runs, and return their merge. The sort is stable: ties stay in key order.

    If the limit is shorter than a run, only one run is kept in memory; otherwise all items are.
    """
    runs: list[list[_Item]] = []
    run: list[_Item] = []
    for items in slices:
        run += items
        if limit == 1 and run:
            run = [max(run, key=sort_key) if descending else min(run, key=sort_key)]
        elif limit < _RUN and len(run) > 2 * limit:
            run.sort(key=sort_key, reverse=descending)
            del run[limit:]
        elif len(run) >= _RUN and limit >= _RUN:
            run.sort(key=sort_key, reverse=descending)
            runs.append(run)
            run = []
        yield []
    run.sort(key=sort_key, reverse=descending)
    return islice(merge(*runs, run, key=sort_key, reverse=descending), limit)


def _pages(ordered: Iterable[bytes]) -> Iterator[list[bytes]]:
    page: list[bytes] = []
    page_bytes = 0
    for item in ordered:
        page.append(item)
        page_bytes += len(item)
        if len(page) >= SLICE or page_bytes >= SLICE_BYTES:
            yield page
            page, page_bytes = [], 0
    if page:
        yield page
