"""Reads a segment file in pieces.

Every startup reads the whole log. Reading in pieces is much faster than reading whole files,
because the buffer is reused and stays in the CPU cache.
"""

from pathlib import Path
from typing import Final

from kvstore.base.limits import MIB
from kvstore.wal.disk import Disk
from kvstore.wal.record import Record, Seal, decode, size_named, watermark_beyond

PIECE_BYTES: Final = 1 * MIB


class SegmentReader:
    """Reads one segment file. Offsets are relative to the start of the file."""

    __slots__ = ("_disk", "_path", "_piece", "_piece_bytes", "_start")

    def __init__(self, disk: Disk, path: Path, piece_bytes: int = PIECE_BYTES) -> None:
        """Read the first piece, which holds the header."""
        self._disk = disk
        self._path = path
        self._piece_bytes = piece_bytes
        self._start = 0
        self._piece = disk.read(path, 0, piece_bytes)

    @property
    def piece(self) -> bytes:
        """The piece that was read last."""
        return self._piece

    def record_at(self, seal: Seal, offset: int) -> Record | None:
        """Return the record at `offset`, or None if no intact record starts there.

        The record's `end` is relative to the start of the current piece.
        """
        record = decode(seal, self._piece, offset - self._start)
        if record is None:
            self._read(offset, self._piece_bytes)
            size = size_named(seal, self._piece)
            if size > len(self._piece):
                self._read(offset, size)
            record = decode(seal, self._piece, 0)
        return record

    def zeros_from(self, offset: int) -> tuple[int, int]:
        """Return the offset of the trailing zeros (at least `offset`), and the file size."""
        zeros = bytes(self._piece_bytes)
        data_end = offset
        while piece := self._disk.read(self._path, offset, self._piece_bytes):
            if piece != zeros[: len(piece)]:
                data_end = offset + len(piece.rstrip(b"\0"))
            offset += len(piece)
        return data_end, offset

    def watermark_between(self, seal: Seal, offset: int, until: int) -> int:
        """Return the highest durable position in any record from `offset` on, or 0.

        `until` is the offset of the trailing zeros.
        """
        if offset == until:
            return 0
        return watermark_beyond(seal, self._disk.read(self._path, offset), 0, until - offset)

    def _read(self, start: int, size: int) -> None:
        self._start = start
        self._piece = self._disk.read(self._path, start, size)
