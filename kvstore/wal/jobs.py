"""The WAL's disk I/O, packaged as jobs that run off the event loop.

A job is created on the loop, run once in another thread (or inline), and finished on the loop. It
owns its buffers and files: the loop does not touch them until the job is finished.
"""

import re
from pathlib import Path
from threading import Lock
from typing import Final, NamedTuple

from kvstore.base import failpoint
from kvstore.base.errors import StorageFull
from kvstore.base.full_disk import is_full, translate_disk_full
from kvstore.wal.directory import LogDirectory
from kvstore.wal.segment import Segment, blank_again, make_blank

BLANK_SUFFIX: Final = ".blank"
_FRESH_NAME: Final = f"fresh{BLANK_SUFFIX}"
KEPT_NAME: Final = f"kept{BLANK_SUFFIX}"
"""The name of a file set aside for the next segment, while a large record may need a fresh one."""
_ZEROING_NAME: Final = f"zeroing{BLANK_SUFFIX}"
"""The name of a file that is being zeroed."""
_SPARE: Final = re.compile(rf"spare\.(\d+)\.(\d+)\{BLANK_SUFFIX}")

_BLOCK_BYTES: Final = 4096
_BLANK_BLOCK: Final = bytes(_BLOCK_BYTES)

SPARES_MAX: Final = 2
"""With only one spare, a retired segment would be deleted and a new file created just afterwards,
which keeps the disk busy allocating new blocks."""


class Spare(NamedTuple):
    """A zeroed file that can become a segment for `capacity` bytes of records.

    It has a spare's name only while it is durably zeroed, except for a segment header left by a
    crash, which the next header overwrites.
    """

    path: Path
    capacity: int

    @classmethod
    def named(cls, directory: Path, number: int, capacity: int) -> "Spare":
        """Return the spare with this number, which must be unique among the current spares."""
        return cls(directory / f"spare.{number}.{capacity}{BLANK_SUFFIX}", capacity)

    @classmethod
    def found(cls, path: Path) -> "tuple[int, Spare] | None":
        """Return (number, spare) if `path` is the name of a spare."""
        numbers = _SPARE.fullmatch(path.name)
        return numbers and (int(numbers[1]), cls(path, int(numbers[2])))


class Piece:
    """Consecutive record bytes for one segment."""

    __slots__ = ("buffers", "is_new", "offset", "segment", "spare")

    def __init__(
        self, segment: Segment, offset: int, *, is_new: bool = False, spare: Path | None = None
    ) -> None:
        """With `is_new`, the segment's file must be created first, from `spare` if one is given."""
        self.segment = segment
        self.offset = offset
        self.buffers: list[bytes] = []
        self.is_new = is_new
        self.spare = spare


class SyncJob:
    """Writes the records up to `sequence`, and makes them durable.

    Jobs run in the order in which they were begun. Running a job is idempotent, because `sync` on
    the event loop may overtake the thread.

    The first attempt pads the records with zeros to the end of their last block; otherwise the
    kernel would have to read an uncached block before modifying part of it. A retry must not pad,
    because the next job may have written there.
    """

    __slots__ = (
        "_directory",
        "_disk",
        "_fail",
        "_lock",
        "_pieces",
        "_rest_of_block",
        "_state",
        "_was_tried",
        "lacks_space",
        "position",
        "sequence",
    )

    def __init__(
        self,
        directory: LogDirectory,
        lock: Lock,
        pieces: list[Piece],
        *,
        sequence: int,
        position: int,
    ) -> None:
        self._directory = directory
        self._lock = lock
        self._pieces = pieces
        self._state = 0
        self._was_tried = False
        segment = pieces[-1].segment
        end = position - segment.start
        blank_bytes = -end % _BLOCK_BYTES
        if end + blank_bytes > segment.capacity:
            blank_bytes = segment.capacity - end
        self._rest_of_block = _BLANK_BLOCK[:blank_bytes]
        self.lacks_space = False
        """Whether the last attempt found the disk full."""
        self.sequence = sequence
        self.position = position

    @property
    def pieces(self) -> list[Piece]:
        """The pieces that the job writes."""
        return self._pieces

    @property
    def is_written(self) -> bool:
        """Whether the kernel has the bytes, so that they survive a crash of this process."""
        return self._state >= 1

    @property
    def is_durable(self) -> bool:
        """Whether the bytes survive a power failure."""
        return self._state >= 2  # noqa: PLR2004 - begun, written, durable

    def run(self) -> None:
        """Write and sync. Blocks on the disk.

        Raises:
            WalFailed: the disk failed, now or earlier; the member must stop.
            StorageFull: the disk is full. Running the job again rewrites all of it.
        """
        with self._lock:
            try:
                if not self.is_written:
                    self._write(is_durable=True)
                elif not self.is_durable:
                    self._sync()
            except StorageFull:
                self.lacks_space = True
                raise
            self.lacks_space = False

    def write(self) -> None:
        """Write without syncing; for simulations that let time pass before `run`."""
        with self._lock:
            if not self.is_written:
                self._write(is_durable=False)

    def _write(self, *, is_durable: bool) -> None:
        was_tried, self._was_tried = self._was_tried, True
        last = self._pieces[-1]
        try:
            for piece in self._pieces:
                if piece.is_new:
                    self._create(piece)
                buffers = piece.buffers
                if piece is last and not was_tried:
                    buffers = [*buffers, self._rest_of_block]
                data = b"".join(buffers)
                failpoint.hit("wal_before_write")
                if not is_durable:
                    piece.segment.write(data, piece.offset)
                    continue
                failpoint.hit("wal_before_sync")
                piece.segment.write_durably(data, piece.offset)
                failpoint.hit("wal_after_sync")
        except OSError as error:
            if is_full(error):
                raise StorageFull(str(error)) from error
            raise self._directory.fail(error) from error
        self._state = 2 if is_durable else 1

    def _sync(self) -> None:
        try:
            for piece in self._pieces:
                failpoint.hit("wal_before_sync")
                piece.segment.sync()
                failpoint.hit("wal_after_sync")
        except OSError as error:
            if is_full(error):
                self._state = 0  # it is unknown which bytes were written
                raise StorageFull(str(error)) from error
            raise self._directory.fail(error) from error
        self._state = 2

    def _create(self, piece: Piece) -> None:
        blank = piece.spare
        if blank is None:
            blank = make_fresh(self._directory, _FRESH_NAME, piece.segment.capacity)
        piece.segment.create(self._directory.disk, self._directory.path, blank)
        piece.is_new = False


