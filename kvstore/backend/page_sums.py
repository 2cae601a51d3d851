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

from kvstore import kernel
from kvstore.backend.freelist import FIRST_PAGE, Freelist
from kvstore.backend.lmdb_file import Meta
from kvstore.base.errors import CorruptKeyspace, KeyspaceUnreadable

logger = logging.getLogger(__name__)

_WINDOW_PAGES: Final = 256
_TABLE_STEP: Final = 1 << 16
"""Entries that a checkpoint's thread copies at a time, while it holds the GIL."""
_GAP_PAGES_MAX: Final = 8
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
        crc = 0
        for start in range(0, len(self.table), _TABLE_STEP):
            crc = extend(crc, self.table[start : start + _TABLE_STEP].tobytes())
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
    freelist = Freelist(meta, partial(read_pages, descriptor, meta.page_bytes))
    free = freelist.free()
    table = array("I", [0]) * (meta.last_page + 1)
    size, end = meta.page_bytes, FIRST_PAGE
    while (start := free.find(0, end)) >= 0:
        end = free.rfind(0, start, start + _WINDOW_PAGES) + 1
        table[start:end] = sums_of_pages(read_pages(descriptor, size, start, end - start), size)
    return sums_in_use(size, table, freelist)


def sums_of_pages(pages: bytes | bytearray, page_bytes: int) -> "array[int]":
    """Return the checksum of each page."""
    if kernel.native is not None:
        return array("I", kernel.native.page_sums(pages, page_bytes))
    data, starts = bytes(pages), range(0, len(pages), page_bytes)
    return array("I", [extend(0, data[start : start + page_bytes]) for start in starts])


def sums_in_use(page_bytes: int, sums: "array[int]", freelist: Freelist) -> PageSums:
    """Return `sums` without the free pages. Not compiled, so that it shares the GIL."""
    table = array("I")
    for start in range(0, freelist.pages, _TABLE_STEP):
        table += sums[start : min(start + _TABLE_STEP, freelist.pages)]
    for entry in freelist.entries():
        if kernel.native is not None:
            kernel.native.clear_sums(table, entry)
        else:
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


def load_pages(descriptor: int, page_bytes: int, numbers: list[int]) -> None:
    """Bring pages into the page cache, with one read for neighbors. Raises like `read_pages`."""
    runs: list[range] = []
    for number in sorted(numbers):
        if runs and number - runs[-1].stop <= _GAP_PAGES_MAX and len(runs[-1]) < _WINDOW_PAGES:
            runs[-1] = range(runs[-1].start, number + 1)
        else:
            runs.append(range(number, number + 1))
    for run in runs:
        read_pages(descriptor, page_bytes, run.start, len(run))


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
        sums = sums_of_pages(data, size)
        for page in pages:
            yield page, sums[page - pages[0]]
