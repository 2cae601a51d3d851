"""Reads the keyspace as it was at one commit."""

from collections.abc import Callable, Generator, Iterator
from typing import Final

from kvstore.backend.backend import ReadTxn
from kvstore.base.errors import Compacted, FutureRevision
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.changes import changes
from kvstore.mvcc.counts import Counts
from kvstore.mvcc.event import Changes, Previous
from kvstore.mvcc.fast.batch import WriteBatch
from kvstore.mvcc.fast.plan import Plan, PlanResult, execute
from kvstore.mvcc.fast.range_counts import RangeCounts, counted_slices
from kvstore.mvcc.fast.read_cache import ReadCache
from kvstore.mvcc.handoff import Handoff
from kvstore.mvcc.hash import HashSlices, hash_all, hash_slices
from kvstore.mvcc.history import point_read
from kvstore.mvcc.long_values import live_key_values
from kvstore.mvcc.range import (
    RangeQuery,
    RangeResult,
    RangeSlices,
    RangeTail,
    joined_range,
    range_slices,
)
from kvstore.mvcc.scan import select
from kvstore.mvcc.selection import Output, Selection
from kvstore.mvcc.usage import Largest, Rows, usage_slices

_SHORT_SLICES: Final = 16
"""The most slices read in one step: a few thousand keys, in about a millisecond."""


class ReadView:
    """A snapshot of the keyspace, unaffected by later writes and compactions. Close it soon."""

    __slots__ = ("_cache", "_counts", "_txn", "compact_revision", "revision")

    def __init__(
        self,
        txn: ReadTxn,
        *,
        revision: int,
        compact_revision: int,
        counts: RangeCounts | None,
        cache: ReadCache | None,
    ) -> None:
        self._txn = txn
        self._counts = counts
        self._cache = cache
        self.revision = revision
        self.compact_revision = compact_revision

    def get(self, key: bytes) -> Previous | None:
        """Return the live `key`, or None."""
        return point_read(self._txn, key)

    def key_value(self, key: bytes) -> bytes | None:
        """Return the encoded KeyValue of the live `key`, or None."""
        return self.key_values([key])[0]

    def key_values(self, keys: list[bytes]) -> list[bytes | None]:
        """Return `key_value` of each of `keys`."""
        if self._cache is None or self._cache.revision != self.revision:
            return live_key_values(self._txn, keys)
        return self._cache.key_values(self._txn, keys)

    def read_plan(self, plan: Plan) -> PlanResult:
        """Execute a read-only plan."""
        assert not plan.is_write
        return execute(plan, WriteBatch(self._txn, self.revision, Counts()), bool)

    def range(self, query: RangeQuery) -> RangeResult:
        """Execute a range without yielding.

        Raises:
            Compacted, FutureRevision: its revision cannot be read.
        """
        return joined_range(self.range_slices(query), self.revision)

    def short_range(self, query: RangeQuery, bytes_max: int) -> RangeResult | None:
        """Execute a range without yielding; return None if it is slow or exceeds `bytes_max`.

        Raises:
            Compacted, FutureRevision: its revision cannot be read.
        """
        kvs: list[bytes] = []
        found_bytes = 0
        slices = self.range_slices(query)
        for _ in range(_SHORT_SLICES):
            try:
                batch = next(slices)
            except StopIteration as stop:
                tail: RangeTail = stop.value
                return RangeResult(kvs, tail.count, tail.more, self.revision)
            found_bytes += sum(map(len, batch))
            if found_bytes > bytes_max:
                break
            kvs += batch
        slices.close()
        return None

    def range_slices(self, query: RangeQuery, output: Output | None = None) -> RangeSlices:
        """Execute a range in steps of well under 10 ms. Keep the view open in between.

        Raises:
            Compacted, FutureRevision: its revision cannot be read.
        """
        self._check(query.revision)
        if self._counts is None:
            return range_slices(self._txn, query, self.revision, output)
        return counted_slices(
            self._txn, query, self.revision, output, self._counts, self.compact_revision
        )

    def checked_range_slices(self, query: RangeQuery, output: Output | None = None) -> RangeSlices:
        """Execute a range whose revision was checked when its request was applied.

        A later request in the same transaction may have compacted that revision. Its records still
        exist if this view was opened before the next slice of removal.
        """
        return range_slices(self._txn, query, self.revision, output)

    def tally(self, keys: KeyRange, selection: Selection) -> Iterator[list[bytes]]:
        """Scan `keys` in slices, for the tallies of `selection`."""
        return select(self._txn, keys, selection, Output())

    def changes(  # noqa: PLR0913
        self,
        keys: KeyRange,
        since: int,
        until: int,
        revisions_max: int,
        *,
        with_previous: bool = True,
        is_wanted: Callable[[bytes], bool] | None = None,
    ) -> tuple[list[Changes], int]:
        """Return the changes to `keys` in [since, until], and the revision to resume from.

        At most `revisions_max` whole revisions are scanned. The list is empty if none of them
        changed a key in `keys`, but the second value still advances, up to `until + 1`. `until` is
        capped at the view's revision. `is_wanted` narrows `keys` down further. Previous versions
        are read only `with_previous`.

        Raises:
            Compacted: the history from `since` on is no longer complete.
        """
        if since < self.compact_revision:
            raise Compacted(self.compact_revision)
        return changes(
            self._txn,
            keys,
            range(max(since, 0), min(until, self.revision) + 1),
            revisions_max=revisions_max,
            previous_above=self.compact_revision if with_previous else until,
            is_wanted=is_wanted,
        )

    def hash_kv(self, revision: int = 0, handoff: Handoff | None = None) -> HashSlices:
        """Hash the keyspace at `revision` (0 for the view's revision), in slices.

        Raises:
            Compacted, FutureRevision: the revision cannot be read.
        """
        self._check(revision)
        return hash_slices(
            self._txn,
            revision=revision or self.revision,
            compact_revision=self.compact_revision,
            handoff=handoff,
        )

    def hash_all(self) -> Generator[None, None, int]:
        """Hash all stored data, in slices."""
        return hash_all(self._txn)

    def usage(self, largest: Largest) -> Generator[None, None, Rows]:
        """Find the prefixes and keys that take the most space, in slices."""
        return usage_slices(self._txn, largest)

    def close(self) -> None:
        """Release the view's pages; idempotent."""
        self._txn.close()

    def _check(self, revision: int) -> None:
        if revision > self.revision:
            raise FutureRevision
        if 0 < revision < self.compact_revision:
            raise Compacted(self.compact_revision)