def make_fresh(directory: LogDirectory, name: str, capacity: int) -> Path:
    """Create a zeroed file for a segment that is needed now, when no spare is ready."""
    failpoint.hit("wal_before_create")
    blank = directory.path / name
    make_blank(directory.disk, blank, capacity, in_steps=False)
    return blank


class MaintenanceJob:
    """Removes segments that are no longer needed, and prepares a spare for the next segment."""

    __slots__ = (
        "_capacity",
        "_directory",
        "_number",
        "_retired",
        "_spares",
        "lacks_space",
        "spare",
    )

    def __init__(
        self,
        directory: LogDirectory,
        *,
        retired: list[Segment],
        spares: int,
        number: int,
        capacity: int,
    ) -> None:
        """`spares` is the number of existing spares, and `capacity` that of the next segment."""
        self._directory = directory
        self._retired = retired
        self._spares = spares
        # Use a new number: a pending sync job may be about to use the previous spare.
        self._number = number
        self._capacity = capacity
        self.spare: Spare | None = None
        self.lacks_space = False
        """Whether the disk had no space for the spare."""

    def run(self) -> None:
        """Run the job. It may take as long as writing a segment, so do not use the sync thread.

        Raises:
            StorageFull: there is no space for the next segment; all else is done. Retry later.
            WalFailed: the disk failed; the member must stop.
        """
        try:
            for segment in self._retired:
                self._retire(segment)
            if not self._spares and self.spare is None:
                self._make_spare()
        except StorageFull:
            self.lacks_space = True
            raise
        except OSError as error:
            raise self._directory.fail(error) from error

    def _retire(self, segment: Segment) -> None:
        directory = self._directory.path
        path, zeroing = directory / segment.name, directory / _ZEROING_NAME
        segment.close()
        failpoint.hit("wal_before_release")
        wants_spare = self._spares < SPARES_MAX and self.spare is None
        if wants_spare and segment.capacity == self._capacity:
            try:
                self._reuse(path, zeroing)
            except OSError as error:
                if not is_full(error):
                    raise
                # Some filesystems need new blocks even for a rename or an overwrite.
                self._remove(path, zeroing)
        else:
            self._remove(path)
        failpoint.hit("wal_after_release")

    def _reuse(self, path: Path, zeroing: Path) -> None:
        disk = self._directory.disk
        # Make the rename durable before zeroing, so that a `.wal` file is never found blank.
        disk.rename(path, zeroing)
        disk.sync_directory(self._directory.path)
        failpoint.hit("wal_before_truncate")
        blank_again(disk, zeroing, self._capacity)
        self._keep_spare(zeroing)

    def _remove(self, *paths: Path) -> None:
        """Remove those of the files that exist.

        Segments are removed one at a time, oldest first, so that a crash leaves no gap.
        """
        disk, directory = self._directory.disk, self._directory.path
        names = disk.names(directory)
        for path in paths:
            if path.name in names:
                disk.unlink(path)
        disk.sync_directory(directory)

    def _make_spare(self) -> None:
        zeroing = self._directory.path / _ZEROING_NAME
        failpoint.hit("wal_before_create")
        with translate_disk_full():
            make_blank(self._directory.disk, zeroing, self._capacity, in_steps=True)
            self._keep_spare(zeroing)

    def _keep_spare(self, blank: Path) -> None:
        """Rename a durably zeroed file to a spare, which is also usable after a restart.

        A power failure may undo the rename; the file is then removed at startup.
        """
        spare = Spare.named(self._directory.path, self._number, self._capacity)
        self._directory.disk.rename(blank, spare.path)
        self.spare = spare
