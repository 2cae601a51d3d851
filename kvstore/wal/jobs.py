"""The log's work on the disk, packed into jobs that run away from the event loop.

A job is made on the loop, run once in another thread (or inline), and finished on the loop. It owns
its bytes and files: the loop never touches them before the job is finished.
"""

import re
from pathlib import Path
from threading import Lock
from typing import Final, NamedTuple

from kvstore.base import failpoint
from kvstore.base.errors import StorageFull
from kvstore.base.full_disk import is_full, refusing_full
from kvstore.wal.directory import LogDirectory
from kvstore.wal.segment import Segment, blank_again, make_blank

BLANK_SUFFIX: Final = ".blank"
_FRESH_NAME: Final = f"fresh{BLANK_SUFFIX}"
KEPT_NAME: Final = f"kept{BLANK_SUFFIX}"
"""Of a file that waits for its segment: meanwhile a record may need a larger one at once."""
_ZEROING_NAME: Final = f"zeroing{BLANK_SUFFIX}"
"""Of a file that is not blank yet."""
_SPARE: Final = re.compile(rf"spare\.(\d+)\.(\d+)\{BLANK_SUFFIX}")

_BLOCK_BYTES: Final = 4096
_BLANK_BLOCK: Final = bytes(_BLOCK_BYTES)

SPARES_MAX: Final = 2
"""With one, a segment that retires finds its place taken, and a new file is made a moment later:
that keeps the disk busy for a second, since its blocks are new."""


class Spare(NamedTuple):
    """A blank file, from which a segment with room for `capacity` bytes of records can be made.

    It has its name only while it is durably blank, but for the header of a segment that a crash
    kept from being made of it: the next header replaces that.
    """

    path: Path
    capacity: int

    @classmethod
    def named(cls, directory: Path, number: int, capacity: int) -> "Spare":
        """Return the spare with this number, which no other one has at that time."""
        return cls(directory / f"spare.{number}.{capacity}{BLANK_SUFFIX}", capacity)

    @classmethod
    def found(cls, path: Path) -> "tuple[int, Spare] | None":
        """Return number and spare if `path` names one."""
        numbers = _SPARE.fullmatch(path.name)
        return numbers and (int(numbers[1]), cls(path, int(numbers[2])))


class Piece:
    """Consecutive record bytes for one segment."""

    __slots__ = ("buffers", "is_new", "offset", "segment", "spare")

    def __init__(
        self, segment: Segment, offset: int, *, is_new: bool = False, spare: Path | None = None
    ) -> None:
        """`is_new`: the segment's file must be made first, from the blank file `spare` if any."""
        self.segment = segment
        self.offset = offset
        self.buffers: list[bytes] = []
        self.is_new = is_new
        self.spare = spare


class SyncJob:
    """Writes the records up to `sequence`, and makes them durable.

    Jobs run in the order in which they were begun. Running one twice is harmless: `sync` on the
    loop may overtake the thread.

    The first attempt writes the zeros behind the records, too, up to the end of their last block:
    else the kernel would read a block that it does not remember before it changes a part of it. A
    later attempt must not, for the next job may have written there.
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
        "lacks_room",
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
        self.lacks_room = False
        """Whether the last attempt found the disk full."""
        self.sequence = sequence
        self.position = position

    @property
    def pieces(self) -> list[Piece]:
        """The pieces that it writes."""
        return self._pieces

    @property
    def is_written(self) -> bool:
        """Whether the operating system has the bytes: they survive the end of this process."""
        return self._state >= 1

    @property
    def is_durable(self) -> bool:
        """Whether the bytes survive a power cut."""
        return self._state >= 2  # noqa: PLR2004 - begun, written, durable

    def run(self) -> None:
        """Write and sync. Waits for the disk.

        Raises:
            WalFailed: it failed, now or before; the member must stop.
            StorageFull: there is no room. Run it again: it then writes all of it anew.
        """
        with self._lock:
            try:
                if not self.is_written:
                    self._write(is_durable=True)
                elif not self.is_durable:
                    self._sync()
            except StorageFull:
                self.lacks_room = True
                raise
            self.lacks_room = False

    def write(self) -> None:
        """Do the first half only; for a simulation that lets time pass before `run`."""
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
                self._state = 0  # nobody knows which bytes were written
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
    """Make a blank file for a segment that is needed now, if upkeep has prepared none."""
    failpoint.hit("wal_before_create")
    blank = directory.path / name
    make_blank(directory.disk, blank, capacity, in_steps=False)
    return blank


class UpkeepJob:
    """Removes segments that are no longer needed, or zeroes one as a spare: the next segment."""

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
        """`spares`: how many there are already; `capacity`: that of the next segment."""
        self._directory = directory
        self._retired = retired
        self._spares = spares
        # Of its own: a sync job that still waits may be about to use the spare before.
        self._number = number
        self._capacity = capacity
        self.spare: Spare | None = None
        self.lacks_space = False
        """Whether the disk refused the spare."""

    def run(self) -> None:
        """Do the work, which may take as long as writing a segment: not on the thread that syncs.

        Raises:
            StorageFull: no room for the next segment; everything else is done, try again later.
            WalFailed: something failed for good; the member must stop.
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
                self._use_again(path, zeroing)
            except OSError as error:
                if not is_full(error):
                    raise
                # Some filesystems take new blocks even for another name, or for an overwrite.
                self._remove(path, zeroing)
        else:
            self._remove(path)
        failpoint.hit("wal_after_release")

    def _use_again(self, path: Path, zeroing: Path) -> None:
        disk = self._directory.disk
        # Durable under its new name before it is zeroed: a `.wal` file is never found blank.
        disk.rename(path, zeroing)
        disk.sync_directory(self._directory.path)
        failpoint.hit("wal_before_truncate")
        blank_again(disk, zeroing, self._capacity)
        self._keep_spare(zeroing)

    def _remove(self, *paths: Path) -> None:
        """Remove those of these files that are there.

        Segments go one by one, the oldest first, so that a crash leaves no gap.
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
        with refusing_full():
            make_blank(self._directory.disk, zeroing, self._capacity, in_steps=True)
            self._keep_spare(zeroing)

    def _keep_spare(self, blank: Path) -> None:
        """Name the file, which is durably blank, as a spare: the next start can use it, too.

        A power cut may take the name back; then the next start removes the file.
        """
        spare = Spare.named(self._directory.path, self._number, self._capacity)
        self._directory.disk.rename(blank, spare.path)
        self.spare = spare
