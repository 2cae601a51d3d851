"""The `Disk` port: the few file operations that the log and the checkpoint side files need.

Callers rely on these promises; `tests/support/sim_disk.py` takes away all that is not promised:

* written bytes survive a power cut only after `DiskFile.sync` returned; before that any subset of
  the 512-byte sectors touched may have reached the disk;
* a name made, changed or removed survives only after `sync_directory` returned; before that any
  subset of the changes may have;
* after a failed `sync` nothing is known, and a later one that succeeds proves nothing.
"""

import errno
import os
from pathlib import Path
from typing import Final, Protocol

from kvstore.base import system_calls
from kvstore.base.write_back import write_back

_ZEROS: Final = bytes(64 * 1024)
"""Zeros are written in small pieces: a write makes page cache folios of its size, and each later
write into a folio dirties all of it."""
_DSYNC: int = getattr(os, "RWF_DSYNC", 0) if hasattr(os, "pwritev") else 0
_NO_SUCH_FLAG: Final = (errno.EOPNOTSUPP, errno.ENOSYS)
"""The errors of kernels and filesystems that do not know this flag; they write nothing."""
_DIRECTORY_MODE: Final = 0o700
_FILE_MODE: Final = 0o600


class DiskFile(Protocol):
    """An open file, written by position. Errors are `OSError`."""

    def allocate(self, size: int) -> None:
        """Reserve blocks for the bytes [0, size), and make the file at least that long."""
        ...

    def write(self, data: bytes, offset: int) -> None:
        """Write all of `data` at `offset`."""
        ...

    def write_durably(self, data: bytes, offset: int) -> None:
        """Write all of `data` at `offset`, and wait until it and the file's length survive."""
        ...

    def write_zeros(self, offset: int, size: int, *, in_steps: bool = False) -> None:
        """Write `size` zero bytes at `offset`.

        `in_steps`: this takes longer, and a sync of another file meanwhile waits for one step only.
        """
        ...

    def sync(self) -> None:
        """Wait until the written bytes, and the length of the file, survive a power cut."""
        ...

    def close(self) -> None:
        """Release the descriptor; does not sync. Closing twice is harmless."""
        ...


class Disk(Protocol):
    """A place for files. Errors are `OSError`."""

    def make_directory(self, directory: Path) -> None:
        """Make `directory` and its parents where they are missing."""
        ...

    def names(self, directory: Path) -> list[str]:
        """Return the names in `directory`, sorted."""
        ...

    def read(self, path: Path, start: int = 0, size: int = -1) -> bytes:
        """Return `size` bytes of a file from `start` on, or all that follow."""
        ...

    def create(self, path: Path) -> DiskFile:
        """Open an empty file for writing; an existing one is emptied."""
        ...

    def open(self, path: Path) -> DiskFile:
        """Open an existing file for writing in place."""
        ...

    def rename(self, old: Path, new: Path) -> None:
        """Give a file another name, replacing a file that has it."""
        ...

    def unlink(self, path: Path) -> None:
        """Remove a file."""
        ...

    def sync_directory(self, directory: Path) -> None:
        """Wait until the names in `directory` survive a power cut."""
        ...


class RealDisk:
    """The `Disk` of the operating system."""

    def make_directory(self, directory: Path) -> None:
        """Make `directory` and its parents, for the owner only."""
        directory.mkdir(mode=_DIRECTORY_MODE, parents=True, exist_ok=True)

    def names(self, directory: Path) -> list[str]:
        """Return the names in `directory`, sorted."""
        return sorted(path.name for path in directory.iterdir())

    def read(self, path: Path, start: int = 0, size: int = -1) -> bytes:
        """Return `size` bytes of a file from `start` on, or all that follow."""
        with path.open("rb") as file:
            file.seek(start)
            return file.read(size)

    def create(self, path: Path) -> "RealFile":
        """Open an empty file for writing."""
        flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        return RealFile(os.open(path, flags, _FILE_MODE))

    def open(self, path: Path) -> "RealFile":
        """Open an existing file for writing in place."""
        return RealFile(os.open(path, os.O_RDWR | os.O_CLOEXEC))

    def rename(self, old: Path, new: Path) -> None:
        """Give a file another name."""
        old.replace(new)

    def unlink(self, path: Path) -> None:
        """Remove a file."""
        path.unlink()

    def sync_directory(self, directory: Path) -> None:
        """Sync the directory itself."""
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            system_calls.sync(descriptor)
        finally:
            os.close(descriptor)


class RealFile:
    """The `DiskFile` of the operating system."""

    __slots__ = ("_descriptor",)

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def allocate(self, size: int) -> None:
        """Reserve blocks; an empty or sparse file would need a journal commit at each sync."""
        system_calls.preallocate(self._descriptor, size)

    def write(self, data: bytes, offset: int) -> None:
        """Write all of `data`; the kernel may take several calls for it."""
        written = os.pwrite(self._descriptor, data, offset)
        while written < len(data):
            written += os.pwrite(self._descriptor, memoryview(data)[written:], offset + written)

    def write_durably(self, data: bytes, offset: int) -> None:
        """Write and sync in one call if possible: the interpreter's lock is released once."""
        if _DSYNC:
            try:
                if os.pwritev(self._descriptor, [data], offset, _DSYNC) == len(data):
                    return
            except OSError as error:
                if error.errno not in _NO_SUCH_FLAG:
                    raise
        self.write(data, offset)
        self.sync()

    def write_zeros(self, offset: int, size: int, *, in_steps: bool = False) -> None:
        """Write zeros, a bounded buffer at a time."""
        end = offset + size
        for start in range(offset, end, len(_ZEROS)):
            self.write(_ZEROS[: end - start], start)
        if in_steps:
            write_back(self._descriptor, end, start=offset)

    def sync(self) -> None:
        """Sync data and length; times of access and change may stay behind."""
        system_calls.sync_data(self._descriptor)

    def close(self) -> None:
        """Close the descriptor once."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
