"""A copy of LMDB's freelist in memory, which tells the pages that a commit wrote.

The freelist is a tree that is copied on write like any other. So a page that two consecutive
commits share is unchanged, like all below it, and none of them is visited again.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from kvstore.backend import lmdb_page
from kvstore.backend.lmdb_file import Meta
from kvstore.backend.lmdb_page import HEADER_BYTES, NO_PAGE
from kvstore.base.errors import CorruptKeyspace

FIRST_PAGE: Final = 2
"""The first page after the meta pages."""
_NUMBER_BYTES: Final = 8

Read = Callable[[int, int], bytes]
"""Returns a number of pages, given the first one and that number."""


class _Part(NamedTuple):
    """A branch, a leaf, or one long entry."""

    pages: int
    children: list[tuple[int, int]]
    """The first page of each, and the size of a long entry or 0."""
    entries: list[bytes]
    """Arrays of page numbers."""


class Difference(NamedTuple):
    """What one commit did to the pages, each list in ascending order."""

    written: list[int]
    replaced_parts: list[int]
    """The replaced pages that held the freelist itself."""


class Freelist:
    """The free pages of one commit. Immutable, so that any thread may use it."""

    def __init__(self, meta: Meta, read: Read, earlier: "Freelist | None" = None) -> None:
        """Read the parts that `earlier`, which is of the preceding commit, does not have.

        Raises:
            CorruptKeyspace: the freelist is malformed.
        """
        self.pages: int = meta.last_page + 1
        """The number of all pages, free or not."""
        self._root: int = meta.free_root
        self._parts: dict[int, _Part] = {} if earlier is None else earlier._parts.copy()  # noqa: SLF001
        self._added: dict[int, _Part] = {}
        self._replaced: dict[int, _Part] = {}
        shared: set[int] = set()
        waiting = [] if meta.free_root == NO_PAGE else [(meta.free_root, 0)]
        while waiting:
            number, size = waiting.pop()
            if number in shared or number in self._added:
                raise CorruptKeyspace(f"the freelist reaches page {number} twice")
            if number in self._parts:
                shared.add(number)
            else:
                part = self._added[number] = _read_part(meta, read, number, size)
                waiting += part.children
        if earlier is not None and earlier._root != NO_PAGE:  # noqa: SLF001
            self._drop_replaced(earlier._root, shared)  # noqa: SLF001
        self._parts.update(self._added)

    def free(self) -> bytearray:
        """Return a byte for each page: 1 if it is free.

        Raises:
            CorruptKeyspace: one of them does not exist.
        """
        free = bytearray(self.pages)
        for entry in self.entries():
            for number in self._numbers([entry]):
                free[number] = 1
        return free

    def entries(self) -> list[bytes]:
        """Return the free pages as arrays of 8-byte numbers."""
        return [entry for part in self._parts.values() for entry in part.entries]

    def since(self, earlier: "Freelist") -> Difference:
        """Compare with the freelist of the preceding commit, from which this one was built.

        Raises:
            CorruptKeyspace: a free page does not exist.
        """
        old = self._replaced
        lost = {entry for part in old.values() for entry in part.entries}
        gained = {entry for part in self._added.values() for entry in part.entries}
        before, after = self._numbers(lost - gained), self._numbers(gained - lost)
        before.update(range(earlier.pages, self.pages))
        parts = [page for first in sorted(old) for page in range(first, first + old[first].pages)]
        return Difference(sorted(before - after), parts)

    def _drop_replaced(self, old_root: int, shared: set[int]) -> None:
        """Remove the parts of the preceding commit that are not at or below a `shared` one."""
        waiting = [old_root]
        while waiting:
            number = waiting.pop()
            if number in shared:
                shared.remove(number)
            else:
                part = self._replaced[number] = self._parts.pop(number)
                waiting += [child for child, _ in part.children]
        if shared:  # it lies below another
            raise CorruptKeyspace(f"the freelist reaches page {min(shared)} twice")

    def _numbers(self, entries: Iterable[bytes]) -> set[int]:
        numbers = set(memoryview(b"".join(entries)).cast("Q"))
        if numbers and not FIRST_PAGE <= min(numbers) <= max(numbers) < self.pages:
            raise CorruptKeyspace("the freelist names a page that does not exist")
        return numbers


def _read_part(meta: Meta, read: Read, number: int, size: int) -> _Part:
    pages = (HEADER_BYTES + size - 1) // meta.page_bytes + 1
    if not FIRST_PAGE <= number <= meta.last_page + 1 - pages:
        raise CorruptKeyspace(f"the freelist is on page {number}, which does not exist")
    try:
        return _parse(read(number, pages), pages, size)
    except IndexError as error:
        raise CorruptKeyspace(f"page {number} of the freelist is malformed") from error


def _parse(data: bytes, pages: int, size: int) -> _Part:
    if size:
        return _Part(pages, [], [_entry(data[HEADER_BYTES : HEADER_BYTES + size])])
    part = _Part(pages, [], [])
    for index in range(lmdb_page.node_count(data)):
        if lmdb_page.is_branch(data):
            part.children.append((lmdb_page.child_at(data, index), 0))
        elif lmdb_page.is_long(data, index):
            part.children.append(lmdb_page.long_value_at(data, index))
        else:
            part.entries.append(_entry(lmdb_page.value_at(data, index)))
    return part


def _entry(value: bytes) -> bytes:
    # LMDB may reserve an entry and leave it partly unused, so its own count decides.
    end = _NUMBER_BYTES * (1 + int.from_bytes(value[:_NUMBER_BYTES], "little"))
    if end > len(value):
        raise CorruptKeyspace("an entry of the freelist is shorter than its count")
    return value[_NUMBER_BYTES:end]
