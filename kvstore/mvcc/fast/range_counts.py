"""Caches the number of keys in a range, for clients that paginate through it.

Each page of an etcd range response includes the count of the whole range, and recounting it for
every page would dominate the cost. For a revision other than the cached one, the count is adjusted
by the changes in between, as long as that is cheaper than recounting.
"""

from collections.abc import Generator
from typing import Final

from kvstore.backend.backend import SLICE, Reader
from kvstore.backend.schema import REVISIONS
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import KIB, MIB
from kvstore.mvcc.key_value import create_revision_of, decode_key_value, key_of
from kvstore.mvcc.layout import HISTORY_BYTES, LIVE
from kvstore.mvcc.range import (
    RangeQuery,
    RangeSlices,
    RangeTail,
    SortTarget,
    range_slices,
    selection_of,
)
from kvstore.mvcc.revision import Revision, encode_revision
from kvstore.mvcc.scan import select
from kvstore.mvcc.selection import Output

COUNTS_MAX: Final = 1024
"""The number of cached counts; the oldest is evicted first."""
_KEY_BYTES_MAX: Final = 4 * KIB
"""Ranges with longer bounds are not cached, which limits the cache to a few MiB."""
_KEYS_PER_CHANGE: Final = 8
_KEYS_PER_CHANGE_IN_KERNEL: Final = 64
"""Processing one change takes about as long as counting this many keys."""
_CHANGES_BYTES_MAX: Final = 4 * MIB


class RangeCounts:
    """Cached numbers of live keys, by range and revision. An entry never becomes stale."""

    def __init__(self) -> None:
        self._counts: dict[tuple[KeyRange, int], int] = {}
        self._latest: dict[KeyRange, int] = {}
        """The most recently cached revision of each range."""

    def __len__(self) -> int:
        """Return the number of cached counts."""
        return len(self._counts)

    def remember(self, keys: KeyRange, revision: int, count: int) -> None:
        """Cache that `keys` had `count` live keys at `revision`."""
        if len(keys.start) + len(keys.end or b"") > _KEY_BYTES_MAX:
            return
        self._counts[keys, revision] = count
        self._latest[keys] = revision
        if len(self._counts) > COUNTS_MAX:
            oldest = next(iter(self._counts))
            del self._counts[oldest]
            if self._latest.get(oldest[0]) == oldest[1]:
                del self._latest[oldest[0]]

    def find(
        self, txn: Reader, keys: KeyRange, revision: int, compacted: int
    ) -> Generator[list[bytes], None, int | None]:
        """Return the number of live keys in `keys` at `revision`; None if they must be counted.

        Yields empty lists between slices of work. History is complete above `compacted`.
        """
        exact = self._counts.get((keys, revision))
        cached = self._latest.get(keys)
        if exact is not None or cached is None:
            return exact
        first, last = min(cached, revision), max(cached, revision)
        if first < compacted:
            return None
        count = self._counts[keys, cached]
        is_slow = txn.kernel_tree(REVISIONS) is None
        seen_max = (count + SLICE) // (_KEYS_PER_CHANGE if is_slow else _KEYS_PER_CHANGE_IN_KERNEL)
        if last - first > seen_max:
            return None
        seen = seen_bytes = change = 0
        start, end = keys
        for place, record in txn.scan(
            REVISIONS, encode_revision(first + 1, 0), encode_revision(last + 1, 0)
        ):
            seen += 1
            seen_bytes += len(record)
            if seen > seen_max or seen_bytes > _CHANGES_BYTES_MAX:
                return None
            if seen % SLICE == 0:
                yield []
            key_value = record[HISTORY_BYTES:]
            key = key_of(key_value)
            if key < start or (end is not None and key >= end):
                continue
            if record[0] != LIVE:
                change -= 1
            elif (
                create_revision_of(key_value) == Revision.decode(place).main
                and decode_key_value(key_value).version == 1
            ):
                change += 1
        return count + change if cached < revision else count - change


def counted_slices(  # noqa: PLR0913, PLR0917
    txn: Reader,
    query: RangeQuery,
    current: int,
    output: Output | None,
    counts: RangeCounts,
    compacted: int,
) -> RangeSlices:
    """Execute `query` like `range_slices`, but use a cached count if there is one."""
    is_page = query.limit > 0 and query.sort_target == SortTarget.KEY and not query.has_filters
    if query.keys.is_single or not (is_page or query.count_only):
        return range_slices(txn, query, current, output)
    return _page(txn, query, current, output or Output(), counts, compacted)


def _page(  # noqa: PLR0913, PLR0917
    txn: Reader,
    query: RangeQuery,
    current: int,
    output: Output,
    counts: RangeCounts,
    compacted: int,
) -> RangeSlices:
    keys, selection = query.keys, selection_of(query, current)
    revision = min(selection.at, current)
    count = yield from counts.find(txn, keys, revision, compacted)
    selection.is_counting = count is None
    if count is None or not query.count_only:
        yield from select(txn, keys, selection, output)
    if count is None:
        count = selection.counted
    counts.remember(keys, revision, count)
    is_more = 0 < selection.wanted < count
    if is_more:
        last = selection.last_key
        rest = (keys.start, last) if selection.reverse else (last + b"\x00", keys.end)
        counts.remember(KeyRange(*rest), revision, count - selection.wanted)
    return RangeTail(count, is_more)
