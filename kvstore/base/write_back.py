"""Writes a large file to the disk in small steps: other files' syncs wait for one step only."""

import ctypes
import mmap
import os
import sys
from functools import cache
from typing import Final

from kvstore.base.limits import KIB, MIB

_PIECE_BYTES: Final = 128 * KIB
"""A sync of the log waits for no more than that of each member."""
_PIECES_MAX: Final = 1000
"""After each piece the thread takes the interpreter's lock from the loop. Of a longer file only a
small part is dirty, so larger pieces hold the disk no longer."""
_WRITE_AND_WAIT: Final = 1 | 2 | 4
"""SYNC_FILE_RANGE_WAIT_BEFORE, _WRITE and _WAIT_AFTER."""
_SYNCED_BYTES: Final = 16 * MIB
_SYNCS_MAX: Final = 100
"""Each sync makes the disk empty its cache, however little there was to write."""
_MS_SYNC: Final = 4


@cache
def c_library() -> ctypes.CDLL:
    """Return the C library. Each loading would make classes, which only the collector frees."""
    return ctypes.CDLL(None, use_errno=True)


def write_back(descriptor: int, size: int, *, start: int = 0) -> None:
    """Write the dirty pages of a file's bytes from `start` up to `size` to the disk.

    They are not durable yet. A sync that finds them all at once keeps the disk busy for a third of
    a second while the log's syncs wait; this way they wait for one piece.

    Raises:
        OSError: the disk failed.
    """
    if sys.platform != "linux":
        return
    call = c_library().sync_file_range
    call.argtypes = [ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint]
    step = _step(size - start, _PIECE_BYTES, _PIECES_MAX)
    for offset in range(start, size, step):
        if call(descriptor, offset, min(step, size - offset), _WRITE_AND_WAIT):
            _raise_last_error()


def sync_in_steps(descriptor: int, size: int) -> None:
    """Make a file's first `size` bytes durable, as they are now, or all if it has less.

    It is open for writing, and not empty. Others may write to it meanwhile: `fdatasync` would write
    all of that at once, too. Call `write_back` first, so that the steps find little.

    Raises:
        OSError: the disk failed.
    """
    if sys.platform != "linux":
        os.fdatasync(descriptor)
        return
    call = c_library().msync
    call.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int]
    size = min(size, os.fstat(descriptor).st_size)
    # The call for part of a file wants an address; `mmap.flush` keeps the interpreter's lock.
    with mmap.mmap(descriptor, size) as pages:
        address = ctypes.addressof(ctypes.c_char.from_buffer(pages))
        step = _step(size, _SYNCED_BYTES, _SYNCS_MAX)
        for offset in range(0, size, step):
            if call(address + offset, min(step, size - offset), _MS_SYNC):
                _raise_last_error()


def _step(size: int, least: int, steps_max: int) -> int:
    """Return the length of a step, in whole pages, so that there are not too many."""
    return max(least, -(-size // steps_max // mmap.PAGESIZE) * mmap.PAGESIZE)


def _raise_last_error() -> None:
    number = ctypes.get_errno()
    raise OSError(number, os.strerror(number))
