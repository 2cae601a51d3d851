"""Tunes the Python interpreter and the memory allocator for a server."""

import gc
import sys

from kvstore.base import system_calls
from kvstore.base.limits import MIB

_SWITCH_INTERVAL_S = 0.0001
"""The GIL switch interval: how long a busy event loop may delay the WAL thread."""
_YOUNG_OBJECTS = 100_000
_GENERATIONS_RATIO = 50

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
"""glibc's `mallopt` parameters (malloc.h)."""
_FREE_BYTES_KEPT = 16 * MIB
_HEAP_BYTES_MAX = 4 * MIB
"""Larger allocations use mmap, and go back to the kernel as soon as they are freed."""


def tune_interpreter() -> None:
    """Shorten the GIL switch interval, and run the cyclic garbage collector less often.

    A batch holds thousands of acyclic tuples, which the collector would scan repeatedly at its
    default thresholds. In return, requests and closed connections must not form reference cycles:
    they would stay in memory for a long time, and collecting them would then stall the event loop.
    """
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    gc.freeze()
    gc.set_threshold(_YOUNG_OBJECTS, _GENERATIONS_RATIO, _GENERATIONS_RATIO)
    _keep_freed_memory()


def collect_former_member() -> None:
    """Free a member that has stopped: its parts refer to each other, and are frozen."""
    gc.unfreeze()
    gc.collect()


def give_back_memory() -> None:
    """Return freed heap memory to the kernel.

    By itself glibc shrinks only the top of its heap, so a member would stay as large as its
    recovery or its largest burst of writes made it.
    """
    system_calls.trim_heap()


def _keep_freed_memory() -> None:
    """Make glibc keep some freed memory, and reuse it for large allocations.

    By default it unmaps the buffer of a large range response as soon as that is sent, and the
    kernel has to zero new pages for the next one.
    """
    system_calls.tune_allocator(_M_TRIM_THRESHOLD, _FREE_BYTES_KEPT)
    system_calls.tune_allocator(_M_MMAP_THRESHOLD, _HEAP_BYTES_MAX)
