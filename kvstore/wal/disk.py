"""The `Disk` interface: the few file operations that the WAL needs.

Callers rely only on these guarantees; `kvstore/simulation/fakes/disk.py` simulates the worst case:

* Written bytes survive a power failure only after `DiskFile.sync` has returned. Until then, any
  subset of the affected 512-byte sectors may have reached the disk.
* Creating, renaming or removing a file is durable only after `sync_directory` has returned. Until
  then, any subset of those changes may survive.
* After a failed `sync` the state is unknown, and a later successful one proves nothing.
"""

import os
from pathlib import Path
from typing import Final, Protocol

from kvstore.base import system_calls
from kvstore.base.write_back import write_back

_ZEROS: Final = bytes(64 * 1024)
"""Zeros are written in small pieces: a write creates page cache folios of its own size, and each
later write to a folio dirties all of it."""
_DIRECTORY_MODE: Final = 0o700
_FILE_MODE: Final = 0o600


class DiskFile(Protocol):
    """An open file with positional writes. Errors are raised as `OSError`."""

    def allocate(self, size: int) -> None:
        """Reserve blocks for the bytes [0, size), and make the file at least that long."""
        ...

    def write(self, data: bytes, offset: int) -> None:
        """Write all of `data` at `offset`."""
        ...

    def write_durably(self, data: bytes, offset: int) -> None:
        """Write all of `data` at `offset`, and wait until it and the file size are durable."""
        ...

    def write_zeros(self, offset: int, size: int, *, in_steps: bool = False) -> None:
        """Write `size` zero bytes at `offset`.

        With `in_steps` this is slower, but a concurrent fsync of another file waits for only one
        step.
        """
        ...

    def sync(self) -> None:
        """Wait until the written bytes and the file size are durable."""
        ...

    def close(self) -> None:
        """Release the descriptor without syncing; idempotent."""
        ...


class Disk(Protocol):
    """A filesystem. Errors are raised as `OSError`."""

    def make_directory(self, directory: Path) -> None:
        """Create `directory` and any missing parents."""
        ...

    def names(self, directory: Path) -> list[str]:
        """Return the names in `directory`, sorted."""
        ...

    def read(self, path: Path, start: int = 0, size: int = -1) -> bytes:
        """Return `size` bytes of a file from offset `start`, or all remaining bytes."""
        ...

    def create(self, path: Path) -> DiskFile:
        """Create or truncate a file, and open it for writing."""
        ...

    def open(self, path: Path) -> DiskFile:
        """Open an existing file for writing in place."""
        ...

    def rename(self, old: Path, new: Path) -> None:
        """Rename a file, replacing `new` if it exists."""
        ...

    def unlink(self, path: Path) -> None:
        """Remove a file."""
        ...

    def sync_directory(self, directory: Path) -> None:
        """Wait until the entries of `directory` are durable."""
        ...


class RealDisk:
    """The `Disk` of the operating system."""

    def make_directory(self, directory: Path) -> None:
        """Create `directory` and its parents, accessible only to the owner."""
        directory.mkdir(mode=_DIRECTORY_MODE, parents=True, exist_ok=True)

    def names(self, directory: Path) -> list[str]:
        """Return the names in `directory`, sorted."""
        return sorted(path.name for path in directory.iterdir())

    def read(self, path: Path, start: int = 0, size: int = -1) -> bytes:
        """Return `size` bytes of a file from offset `start`, or all remaining bytes."""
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
        """Rename a file."""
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
        """Write all of `data`, which may take several system calls."""
        written = os.pwrite(self._descriptor, data, offset)
        while written < len(data):
            written += os.pwrite(self._descriptor, memoryview(data)[written:], offset + written)

    def write_durably(self, data: bytes, offset: int) -> None:
        """Write and sync in one system call if possible, so that the GIL is released only once."""
        if not system_calls.write_durably(self._descriptor, data, offset):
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
        """Sync the data and the file size, but not the timestamps."""
        system_calls.sync_data(self._descriptor)

    def close(self) -> None:
        """Close the descriptor; idempotent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
