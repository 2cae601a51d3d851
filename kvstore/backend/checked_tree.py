"""Reads one tree from verified pages, without LMDB, which would follow damaged ones.

Every page from the root to a record is verified, so a result is also complete, ordered and current.
LMDB's uncommitted pages may be copies of damaged ones. So a write transaction also keeps its
changes here, and reads merge them with the last commit.
"""

from bisect import bisect_left, insort
from collections.abc import Iterator, Sequence
from itertools import islice
from operator import countOf, itemgetter
from typing import Final

import lmdb

from kvstore.backend.backend import FIRST_SLICE, SLICE, WHOLE, Records
from kvstore.backend.checked_file import CheckedFile
from kvstore.backend.kernel_tree import KernelTree
from kvstore.backend.lmdb_page import (
    HEADER_BYTES,
    Root,
    child_at,
    is_long,
    key_at,
    long_value_at,
    node_count,
    search,
    values_in,
)
from kvstore.backend.pieces import PIECE_KEY_BYTES
from kvstore.backend.slices import lookup_slices, record_slices

EMPTY: Final = Root(0, 0, 0, 0)
_VALUES: Final = itemgetter(1)
_INSERTIONS_PER_SORT: Final = 32
"""Sorting is cheaper than inserting once one key in this many is new."""


