"""Chooses the pages of a scan. No I/O."""

from dataclasses import replace

from kvstore.base.etcd_ids import is_restored_in_place
from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange, prefix_end
from kvstore.base.limits import MIB
from kvstore.client.errors import ClusterReplaced
from kvstore.client.keys import Keys, on_the_wire
from kvstore.client.operations import Get, integer
from kvstore.client.values import Header, RangeResult

PAGE_BYTES = 4 * MIB
"""The size that a page aims for, judging by the keys and values of the one before."""
_FIRST_LIMIT = 32
_GROWTH = 8
_COUNTED_PAGES_MAX = 8


class Pager:
    """The position of a scan.

    To fill in `count`, etcd visits every key of the requested range, whatever the limit. Asking for
    all the remaining keys each time would make a scan quadratic. So a long scan asks only for the
    keys that share a prefix with its last page, and shortens that prefix when they run out.
    """

    def __init__(self, keys: Keys, *, page_size: int, revision: int, keys_only: bool) -> None:
        if integer(page_size, "page_size") < 1:
            raise ValueError(f"page_size must be at least 1, not {page_size}")
        self.revision = integer(revision, "revision")
        self.header: Header | None = None
        """That of the first page, with the revision that is read."""
        self.is_done = False
        self._start, self._end = KeyRange.of(*on_the_wire(keys))
        self._page_size = page_size
        self._keys_only = keys_only
        self._limit = min(page_size, _FIRST_LIMIT)
        self._remaining: int | None = None
        self._stem = b""
        """The next page ends with the keys that have this prefix."""
        self._widening = 1

    def request(self) -> Get:
        """Return the read of the next page."""
        keys = KeyRange(self._start, self._page_end())
        return Get(keys, limit=self._limit, revision=self.revision, keys_only=self._keys_only)

    def received(self, page: RangeResult) -> None:
        """Advance past the response to `request`, or raise `ClusterReplaced`."""
        if self.revision <= 0:
            self.revision = page.header.revision
        self.header = self.header or replace(page.header, revision=self.revision)
        if is_restored_in_place(self.header.cluster_id, page.header.cluster_id):
            raise ClusterReplaced(page.header.cluster_id, self.revision)
        known = page.count if self._remaining is None else self._remaining
        self._remaining = known - len(page.kvs)
        end = self._page_end()
        if page.more:
            first, last = page.kvs[0].key, page.kvs[-1].key
            if page.count > _COUNTED_PAGES_MAX * self._page_size:
                self._stem = _common_prefix(first, last)
            self._start, self._widening = last + b"\x00", 1
        elif end is None or end == self._end or self._remaining == 0:
            self.is_done = True
        else:
            self._start, self._stem = end, self._stem.rstrip(b"\xff")[: -self._widening]
            self._widening *= 1 if page.kvs else 2
        if page.kvs:
            size = sum(len(kv.key) + len(kv.value) for kv in page.kvs)
            fitting = PAGE_BYTES * len(page.kvs) // max(size, 1)
            self._limit = max(min(fitting, self._limit * _GROWTH, self._page_size), 1)

    def shrink(self) -> bool:
        """Ask for fewer keys after a page was too large. Return False if that is impossible."""
        limit, self._limit = self._limit, max(self._limit // _GROWTH, 1)
        return limit > 1

    def _page_end(self) -> bytes | None:
        end = prefix_end(self._stem)
        if end == ALL_KEYS_FROM or (self._end is not None and self._end < end):
            return self._end
        return end


def _common_prefix(key: bytes, other: bytes) -> bytes:
    pairs = enumerate(zip(key, other, strict=False))
    return key[: next((at for at, (left, right) in pairs if left != right), len(other))]
