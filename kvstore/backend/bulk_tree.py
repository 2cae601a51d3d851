"""Reads a tree with readahead, for bulk work on the scan worker.

The file's order says little about a tree's, so the system's own readahead would not help. Branches
name the next leaves, and leaves the pages of long values: the disk is asked for a window of those
at once. The records are then read as usual, so readahead cannot change a result.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import lmdb

from kvstore.backend.backend import SLICE, Records
from kvstore.backend.checked_tree import CheckedTree
from kvstore.backend.lmdb_page import (
    child_at,
    is_long,
    key_at,
    long_value_pages,
    node_count,
    search,
)
from kvstore.backend.pieces import piece_key

_LEAVES_MIN: Final = 2
"""Windows grow, because many scans end early."""
_LEAVES_MAX: Final = 64
_PAGES_MAX: Final = 512
"""Of long values. A sync of the WAL may have to wait for one window."""
_PAGE_HEADERS: Final = -1
"""As `value_bytes_max`: the first page of a value and of each piece, as LMDB reads to free it."""


class BulkTree(CheckedTree):
    """A tree of a pinned commit, whose ascending slices and lookups read ahead."""

    __slots__ = ()

    def scan_slices(
        self,
        pin: "lmdb.Transaction[bytes]",
        start: bytes,
        end: bytes | None,
        step: int,
        value_bytes_max: int,
    ) -> Iterator[Records]:
        """Implement `Reader.scan_slices`."""
        if step > 0 and self.root.depth:
            for stop in self._windows(pin, start, end, value_bytes_max):
                yield from self.slices_from(pin, start, stop, step, value_bytes_max, SLICE)
                start = stop
        yield from self.slices_from(pin, start, end, step, value_bytes_max, SLICE)

    def get_slices(
        self, pin: "lmdb.Transaction[bytes]", keys: Sequence[bytes], value_bytes_max: int
    ) -> Iterator[list[bytes | None]]:
        """Implement `Reader.get_slices`."""
        done = 0
        while done < len(keys):
            pin.id()
            some = keys[done : done + SLICE]
            if self.root.depth:
                pages, counts = self._pages_of(some, value_bytes_max)
                self._file.read_ahead(pages)
                some = some[: len(counts)]
            yield from CheckedTree.get_slices(self, pin, some, value_bytes_max)
            done += len(some)

    def load_for_delete(self, keys: Sequence[bytes]) -> list[int]:
        """Implement `ReadTxn.load_for_delete`."""
        if not self.root.depth:
            return [0] * len(keys)
        pages, counts = self._pages_of(keys[:SLICE], _PAGE_HEADERS)
        self._file.pages(pages)
        return counts

    def _windows(
        self, pin: "lmdb.Transaction[bytes]", start: bytes, end: bytes | None, value_bytes_max: int
    ) -> Iterator[bytes]:
        """Read one window ahead at a time, and yield the key after each but the last."""
        file, leaves_max = self._file, _LEAVES_MIN
        while True:
            pin.id()
            leaves, stop = self._leaves_from(start, end, leaves_max)
            wanted = [] if self.root.overflow_pages else leaves
            for leaf in file.each_page(leaves) if self.root.overflow_pages else []:
                last = node_count(leaf) if end is None else search(leaf, end, 0)
                for index in range(search(leaf, start, 0), last):
                    if not is_long(leaf, index):
                        continue
                    if len(wanted) >= _PAGES_MAX and self._begins_record(leaf, index):
                        file.read_ahead(wanted)
                        wanted = []
                        yield key_at(leaf, index)
                        pin.id()
                    self._add_pages(wanted, leaf, index, value_bytes_max)
            file.read_ahead(wanted)
            if stop is None:
                return
            yield stop
            start, leaves_max = stop, min(4 * leaves_max, _LEAVES_MAX)

    def _pages_of(self, keys: Sequence[bytes], value_bytes_max: int) -> tuple[list[int], list[int]]:
        """Return the pages of one window, and for each key in it the number of overflow pages."""
        numbers: list[int] = []
        found: list[int] = []
        low, high = b"", None
        for key in keys:
            if not numbers or key < low or (high is not None and key >= high):
                low = key
                found, high = self._leaves_from(key, None, 1)
            numbers.append(found[0])
        distinct = sorted(set(numbers))
        if not self.root.overflow_pages:
            return distinct, [0] * len(keys)
        leaves = dict(zip(distinct, self._file.each_page(distinct), strict=True))
        wanted: list[int] = []
        counts: list[int] = []
        while len(counts) < len(keys) and len(wanted) < _PAGES_MAX:
            at = len(counts)
            counts.append(self._add_record(wanted, keys[at], leaves[numbers[at]], value_bytes_max))
        return wanted, counts

    def _add_record(self, wanted: list[int], key: bytes, leaf: bytes, value_bytes_max: int) -> int:
        """Add the pages of the record at `key` in `leaf`; return how many it has."""
        node, index = key, search(leaf, key, 0)
        pages = 0
        while index < node_count(leaf) and is_long(leaf, index) and key_at(leaf, index) == node:
            pages += self._add_pages(wanted, leaf, index, value_bytes_max)
            node, index = piece_key(key, pages), index + 1
            if self.pieces and index == node_count(leaf):
                leaf = self._file.pages(self._leaves_from(node, None, 1)[0])
                index = search(leaf, node, 0)
        return pages

    def _leaves_from(
        self, start: bytes, end: bytes | None, count_max: int
    ) -> tuple[list[int], bytes | None]:
        """Return the first leaves of a range, and the key after them; None if they cover it."""
        pages = [self.root.page]
        stop: bytes | None = None
        for height in range(self.root.depth - 1, 0, -1):
            branch = self._file.branch(pages[0])
            first = branch.index_of(start)
            last = node_count(branch.page) - 1 if end is None else branch.index_of(max(start, end))
            after = min(first + (count_max if height == 1 else 1), last + 1)
            if after <= last:
                stop = key_at(branch.page, after)
            pages = [child_at(branch.page, index) for index in range(first, after)]
        return pages, stop

    def _begins_record(self, leaf: bytes, index: int) -> bool:
        return not self._is_piece(key_at(leaf, index))

    def _add_pages(self, wanted: list[int], leaf: bytes, index: int, value_bytes_max: int) -> int:
        first, count = long_value_pages(leaf, index)
        if value_bytes_max >= len(leaf):
            wanted.extend(range(first, first + count))
        elif value_bytes_max == _PAGE_HEADERS or self._begins_record(leaf, index):
            wanted.append(first)
        return count
