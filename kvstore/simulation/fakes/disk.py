"""An in-memory `Disk` that guarantees only synced data across a power cut.

Files consist of 512-byte sectors. A write goes to the page cache. Until the file is synced, a power
cut may leave each sector at its synced content or at any version written since. Until a directory
is synced, each create, rename and unlink in it is independently kept or lost. A failed sync marks
the page cache clean without writing it, as Linux does.
"""

import errno
from collections.abc import Callable
from pathlib import Path

from kvstore.base.entropy import Entropy

SECTOR = 512
_SURVIVAL = 0.5
"""The probability that an unsynced change of a length or a name survives a power cut."""


class _Inode:
    """A file's content in the page cache, on the disk, and in between."""

    def __init__(self) -> None:
        self.live = bytearray()
        self.durable = bytearray()
        self.allocated = 0
        self.pending: dict[int, list[bytes]] = {}
        """Versions of each sector written since the last sync."""

    def sector(self, number: int) -> bytes:
        return bytes(self.live[number * SECTOR : (number + 1) * SECTOR])

    def write(self, data: bytes, offset: int) -> None:
        end = offset + len(data)
        if end > len(self.live):
            self.live.extend(bytes(end - len(self.live)))
        self.live[offset:end] = data
        for number in range(offset // SECTOR, -(-end // SECTOR)):
            self.pending.setdefault(number, []).append(self.sector(number))

    def settle(self) -> None:
        """Write back the dirty sectors. Those that a failed sync marked clean stay lost."""
        del self.durable[len(self.live) :]
        self.durable.extend(bytes(len(self.live) - len(self.durable)))
        for number in self.pending:
            start = number * SECTOR
            self.durable[start : start + SECTOR] = self.sector(number)
        self.pending.clear()

    def cut(self, entropy: Entropy) -> None:
        """Lose a random part of the unsynced changes, including the file's length."""
        image = bytearray(self.durable)
        if len(self.live) != len(self.durable) and entropy.fraction() < _SURVIVAL:
            image.extend(bytes(max(0, len(self.live) - len(image))))
        for number, versions in sorted(self.pending.items()):
            choice = entropy.bits(32) % (len(versions) + 1)
            if choice:
                start = number * SECTOR
                version = versions[choice - 1][: max(0, len(image) - start)]
                image[start : start + len(version)] = version
        self.live = image
        self.durable = bytearray(image)
        self.pending.clear()


class SimFile:
    """An open file. It becomes invalid when the process exits or the power is cut."""

    def __init__(self, disk: "SimDisk", path: Path, inode: _Inode) -> None:
        self._disk = disk
        self._path = path
        self._inode = inode
        self._epoch = disk.epoch
        self._is_open = True

    def allocate(self, size: int) -> None:
        self._step("allocate")
        self._disk.take(self._inode, size)
        if size > len(self._inode.live):
            self._inode.live.extend(bytes(size - len(self._inode.live)))

    def write(self, data: bytes, offset: int) -> None:
        self._step("write")
        self._disk.take(self._inode, offset + len(data))
        self._inode.write(data, offset)

    def write_durably(self, data: bytes, offset: int) -> None:
        self.write(data, offset)
        self.sync()

    def write_zeros(self, offset: int, size: int, *, in_steps: bool = False) -> None:
        self._step("write_zeros")
        self._disk.take(self._inode, offset + size)
        self._inode.write(bytes(size), offset)

    def sync(self) -> None:
        try:
            self._step("sync")
        except OSError:
            self._inode.pending.clear()
            raise
        self._inode.settle()

    def close(self) -> None:
        self._is_open = False

    def _step(self, operation: str) -> None:
        if not self._is_open or self._epoch != self._disk.epoch:
            raise OSError(errno.EBADF, "the file is closed", str(self._path))
        self._disk.step(operation, self._path)


class SimDisk:
    """The `Disk` of one simulated machine."""

    def __init__(self) -> None:
        self.epoch = 0
        self.operations = 0
        """The number of modifying or syncing operations so far."""
        self.fault: Callable[[str, Path], None] | None = None
        """Called before each such operation with its name; may raise."""
        self.free_bytes: int | None = None
        """The free space; None for unlimited."""
        self.sync_s = 0.0005
        """The duration of a sync, for the simulated thread that waits for it."""
        self.is_held = False
        """Whether that thread should treat syncs as blocked."""
        self._names: dict[Path, _Inode] = {}
        self._durable_names: dict[Path, _Inode] = {}
        self._changes: list[dict[Path, _Inode | None]] = []

    # --- the Disk interface

    def make_directory(self, directory: Path) -> None:
        """Do nothing: directories are only path prefixes here."""

    def names(self, directory: Path) -> list[str]:
        return sorted(path.name for path in self._names if path.parent == directory)

    def read(self, path: Path, start: int = 0, size: int = -1) -> bytes:
        data = bytes(self._find(path).live[start:])
        return data if size < 0 else data[:size]

    def create(self, path: Path) -> SimFile:
        self.step("create", path)
        inode = _Inode()
        self._change({path: inode})
        return SimFile(self, path, inode)

    def open(self, path: Path) -> SimFile:
        return SimFile(self, path, self._find(path))

    def rename(self, old: Path, new: Path) -> None:
        self.step("rename", old)
        self._change({old: None, new: self._find(old)})

    def unlink(self, path: Path) -> None:
        self.step("unlink", path)
        inode = self._find(path)
        self._change({path: None})
        if self.free_bytes is not None:
            self.free_bytes += inode.allocated

    def sync_directory(self, directory: Path) -> None:
        self.step("sync_directory", directory)
        kept = []
        for change in self._changes:
            if any(path.parent == directory for path in change):
                _apply(self._durable_names, change)
            else:
                kept.append(change)
        self._changes = kept

    # --- faults

    def kill(self) -> None:
        """Kill the process: its files are closed, but the page cache survives."""
        self.epoch += 1

    def crash(self, entropy: Entropy) -> None:
        """Cut the power: keep the synced data, and a random part of the rest."""
        self.epoch += 1
        for change in self._changes:
            if entropy.fraction() < _SURVIVAL:
                _apply(self._durable_names, change)
        self._changes = []
        self._names = dict(self._durable_names)
        for inode in {id(inode): inode for inode in self._names.values()}.values():
            inode.cut(entropy)

    def rot(self, path: Path, offset: int, mask: int = 0xFF) -> None:
        """Flip bits of one byte, on the disk and in the cache."""
        assert mask
        inode = self._find(path)
        inode.live[offset] ^= mask
        inode.durable = bytearray(inode.live)
        inode.pending.clear()

    def truncate(self, path: Path, size: int) -> None:
        """Truncate a file, which no crash would do."""
        inode = self._find(path)
        del inode.live[size:]
        inode.settle()

    def copy(self) -> "SimDisk":
        """Return another disk with the same content, cached and durable."""
        duplicate = SimDisk()
        inodes: dict[int, _Inode] = {}

        def cloned(inode: _Inode) -> _Inode:
            if id(inode) not in inodes:
                clone = inodes[id(inode)] = _Inode()
                clone.live = bytearray(inode.live)
                clone.durable = bytearray(inode.durable)
                clone.allocated = inode.allocated
                clone.pending = {number: list(each) for number, each in inode.pending.items()}
            return inodes[id(inode)]

        duplicate._names = {path: cloned(inode) for path, inode in self._names.items()}
        duplicate._durable_names = {
            path: cloned(inode) for path, inode in self._durable_names.items()
        }
        duplicate._changes = [
            {path: None if inode is None else cloned(inode) for path, inode in change.items()}
            for change in self._changes
        ]
        return duplicate

    # --- internals

    def step(self, operation: str, path: Path) -> None:
        self.operations += 1
        if self.fault is not None:
            self.fault(operation, path)

    def take(self, inode: _Inode, size: int) -> None:
        """Allocate blocks for `size` bytes of `inode`."""
        wanted = size - inode.allocated
        if wanted <= 0:
            return
        if self.free_bytes is not None:
            if wanted > self.free_bytes:
                raise OSError(errno.ENOSPC, "no space left on the simulated disk")
            self.free_bytes -= wanted
        inode.allocated = size

    def _change(self, change: dict[Path, _Inode | None]) -> None:
        self._changes.append(change)
        _apply(self._names, change)

    def _find(self, path: Path) -> _Inode:
        inode = self._names.get(path)
        if inode is None:
            raise FileNotFoundError(errno.ENOENT, "no such file", str(path))
        return inode


def _apply(names: dict[Path, _Inode], change: dict[Path, _Inode | None]) -> None:
    for path, inode in change.items():
        if inode is None:
            names.pop(path, None)
        else:
            names[path] = inode
