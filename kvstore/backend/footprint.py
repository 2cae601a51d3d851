"""Upper bounds on the pages that an LMDB write transaction needs.

LMDB keeps dirty pages in memory until the commit, and does not report their number. A transaction
copies each page at most once, so its footprint is bounded both by the number of its changes and by
the size of the trees that it changes. `estimate` bounds future work; `measure` bounds what an open
transaction has done so far, and is much tighter.
"""

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from kvstore.backend.schema import REVISIONS, Tree
from kvstore.base.limits import MIB

_NODE_BYTES: Final = 16
"""LMDB's overhead for each key and value."""
_INLINE_MARGIN_BYTES: Final = 64
"""A record this close to half a page may already go to overflow pages."""
_RECORD_BYTES: Final = 256
"""Revisions and headers that the keyspace stores for one change, on half-empty pages."""
_SMALL_WRITE_BYTES: Final = MIB
_ROOT_PAGES: Final = 16
"""The main database, which lists the trees, and one path in the freelist tree."""
_PAGE_NUMBER_BYTES: Final = 8


class Shape(NamedTuple):
    """The size of one tree."""

    depth: int
    branches: int
    leaves: int


Shapes = Mapping[Tree, Shape]


class Pages(NamedTuple):
    """A number of pages, split by whether they must be contiguous."""

    single: int
    contiguous: int
    """Overflow pages. Only the end of the file is certain to have contiguous pages."""


class Tally:
    """Counts the changes that a transaction has made to one tree."""

    __slots__ = ("_page_bytes", "deletes", "inline_bytes", "overflow_pages", "puts")

    def __init__(self, page_bytes: int) -> None:
        self._page_bytes = page_bytes
        self.puts = 0
        """Excludes appends, which all share the tree's rightmost path."""
        self.deletes = 0
        self.inline_bytes = 0
        self.overflow_pages = 0

    def add(self, key: bytes, value: bytes) -> None:
        """Count the space of a record that is put or appended."""
        page_bytes = self._page_bytes
        size = _NODE_BYTES + len(key) + len(value)
        if size + _INLINE_MARGIN_BYTES > page_bytes // 2:
            self.overflow_pages += (_NODE_BYTES + len(value) - 1) // page_bytes + 1
            size -= len(value)
        self.inline_bytes += size

    def add_all(self, items: Collection[tuple[bytes, bytes]]) -> None:
        """Count the space of several records."""
        for key, value in items:
            self.add(key, value)


def estimate_paths(shapes: Shapes, changes: int, deletes: int, removals: int) -> int:
    """Bound the pages that future work copies and splits; see `Backend.reserve`."""
    pages = 0
    for tree, shape in shapes.items():
        if tree is REVISIONS:
            pages += _copied(shape, 1 + 2 * removals)
        else:
            # A put copies its leaf and may split it. Detaching a key from a lease or removing a
            # head may also copy the neighbor that the leaf is merged with.
            detached = changes + deletes if tree is Tree.LEASE_KEYS else 0
            pages += _copied(shape, changes + deletes + 2 * (removals + detached))
            pages += min(changes, shape.leaves + shape.branches + 1)
    return pages


def estimate(paths: int, page_bytes: int, size: int, changes: int, deletes: int) -> Pages:
    """Add the pages for new records to the result of `estimate_paths`."""
    # With half-empty pages, a long key takes up to six times its size, and a value twice. Only
    # small writes rely on this bound, because large ones are measured before the commit.
    inline_bytes = 4 * min(size, _SMALL_WRITE_BYTES) + _RECORD_BYTES * (2 * changes + deletes // 4)
    return Pages(paths + inline_bytes // page_bytes + 1, 2 * size // page_bytes + 1)


def measure(before: Shapes, now: Shapes, tallies: Mapping[Tree, Tally], page_bytes: int) -> Pages:
    """Bound the pages of an open transaction, given the trees before it and now."""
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
    """Bound the overhead of a commit, which may rewrite the whole freelist twice."""
    return _ROOT_PAGES + 2 * _PAGE_NUMBER_BYTES * (file_bytes // page_bytes) // page_bytes


def _copied(shape: Shape, paths: int) -> int:
    """Return the most pages that lie on `paths` paths from the root to a leaf."""
    return min(paths, shape.leaves) + min(paths * max(shape.depth - 1, 0), shape.branches)
