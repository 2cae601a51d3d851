"""Writes a compacted copy of a commit from verified pages, so that it vouches for no damage.

Like LMDB's own copy, which verifies nothing, it keeps the shape of each tree, renumbers the pages,
and has no freelist. A page is written after all that it refers to.
"""

from array import array
from collections.abc import Callable
from struct import Struct
from typing import Final

from kvstore.backend.checked_file import CheckedFile, Commit
from kvstore.backend.freelist import FIRST_PAGE
from kvstore.backend.lmdb_page import (
    child_at,
    is_long,
    key_at,
    long_value_pages,
    node_count,
    node_offset,
    value_offset,
)
from kvstore.backend.page_sums import sums_of_pages

_BATCH_BYTES: Final = 1 << 20
_NUMBER: Final = Struct("<Q")
_CHILD_BYTES: Final = 6
_OVERFLOW_HEADER: Final = Struct("<Q2xHI")
"""The page's number, its flags, and the number of the value's pages."""
_OVERFLOW_FLAG: Final = 0x04
_ROOT_END: Final = Struct("<QQQ")
"""The last fields of a tree's record: its overflow pages, its entries and its root."""
_ROOT_END_OFFSET: Final = 24


class PageCopier:
    """Copies one pinned commit. Blocks on the disk, and may raise `KeyspaceDamaged`."""

    def __init__(
        self, source: CheckedFile, commit: Commit, write: Callable[[bytearray], None]
    ) -> None:
        """`write` gets the pages that follow the meta pages, in order."""
        self._source = source
        self._commit = commit
        self._write = write
        self._size = commit.meta.page_bytes
        self._batch_pages = _BATCH_BYTES // self._size
        self.sums = array("I", [0] * FIRST_PAGE)
        """The checksum of each page so far."""
        self._queued: list[int] = []
        """The source's pages of long values that are written next."""
        self._lengths: list[int] = []
        """For each of those, the number of its value's pages if it is the first, or else 0."""
        self._overflow_pages = 0

    def run(self) -> None:
        """Write all trees, and last the page that lists them."""
        main = self._source.page(self._commit.meta.main_root)
        copy = bytearray(main)
        for index in range(node_count(main)):
            root = self._commit.roots[key_at(main, index)]
            if root.depth:
                # Counted anew: a value that LMDB has shortened in place keeps pages that it spares.
                self._overflow_pages = 0
                (page,) = self._copy([root.page], root.depth, root.overflow_pages > 0)
                offset = value_offset(main, index) + _ROOT_END_OFFSET
                _ROOT_END.pack_into(copy, offset, self._overflow_pages, root.entries, page)
        self._append_numbered(copy)

    def _copy(self, numbers: list[int], height: int, has_long_values: bool) -> list[int]:  # noqa: FBT001
        """Copy subtrees of one height; return their new numbers."""
        size, copied = self._size, []
        for start in range(0, len(numbers), self._batch_pages):
            pages = self._source.pages(numbers[start : start + self._batch_pages])
            copy = bytearray(pages)
            for at in range(0, len(pages) if height > 1 or has_long_values else 0, size):
                page = pages[at : at + size]
                if height == 1:
                    self._queue_long_values(page, copy, at)
                    continue
                children = [child_at(page, index) for index in range(node_count(page))]
                for index, child in enumerate(self._copy(children, height - 1, has_long_values)):
                    node = at + node_offset(page, index)
                    copy[node : node + _CHILD_BYTES] = child.to_bytes(_CHILD_BYTES, "little")
            self._append_queued()
            copied += self._append_numbered(copy)
        return copied

    def _queue_long_values(self, leaf: bytes, copy: bytearray, at: int) -> None:
        for index in range(node_count(leaf)):
            if is_long(leaf, index):
                first, count = long_value_pages(leaf, index)
                number = len(self.sums) + len(self._queued)
                _NUMBER.pack_into(copy, at + value_offset(leaf, index), number)
                self._overflow_pages += count
                for page in range(count):
                    self._queued.append(first + page)
                    self._lengths.append(0 if page else count)
                    if len(self._queued) == self._batch_pages:
                        self._append_queued()

    def _append_queued(self) -> None:
        if not self._queued:
            return
        copy, first = bytearray(self._source.pages(self._queued)), len(self.sums)
        for at, length in enumerate(self._lengths):
            if length:
                _OVERFLOW_HEADER.pack_into(
                    copy, at * self._size, first + at, _OVERFLOW_FLAG, length
                )
        self._queued, self._lengths = [], []
        self._append(copy)

    def _append_numbered(self, pages: bytearray) -> list[int]:
        first = len(self.sums)
        for at in range(len(pages) // self._size):
            _NUMBER.pack_into(pages, at * self._size, first + at)
        self._append(pages)
        return list(range(first, len(self.sums)))

    def _append(self, pages: bytearray) -> None:
        self.sums += sums_of_pages(pages, self._size)
        self._write(pages)
