"""Flushes a large file in small steps, so that fsyncs of other files wait for one step at most."""

import mmap
import os
from typing import Final

from kvstore.base import system_calls
from kvstore.base.clock import Clock
from kvstore.base.limits import KIB, MIB

_PIECE_BYTES: Final = 512 * KIB
"""A WAL fsync waits for at most one such piece per member on the same disk."""
_PIECES_MAX: Final = 1000
"""Limits how often the flushing thread takes the GIL from the event loop."""
_FIRST_PIECE_BYTES_MAX: Final = 2 * MIB
"""For a file that is being modified: its dirty pages are scattered, and each costs a write."""
_DOUBLING_S: Final = 4.0
"""The piece size doubles at this interval.

Larger pieces delay the WAL and so throttle writers, which would otherwise leave more dirty pages
for each successive sync.
"""
_SYNCED_BYTES: Final = 16 * MIB
_SYNCS_MAX: Final = 100
"""Each sync flushes the drive's cache, however little was written."""


def write_back(descriptor: int, size: int, *, start: int = 0) -> None:
    """Write the dirty pages between `start` and `size` to disk, without making them durable.

    One fsync of all these pages would stall the WAL's fsyncs for its whole duration. This way they
    wait for one piece at most.

    Raises:
        OSError: the disk failed.
    """
    _write_pieces(descriptor, start, size, _step(size - start, _PIECE_BYTES, _PIECES_MAX))


def sync_in_steps(descriptor: int, size: int, clock: Clock) -> None:
    """Make the current content of a file durable, up to `size` bytes.

    The file must be open for writing and not empty. Other threads may modify it meanwhile, and
    `fdatasync` would flush all their changes in one burst. Here each step is written in pieces and
    then synced immediately, so that little is left to sync.

    Raises:
        OSError: the disk failed.
    """
    size = min(size, os.fstat(descriptor).st_size)
    began = clock.monotonic()
    step = _step(size, _SYNCED_BYTES, _SYNCS_MAX)
    for start in range(0, size, step):
        end = min(start + step, size)
        piece = piece_bytes(size, clock.monotonic() - began)
        if not (
            _write_pieces(descriptor, start, end, piece)
            and system_calls.sync_range(descriptor, start, end - start)
        ):
            system_calls.sync_data(descriptor)
            return


def piece_bytes(size: int, taken_s: float) -> int:
    """Return the piece size for a file whose sync has taken `taken_s` seconds so far."""
    piece = min(_step(size, _PIECE_BYTES, _PIECES_MAX), _FIRST_PIECE_BYTES_MAX)
    return min(size, piece << int(taken_s / _DOUBLING_S))


def _write_pieces(descriptor: int, start: int, end: int, piece: int) -> bool:
    return all(
        system_calls.write_range(descriptor, offset, min(piece, end - offset))
        for offset in range(start, end, piece)
    )


def _step(size: int, least: int, steps_max: int) -> int:
    """Return a page-aligned step size of at least `least` that needs at most `steps_max` steps."""
    return max(least, -(-size // steps_max // mmap.PAGESIZE) * mmap.PAGESIZE)
