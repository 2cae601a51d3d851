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
from kvstore.mvcc.range import RangeQuery, RangeSlices, RangeTail, range_slices
from kvstore.mvcc.revision import Revision, encode_revision

COUNTS_MAX: Final = 1024
"""The number of cached counts; the oldest is evicted first."""
_KEY_BYTES_MAX: Final = 4 * KIB
"""Ranges with longer bounds are not cached, which limits the cache to a few MiB."""
_KEYS_PER_CHANGE: Final = 8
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
        seen = seen_bytes = change = 0
        start, end = keys
        for place, record in txn.scan(
            REVISIONS, encode_revision(first + 1, 0), encode_revision(last + 1, 0)
        ):
            seen += 1
            seen_bytes += len(record)
            if seen * _KEYS_PER_CHANGE > count + SLICE or seen_bytes > _CHANGES_BYTES_MAX:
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


def counted_slices(
    txn: Reader, query: RangeQuery, current: int, counts: RangeCounts, compacted: int
) -> RangeSlices:
    """Execute `query` like `range_slices`, but use a cached count if there is one."""
    slices = range_slices(txn, query, current)
    if query.keys.is_single or query.is_sorted or query.has_filters:
        return (yield from slices)
    if query.limit <= 0 and not query.count_only:
        return (yield from slices)
    revision = query.revision if 0 < query.revision < current else current
    count = yield from counts.find(txn, query.keys, revision, compacted)
    wanted = 0 if query.count_only else query.limit
    read, last = 0, b""
    while count is None or read < min(wanted, count):
        try:
            found = next(slices)
        except StopIteration as stop:
            tail: RangeTail = stop.value
            count = tail.count
            break
        if found:
            read, last = read + len(found), found[-1]
        yield found
    slices.close()
    counts.remember(query.keys, revision, count)
    is_more = 0 < wanted < count
    if is_more:
        remaining = KeyRange(key_of(last) + b"\x00", query.keys.end)
        counts.remember(remaining, revision, count - read)
    return RangeTail(count, is_more)
