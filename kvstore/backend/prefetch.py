"""The prefetch policy: which parts of the data file a thread reads into the page cache.

The map is opened without readahead, because a page fault blocks the event loop. Instead:

* The whole file is prefetched once, when the keyspace is opened.
* On Linux with less than `LOW_MEMORY_BYTES` of RAM (or of container limit), newly allocated blocks
  are prefetched before LMDB writes them. The kernel caches prefetched data page by page, but
  written data in large folios, and counts a whole folio as dirty when one of its pages is. With
  little RAM that reaches the dirty page limit, and the kernel throttles writers. With more RAM
  this prefetch only costs CPU time.

Prefetching never goes beyond half of the usable memory, and never affects results.
"""

import os
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from queue import SimpleQueue
from threading import Event, Thread
from typing import Final

from kvstore.base import system_calls
from kvstore.base.limits import GIB, MIB

LOW_MEMORY_BYTES: Final = 16 * GIB
_PIECE_BYTES: Final = MIB
_CONTAINER_LIMIT: Final = Path("/sys/fs/cgroup/memory.max")
"""A container's memory limit, or `max`. The file does not exist outside a container."""


class Prefetcher:
    """Owns the thread that prefetches one data file."""

    def __init__(self, descriptor: int) -> None:
        self._file = descriptor
        self._is_memory_low = sys.platform == "linux" and usable_memory_bytes() < LOW_MEMORY_BYTES
        self._ranges: SimpleQueue[tuple[int, int] | None] = SimpleQueue()

    def start(self, opened: ExitStack) -> None:
        """Start the thread; it stops when `opened` is closed."""
        is_closing = Event()
        size = os.fstat(self._file).st_size

        def work() -> None:
            prefetch(self._file, size, is_closing.is_set)
            while (blocks := self._ranges.get()) is not None:
                start, end = blocks
                prefetch(self._file, end, is_closing.is_set, start=start)

        thread = Thread(target=work, name="keyspace-prefetch", daemon=True)
        thread.start()
        opened.callback(thread.join)
        opened.callback(self._ranges.put, None)
        opened.callback(is_closing.set)

    def blocks_allocated(self, start: int, end: int) -> None:
        """Prefetch the new blocks at [start, end) if memory is low."""
        if self._is_memory_low:
            self._ranges.put((start, end))


def usable_memory_bytes() -> int:
    """Return the machine's RAM, or the container's memory limit if that is lower."""
    machine = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    try:
        limit = _CONTAINER_LIMIT.read_text().strip()
    except OSError:  # not in a container, or not on Linux
        return machine
    return min(machine, int(limit)) if limit.isdecimal() else machine


def prefetch(
    descriptor: int, size: int, is_enough: Callable[[], bool] = lambda: False, *, start: int = 0
) -> None:
    """Read the bytes [start, size) of a file into the page cache; stop early if `is_enough`.

    The reads are small, because the WAL shares the disk.
    """
    end = min(size, usable_memory_bytes() // 2)
    for offset in range(start, end, _PIECE_BYTES):
        if is_enough():
            return
        system_calls.read_into_cache(descriptor, offset, min(_PIECE_BYTES, end - offset))