class CheckedTree:
    """One tree at one commit, with any changes since. Every read may raise `KeyspaceDamaged`.

    A scan takes the LMDB transaction that pins the commit, and fails once that has ended.
    """

    __slots__ = ("_counted", "_file", "_replaced", "_sorted", "changes", "pieces", "root")

    def __init__(self, file: CheckedFile, root: Root) -> None:
        self._file = file
        self.root = root
        self.pieces = 0
        """How many of the committed nodes are further pieces of long values."""
        self.changes: dict[bytes, bytes | None] = {}
        """The uncommitted value of each changed key; None if it is deleted. Keys are only added."""
        self._sorted: list[bytes] = []
        """The keys that `changes` had at the last scan."""
        self._counted = self._replaced = 0
        """How many keys `changes` had at the last count, and how many of them the commit has."""

    def get(self, key: bytes) -> bytes | None:
        """Return the value at `key`, or None."""
        if key in self.changes:
            return self.changes[key]
        if not self.root.depth:
            return None
        return self._file.get(self.root, key, has_pieces=self.pieces > 0)

    def count(self) -> int:
        """Return the number of keys. This looks up each changed key once."""
        root, changes = self.root, self.changes
        if root.depth:
            for key in islice(reversed(changes), len(changes) - self._counted):
                leaf = self._file.leaf_of(root, key)
                index = search(leaf, key, 0)
                if index < node_count(leaf) and key_at(leaf, index) == key:
                    self._replaced += 1
            self._counted = len(changes)
        kept = root.entries - self.pieces - self._replaced
        return kept + len(changes) - countOf(changes.values(), None)

    def scan(
        self,
        pin: "lmdb.Transaction[bytes]",
        start: bytes,
        end: bytes | None,
        *,
        step: int,
        value_bytes: int = WHOLE,
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with key in [start, end); ascending if `step` is 1, else -1.

        A value may be cut after `value_bytes`.
        """
        changed, low, high = self._changed_in(start, end)
        at, stop = (low, high) if step > 0 else (high - 1, low - 1)
        for leaf, first, last in self._leaves(pin, start, end, step):
            for index in range(first, last)[::step]:
                key, is_changed = key_at(leaf, index), False
                while at != stop and (changed[at] <= key if step > 0 else changed[at] >= key):
                    is_changed = changed[at] == key
                    if (value := self.changes[changed[at]]) is not None:
                        yield changed[at], value
                    at += step
                if not is_changed and not self._is_piece(key):
                    pin.id()
                    yield key, self._start_of_value(leaf, index, value_bytes)
        while at != stop:
            if (value := self.changes[changed[at]]) is not None:
                yield changed[at], value
            at += step

    def for_kernel(self, pin: "lmdb.Transaction[bytes]") -> KernelTree | None:
        """Implement `Reader.kernel_tree`."""
        file = self._file
        if file.native is None:
            return None
        pin.id()
        state = (self.root.page, self.root.depth, self.changes, self._changed(), self.pieces > 0)
        return KernelTree(file.native, file.for_kernel, state, file.blame)

    def scan_slices(
        self,
        pin: "lmdb.Transaction[bytes]",
        start: bytes,
        end: bytes | None,
        step: int,
        value_bytes_max: int,
    ) -> Iterator[Records]:
        """Implement `Reader.scan_slices`; `step` is as for `scan`."""
        return self.slices_from(pin, start, end, step, value_bytes_max, FIRST_SLICE)

    def slices_from(  # noqa: PLR0913, PLR0917
        self,
        pin: "lmdb.Transaction[bytes]",
        start: bytes,
        end: bytes | None,
        step: int,
        value_bytes_max: int,
        size: int,
    ) -> Iterator[Records]:
        """Like `scan_slices`, with a first slice of up to `size` records."""
        while (tree := self.for_kernel(pin)) is not None:
            keys, values, rest = tree.run(
                tree.native.scan, tree.file, tree.state, start, end, step < 0, value_bytes_max, size
            )
            if keys:
                yield keys, values
            if rest is None:
                return
            start, end = (rest, end) if step > 0 else (start, rest)
            size = min(4 * size, SLICE)
        records = self.scan(pin, start, end, step=step, value_bytes=value_bytes_max)
        yield from record_slices(records, value_bytes_max)

    def get_slices(
        self, pin: "lmdb.Transaction[bytes]", keys: Sequence[bytes], value_bytes_max: int
    ) -> Iterator[list[bytes | None]]:
        """Implement `Reader.get_slices`."""
        done = 0
        while done < len(keys):
            if (tree := self.for_kernel(pin)) is None:
                yield from self._get_slices(pin, keys, value_bytes_max)
                return
            some = tuple(keys[done : done + SLICE])
            values = tree.run(tree.native.look_up, tree.file, tree.state, some, value_bytes_max)
            done += len(values)
            yield values

    def _get_slices(
        self, pin: "lmdb.Transaction[bytes]", keys: Sequence[bytes], value_bytes_max: int
    ) -> Iterator[list[bytes | None]]:
        leaf = first = last = b""

        def get(key: bytes) -> bytes | None:
            nonlocal leaf, first, last
            pin.id()
            if key in self.changes or not self.root.depth:
                return self.changes.get(key)
            if not leaf or not first <= key <= last:
                leaf = self._file.leaf_of(self.root, key)
                first, last = key_at(leaf, 0), key_at(leaf, node_count(leaf) - 1)
            index = search(leaf, key, 0)
            if key > last or key_at(leaf, index) != key or self._is_piece(key):
                return None
            return self._start_of_value(leaf, index, value_bytes_max)

        return lookup_slices(get, keys, value_bytes_max)

    def scan_values(
        self, pin: "lmdb.Transaction[bytes]", start: bytes, end: bytes | None
    ) -> Iterator[list[bytes]]:
        """Yield the values with key in [start, end), ascending, in lists of up to `SLICE`."""
        if self.root.overflow_pages or self._file.native is not None:
            return map(_VALUES, self.scan_slices(pin, start, end, 1, WHOLE))
        return self._short_values(pin, start, end)

    def _short_values(
        self, pin: "lmdb.Transaction[bytes]", start: bytes, end: bytes | None
    ) -> Iterator[list[bytes]]:
        """Take the values a leaf at a time, and then apply the changes that fall into that leaf."""
        changed, at, stop = self._changed_in(start, end)
        values: list[bytes] = []
        size = FIRST_SLICE
        for leaf, low, last in self._leaves(pin, start, end, 1):
            first = low
            while at < stop and changed[at] <= key_at(leaf, last - 1):
                key = changed[at]
                at += 1
                index = first if key <= key_at(leaf, first) else search(leaf, key, first)
                values += values_in(leaf, first, index)
                first = index + 1 if key_at(leaf, index) == key else index
                if (value := self.changes[key]) is not None:
                    values.append(value)
                    if len(values) >= size:
                        yield values[:size]
                        values, size = values[size:], min(4 * size, SLICE)
            values += values_in(leaf, first, last)
            while len(values) >= size:
                yield values[:size]
                values, size = values[size:], min(4 * size, SLICE)
        while values or at < stop:
            for key in changed[at : min(at + SLICE, stop)]:
                if (value := self.changes[key]) is not None:
                    values.append(value)
            at += SLICE
            if values:
                yield values[:SLICE]
                values = values[SLICE:]

    def _is_piece(self, key: bytes) -> bool:
        return self.pieces > 0 and len(key) == PIECE_KEY_BYTES

    def _start_of_value(self, leaf: bytes, index: int, size: int) -> bytes:
        """Return at least the first `size` bytes of a value, from one page if they fit."""
        file = self._file
        if not size:
            return b""
        if size <= len(leaf) - HEADER_BYTES and is_long(leaf, index):
            first, value_bytes = long_value_at(leaf, index)
            return file.page(first)[HEADER_BYTES : HEADER_BYTES + min(size, value_bytes)]
        if self.pieces and is_long(leaf, index):
            return file.whole_value(self.root, leaf, index)
        return file.value(leaf, index)

    def _changed_in(self, start: bytes, end: bytes | None) -> tuple[list[bytes], int, int]:
        """Return the changed keys in order, and the bounds of those in [start, end)."""
        keys = self._changed()
        low = bisect_left(keys, start)
        return keys, low, len(keys) if end is None else bisect_left(keys, end, low)

    def _changed(self) -> list[bytes]:
        keys = self._sorted
        if added := len(self.changes) - len(keys):
            latest = sorted(islice(reversed(self.changes), added))
            low = bisect_left(keys, latest[0])
            high = bisect_left(keys, latest[-1], low)
            if added * _INSERTIONS_PER_SORT < high - low:
                for key in latest:
                    insort(keys, key)
            else:
                keys[low:high] = sorted(keys[low:high] + latest)
        return keys

    def _leaves(
        self, pin: "lmdb.Transaction[bytes]", start: bytes, end: bytes | None, step: int
    ) -> Iterator[tuple[bytes, int, int]]:
        """Yield each leaf with committed keys in [start, end), and the bounds of their indexes."""
        file, depth = self._file, self.root.depth
        if not depth or (end is not None and end <= start):
            return
        # Each level has the pages that remain, and whether `start` and `end` fall into them.
        levels: list[Iterator[tuple[int, bool, bool]]] = [iter([(self.root.page, True, True)])]
        while levels:
            for number, has_start, has_end in levels[-1]:
                pin.id()
                if len(levels) < depth:
                    branch = file.branch(number)
                    low = branch.index_of(start) if has_start else 0
                    high = node_count(branch.page) - 1
                    if has_end and end is not None:
                        high = branch.index_of(end)
                    levels.append(_children(branch.page, low, high, step, has_start, has_end))
                    break
                leaf = file.page(number)
                first = search(leaf, start, 0) if has_start else 0
                last = search(leaf, end, first) if has_end and end is not None else node_count(leaf)
                if first < last:
                    yield leaf, first, last
            else:
                levels.pop()


def _children(  # noqa: PLR0913, PLR0917
    page: bytes,
    low: int,
    high: int,
    step: int,
    has_start: bool,  # noqa: FBT001
    has_end: bool,  # noqa: FBT001
) -> Iterator[tuple[int, bool, bool]]:
    index = low if step > 0 else high
    while low <= index <= high:
        yield child_at(page, index), has_start and index == low, has_end and index == high
        index += step
