"""The CRC32C of every page that a checkpoint uses, computed without LMDB.

A checkpoint's pages are pinned, so they do not change until the next one is durable. The checkpoint
file holds only the digest of the table, against which a start rebuilds it.

Nothing here reads through a memory map, where an unreadable sector would be a SIGBUS.
"""

import logging
import os
import sys
import threading
from array import array
from collections.abc import Iterator
from functools import partial
from typing import Final

from google_crc32c import extend

from kvstore.backend.freelist import FIRST_PAGE, Freelist
from kvstore.backend.lmdb_file import Meta
from kvstore.base.errors import CorruptKeyspace, KeyspaceUnreadable

logger = logging.getLogger(__name__)

_WINDOW_PAGES: Final = 64
_RETRY_PAUSES_S: Final = (0.01, 0.1)
"""Short, because a commit reads on the event loop."""


class PageSums:
    """The checksums of one state. Immutable, so that any thread may use it."""

    def __init__(self, page_bytes: int, table: "array[int]") -> None:
        self._page_bytes = page_bytes
        self.table = table
        """By page number; 0 for a free page, and for the meta pages, which a start rewrites."""

    @property
    def digest(self) -> int:
        """The CRC of the table."""
        assert sys.byteorder == "little", "as for the data file itself"
        crc: int = extend(0, self.table.tobytes())
        return crc

    def verify(self, descriptor: int, start: int, end: int) -> None:
        """Verify the pages in [start, end) that are in use. Blocks on the disk.

        Raises:
            CorruptKeyspace: one has changed, or cannot be read.
        """
        table = self.table
        used = [page for page in range(start, min(end, len(table))) if table[page]]
        for page, crc in _sums_of(descriptor, self._page_bytes, used):
            if crc != table[page]:
                raise CorruptKeyspace(wrong_checksum(page, self._page_bytes))


def read_sums(descriptor: int, meta: Meta) -> PageSums:
    """Read all pages that the state of `meta` uses. Blocks on the disk.

    Raises:
        CorruptKeyspace: the freelist is malformed, or a page cannot be read.
    """
    free = Freelist(meta, partial(read_pages, descriptor, meta.page_bytes)).free()
    table = array("I", [0]) * (meta.last_page + 1)
    for start in range(FIRST_PAGE, len(table), _WINDOW_PAGES):
        window = range(start, min(start + _WINDOW_PAGES, len(table)))
        used = [page for page in window if not free[page]]
        for page, crc in _sums_of(descriptor, meta.page_bytes, used):
            table[page] = crc
    return PageSums(meta.page_bytes, table)


def sums_in_use(page_bytes: int, sums: "array[int]", freelist: Freelist) -> PageSums:
    """Return `sums` without the free pages. Not compiled, so that it shares the GIL."""
    table = sums[: freelist.pages]
    for entry in freelist.entries():
        for page in memoryview(entry).cast("Q"):
            table[page] = 0
    return PageSums(page_bytes, table)


def read_pages(descriptor: int, page_bytes: int, first: int, count: int) -> bytes:
    """Read contiguous pages.

    Raises:
        CorruptKeyspace: the file is too short.
        KeyspaceUnreadable: the disk cannot read them, even after a pause.
    """
    data = _read_with_retries(descriptor, count * page_bytes, first * page_bytes)
    if len(data) < count * page_bytes:
        raise CorruptKeyspace(f"it ends before page {first + len(data) // page_bytes}")
    return data


def _read_with_retries(descriptor: int, size: int, offset: int) -> bytes:
    pauses_s = list(_RETRY_PAUSES_S)
    while True:
        try:
            return os.pread(descriptor, size, offset)
        except OSError as error:
            if not pauses_s:
                raise KeyspaceUnreadable(f"offset {offset} is unreadable: {error}") from error
            fields = {"offset": offset, "why": str(error)}
            logger.warning("a read of the keyspace failed, and is retried", extra=fields)
            threading.Event().wait(pauses_s.pop(0))  # `time.sleep` fails under libfaketime


def wrong_checksum(page: int, page_bytes: int) -> str:
    """Describe a damaged page."""
    return f"page {page}, at offset {page * page_bytes}, has a wrong checksum"


def _sums_of(descriptor: int, size: int, pages: list[int]) -> Iterator[tuple[int, int]]:
    """Yield each of the ascending `pages` with its CRC, from one read."""
    if pages:
        data = read_pages(descriptor, size, pages[0], pages[-1] + 1 - pages[0])
        for page in pages:
            offset = (page - pages[0]) * size
            yield page, extend(0, data[offset : offset + size])
