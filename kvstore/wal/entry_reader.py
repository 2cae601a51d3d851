"""Reads entries back from a segment, for readers that are behind the log in memory."""

from bisect import bisect_left
from pathlib import Path

from kvstore.base.errors import CorruptWal
from kvstore.wal.disk import Disk
from kvstore.wal.record import RecordType, decode
from kvstore.wal.recovery import WalEntry
from kvstore.wal.segment import HEADER_BYTES, Segment


class ReadJob:
    """Created on the event loop, and run in any thread. It fails if the segment is recycled."""

    def __init__(
        self, disk: Disk, directory: Path, segment: Segment, wanted: range, bytes_max: int
    ) -> None:
        """All entries in `wanted` must be durable in `segment`, and not truncated."""
        self._disk = disk
        self._path = directory / segment.name
        self._seal = segment.seal
        self._since = wanted.start
        self._bytes_max = bytes_max
        self._runs: list[tuple[range, int, int]] = []
        """The indexes between two seek points, and their offsets. Truncated entries may follow."""
        points = [*segment.seek_points, (wanted.stop, segment.used)]
        first = bisect_left(segment.seek_points, (wanted.start + 1, 0)) - 1
        for at in range(first, len(points) - 1):
            (index, start), (next_index, end) = points[at], points[at + 1]
            if index >= wanted.stop or start - points[first + 1][1] >= bytes_max:
                break
            self._runs.append((range(index, min(next_index, wanted.stop)), start, end))

    def run(self) -> list[WalEntry]:
        """Return the first of the wanted entries: about `bytes_max`, and at least one.

        Raises:
            CorruptWal: they are damaged, unreadable or gone.
        """
        entries: list[WalEntry] = []
        size = 0
        for indexes, start, end in self._runs:
            image, offset, index = self._read(start, end), 0, indexes.start
            while index < indexes.stop:
                record = decode(self._seal, image, offset)
                is_entry = record is not None and record.type == RecordType.ENTRY
                if record is None or (is_entry and record.log_index != index):
                    at = HEADER_BYTES + start + offset
                    raise CorruptWal(f"{self._path}: offset {at}: entry {index} is damaged")
                if is_entry and index >= self._since:
                    entries.append(WalEntry(index, record.term, record.kind, record.data))
                    size += record.end - offset
                    if size >= self._bytes_max:
                        return entries
                index += is_entry
                offset = record.end
        return entries

    def _read(self, start: int, end: int) -> bytes:
        try:
            return self._disk.read(self._path, HEADER_BYTES + start, end - start)
        except OSError as error:
            raise CorruptWal(f"{self._path}: offset {HEADER_BYTES + start}: {error}") from error
