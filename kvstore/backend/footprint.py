"""Upper bounds on the pages that an LMDB write transaction takes.

LMDB keeps changed pages in memory until the commit, and does not report how many there are. A
transaction copies each page at most once, so its footprint is bounded both by the number of its
changes and by the size of the trees that it changes. `estimate` bounds work that has not begun;
`measure` bounds what an open transaction has done so far, and is much tighter.
"""

from collections.abc import Collection, Mapping
from itertools import chain
from typing import Final, NamedTuple

from kvstore.backend.schema import REVISIONS, Tree
from kvstore.base.limits import MIB

_NODE_BYTES: Final = 16
"""What LMDB stores beside a key and its value."""
_INLINE_MARGIN_BYTES: Final = 64
"""A record this close to half a page may already go to overflow pages."""
_RECORD_BYTES: Final = 256
"""Revisions and headers that the keyspace stores for one change, on half-empty pages."""
_SMALL_WRITE_BYTES: Final = MIB
_ROOT_PAGES: Final = 16
"""The tree of trees, and a path in the tree of free pages."""
_PAGE_NUMBER_BYTES: Final = 8


class Shape(NamedTuple):
    """The size of one tree."""

    depth: int
    branches: int
    leaves: int


Shapes = Mapping[Tree, Shape]


class Pages(NamedTuple):
    """A number of pages, by whether any free page can serve them."""

    single: int
    contiguous: int
    """For overflow values: they need adjacent pages, which only the file's end is sure to have."""


class Tally:
    """What a transaction has done to one tree."""

    __slots__ = ("_page_bytes", "deletes", "inline_bytes", "overflow_pages", "puts")

    def __init__(self, page_bytes: int) -> None:
        self._page_bytes = page_bytes
        self.puts = 0
        """Without appends, which all share the tree's last path."""
        self.deletes = 0
        self.inline_bytes = 0
        self.overflow_pages = 0

    def add(self, key: bytes, value: bytes) -> None:
        """Count the space of a record that is put or appended."""
        page_bytes = self._page_bytes
        size = _NODE_BYTES + len(key) + len(value)
        if size + _INLINE_MARGIN_BYTES > page_bytes // 2:
            self.overflow_pages += (_NODE_BYTES + len(value)) // page_bytes + 1
            size -= len(value)
        self.inline_bytes += size

    def add_all(self, items: Collection[tuple[bytes, bytes]]) -> None:
        """Count the space of several records."""
        sizes = list(map(len, chain.from_iterable(items)))
        if sizes and max(sizes) <= self._page_bytes // 4:  # no key is long enough to matter then
            self.inline_bytes += sum(sizes) + _NODE_BYTES * len(items)
            return
        for key, value in items:
            self.add(key, value)


def estimate_paths(shapes: Shapes, changes: int, deletes: int, removals: int) -> int:
    """Bound the pages that work copies and splits; the arguments are `Backend.reserve`'s."""
    pages = 0
    for tree, shape in shapes.items():
        if tree is REVISIONS:
            pages += _copied(shape, 1 + 2 * removals)
        else:
            # A put copies its leaf and may split it. Detaching a key from a lease, and removing a
            # head, may also copy the neighbour that the leaf is merged with.
            detached = changes + deletes if tree is Tree.LEASE_KEYS else 0
            pages += _copied(shape, changes + deletes + 2 * (removals + detached))
            pages += min(changes, shape.leaves + shape.branches + 1)
    return pages


def estimate(paths: int, page_bytes: int, size: int, changes: int, deletes: int) -> Pages:
    """Add the records that work stores to the pages of `estimate_paths`."""
    # A long key is stored up to six times its size, counting half-empty pages; a value twice. Only
    # small writes rely on the bound, since large ones are measured before they are committed.
    inline_bytes = 4 * min(size, _SMALL_WRITE_BYTES) + _RECORD_BYTES * (2 * changes + deletes // 4)
    return Pages(paths + inline_bytes // page_bytes + 1, 2 * size // page_bytes + 1)


def measure(before: Shapes, now: Shapes, tallies: Mapping[Tree, Tally], page_bytes: int) -> Pages:
    """Bound an open transaction, from the trees before it and in it."""
    single = contiguous = 0
    for tree, tally in tallies.items():
        old, new = before[tree], now[tree]
        single += _copied(old, 1 + tally.puts + 2 * tally.deletes)
        if tally.deletes:
            # Deletes hide how large the tree has been in between.
            single += min(tally.puts, old.leaves + old.branches + 1)
            single += 4 * tally.inline_bytes // page_bytes + new.depth
        else:
            single += max(new.branches + new.leaves - old.branches - old.leaves, 0)
        contiguous += tally.overflow_pages
    return Pages(single, contiguous)


def commit_pages(file_bytes: int, page_bytes: int) -> int:
    """Bound what a commit adds by itself: it may rewrite the list of all free pages, twice."""
    return _ROOT_PAGES + 2 * _PAGE_NUMBER_BYTES * (file_bytes // page_bytes) // page_bytes


def _copied(shape: Shape, paths: int) -> int:
    """Return the most pages that lie on so many paths from the root to a leaf."""
    return min(paths, shape.leaves) + min(paths * max(shape.depth - 1, 0), shape.branches)
