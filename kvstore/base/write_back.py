"""Writes a large file to the disk in small steps: other files' syncs wait for one step only."""

import ctypes
import mmap
import os
import sys
from functools import cache
from typing import Final

from kvstore.base import system_calls
from kvstore.base.clock import Clock
from kvstore.base.limits import KIB, MIB

_PIECE_BYTES: Final = 128 * KIB
"""A sync of the log waits for no more than that of each member."""
_PIECES_MAX: Final = 1000
"""After each piece the thread takes the interpreter's lock from the loop."""
_FIRST_PIECE_BYTES_MAX: Final = 2 * MIB
"""Of a file that others change meanwhile. Its dirty pages lie apart, and each is a write."""
_DOUBLING_S: Final = 4.0
"""A slow sync takes larger and larger pieces. They hold up the log, and so those who change the
file: otherwise there would be more to write at each sync."""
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
    _write_pieces(descriptor, start, size, _step(size - start, _PIECE_BYTES, _PIECES_MAX))


def sync_in_steps(descriptor: int, size: int, clock: Clock) -> None:
    """Make a file's first `size` bytes durable, as they are now, or all if it has less.

    It is open for writing, and not empty. Others may write to it meanwhile: `fdatasync` would write
    all of that at once, too. Each step is written in pieces and synced right away, so that its sync
    finds next to nothing.

    Raises:
        OSError: the disk failed.
    """
    if sys.platform != "linux":
        system_calls.sync_data(descriptor)
        return
    call = c_library().msync
    call.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int]
    size = min(size, os.fstat(descriptor).st_size)
    began = clock.monotonic()
    # The call for part of a file wants an address; `mmap.flush` keeps the interpreter's lock.
    with mmap.mmap(descriptor, size) as pages:
        address = ctypes.addressof(ctypes.c_char.from_buffer(pages))
        step = _step(size, _SYNCED_BYTES, _SYNCS_MAX)
        for start in range(0, size, step):
            end = min(start + step, size)
            _write_pieces(descriptor, start, end, piece_bytes(size, clock.monotonic() - began))
            if call(address + start, end - start, _MS_SYNC):
                _raise_last_error()


def piece_bytes(size: int, taken_s: float) -> int:
    """Return the length of the next pieces of a file whose sync has taken this long so far."""
    piece = min(_step(size, _PIECE_BYTES, _PIECES_MAX), _FIRST_PIECE_BYTES_MAX)
    return min(size, piece << int(taken_s / _DOUBLING_S))


def _write_pieces(descriptor: int, start: int, end: int, piece: int) -> None:
    call = c_library().sync_file_range
    call.argtypes = [ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint]
    for offset in range(start, end, piece):
        if call(descriptor, offset, min(piece, end - offset), _WRITE_AND_WAIT):
            _raise_last_error()


def _step(size: int, least: int, steps_max: int) -> int:
    """Return the length of a step, in whole pages, so that there are not too many."""
    return max(least, -(-size // steps_max // mmap.PAGESIZE) * mmap.PAGESIZE)


def _raise_last_error() -> None:
    number = ctypes.get_errno()
    raise OSError(number, os.strerror(number))
