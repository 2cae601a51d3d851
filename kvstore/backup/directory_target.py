"""A `Target` in a directory, such as a mounted network filesystem."""

import errno
import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from kvstore.backend.disk_space import write_through
from kvstore.backup.errors import TargetFailed
from kvstore.backup.names import UNFINISHED
from kvstore.base.limits import GIB
from kvstore.wal import RealDisk

_PRIVATE_FILE, _PRIVATE_DIRECTORY = 0o600, 0o700


class DirectoryTarget:
    """Stores each file under `root`, which the first write creates."""

    def __init__(self, root: Path, *, member_directories: Sequence[Path] = ()) -> None:
        """A filesystem that also holds one of `member_directories` is never filled."""
        self._root = root
        self._member_directories = member_directories
        self._mount_point: Path | None = None

    def __str__(self) -> str:
        return str(self._root)

    def put(self, name: str, content: bytes) -> None:
        path = self._root / name
        unfinished = path.with_name(path.name + UNFINISHED)
        with _translated(path):
            self._require_mounted()
            _create_durably(self._root)
            self._require_space(len(content))
            flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
            try:
                _create_durably(path.parent)
                with os.fdopen(os.open(unfinished, flags, _PRIVATE_FILE), "wb") as file:
                    write_through(file, [content])
                unfinished.rename(path)
            except OSError:
                self.delete([name + UNFINISHED])  # with its folders, which would pass for a chain
                raise
            RealDisk().sync_directory(path.parent)

    def get(self, name: str) -> bytes | None:
        with _translated(self._root / name):
            try:
                return (self._root / name).read_bytes()
            except FileNotFoundError:
                return None

    def files(self, folder: str) -> dict[str, int]:
        sizes: dict[str, int] = {}
        with _translated(self._root / folder):
            for name, entry in self._entries(folder):
                if entry.is_dir():
                    sizes |= self.files(name)
                    continue
                with suppress(FileNotFoundError):  # renamed or deleted since the listing
                    sizes[name] = entry.stat().st_size
        return sizes

    def folders(self, folder: str) -> list[str]:
        with _translated(self._root / folder):
            return sorted(name for name, entry in self._entries(folder) if entry.is_dir())

    def delete(self, names: Sequence[str]) -> None:
        with _translated(self._root):
            for name in names:
                (self._root / name).unlink(missing_ok=True)
            folders = {folder for name in names for folder in Path(name).parents[:-1]}
            for folder in sorted(folders, reverse=True):
                try:
                    (self._root / folder).rmdir()
                except OSError as problem:
                    if problem.errno not in {errno.ENOTEMPTY, errno.EEXIST, errno.ENOENT}:
                        raise

    def _entries(self, folder: str) -> list[tuple[str, os.DirEntry[str]]]:
        try:
            with os.scandir(self._root / folder) as entries:
                return [
                    (f"{folder}/{entry.name}" if folder else entry.name, entry) for entry in entries
                ]
        except FileNotFoundError:
            return []

    def _require_mounted(self) -> None:
        """After an unmount, the same path leads to a local disk, where nobody looks for backups."""
        if self._mount_point is not None and not os.path.ismount(self._mount_point):
            raise TargetFailed(f"{self._root}: {self._mount_point} is no longer mounted")
        root = Path(os.path.realpath(self._root))
        self._mount_point = next(filter(os.path.ismount, (root, *root.parents)), None)

    def _require_space(self, size: int) -> None:
        device = self._root.stat().st_dev
        if all(directory.stat().st_dev != device for directory in self._member_directories):
            return
        usage = shutil.disk_usage(self._root)
        kept = min(GIB, usage.total // 4)
        if usage.free - size < kept:
            raise TargetFailed(
                f"{self._root} is full: it shares a filesystem with this member's data, for which "
                f"{kept} bytes stay free"
            )


def _create_durably(directory: Path) -> None:
    if not directory.is_dir():
        _create_durably(directory.parent)
        directory.mkdir(mode=_PRIVATE_DIRECTORY, exist_ok=True)
        RealDisk().sync_directory(directory.parent)


@contextmanager
def _translated(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as problem:
        raise TargetFailed(f"{problem.filename or path}: {problem.strerror}") from problem
