"""Tunes the interpreter and the C library for a server."""

import ctypes
import gc
import sys

from kvstore.base.limits import MIB

_SWITCH_INTERVAL_S = 0.0001
"""How long a busy loop may keep the log's thread from beginning or reporting a sync.

docs/decisions/log.md has the figures.
"""
_YOUNG_OBJECTS = 100_000
_GENERATIONS_RATIO = 50

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
"""Names of glibc's settings (malloc.h)."""
_FREE_BYTES_KEPT = 16 * MIB
_HEAP_BYTES_MAX = 4 * MIB
"""Larger pieces of memory go back to the kernel as soon as they are freed."""


def tune_interpreter() -> None:
    """Let threads switch sooner, and let the cycle collector run less often.

    A turn holds thousands of tuples at once, and none of them is part of a cycle; at the default
    thresholds looking through them took an eighth of a leader's time under load. So nothing that
    belongs to a request or a closed connection may be part of one: it would stay in memory for
    long, and then hold up the loop.
    """
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    gc.freeze()
    gc.set_threshold(_YOUNG_OBJECTS, _GENERATIONS_RATIO, _GENERATIONS_RATIO)
    _keep_freed_memory()


def give_back_memory() -> None:
    """Return freed memory to the kernel, wherever it lies: much was read at the start."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:  # other C libraries have nothing like it
        trim(0)


def _keep_freed_memory() -> None:
    """Let glibc keep some freed memory, and use it for large pieces, too.

    By default it returns the memory of a long list as soon as that is sent, and the kernel has to
    clear new pages for the next one: a quarter of the cost of a list of 10,000 keys.
    """
    set_option = getattr(ctypes.CDLL(None), "mallopt", None)
    if set_option is not None:  # other C libraries have nothing like it
        set_option(_M_TRIM_THRESHOLD, _FREE_BYTES_KEPT)
        set_option(_M_MMAP_THRESHOLD, _HEAP_BYTES_MAX)
