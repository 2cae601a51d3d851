"""File systems on loop devices, which can be failed, filled and remounted.

They need root, loop devices and the file system's tools. Everything is cleaned up on exit.
"""

import errno
import fcntl
import os
import shutil
import subprocess
import time
from pathlib import Path
from types import TracebackType
from typing import Self

MIB = 1 << 20
_SHUT_DOWN = 0x8004587D
"""EXT4_IOC_SHUTDOWN, which XFS also supports."""
_WITHOUT_FLUSH = (2).to_bytes(4, "little")
_MAKERS = {
    "ext4": ("mkfs.ext4", "-q", "-F"),
    "xfs": ("mkfs.xfs", "-q", "-f", "-m", "reflink=1"),
    "btrfs": ("mkfs.btrfs", "-q", "-f"),
}
_PACKAGES = {"ext4": "e2fsprogs", "xfs": "xfsprogs", "btrfs": "btrfs-progs"}
_UNMOUNT_S = 20.0


def missing_for(kind: str) -> str:
    """Return what this machine lacks for that file system, or an empty string."""
    if os.geteuid() != 0:
        return "mounting a filesystem needs root"
    if not Path("/dev/loop-control").exists():
        return "there are no loop devices"
    if shutil.which(_MAKERS[kind][0]) is None:
        return f"no {_MAKERS[kind][0]}: apt-get install {_PACKAGES[kind]}"
    known = Path("/proc/filesystems").read_text().split()
    modules = Path(f"/lib/modules/{os.uname().release}/kernel/fs/{kind}")
    if kind not in known and not modules.exists():
        return f"the kernel has no {kind}"
    return ""


class LoopDisk:
    """A file system image in `directory`, mounted at `path` for the duration of the block."""

    def __init__(self, directory: Path, kind: str, size_mib: int) -> None:
        self._image = directory / f"{kind}.image"
        self.path = directory / kind
        self._ballast = self.path / "ballast"
        self._kind = kind
        self._size = size_mib * MIB

    def __enter__(self) -> Self:
        with self._image.open("wb") as image:
            image.truncate(self._size)
        _run(*_MAKERS[self._kind], str(self._image))
        self.path.mkdir()
        self.mount()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self.path.is_mount():
            self.unmount()
        self._image.unlink()

    def mount(self) -> None:
        """Mount the image; unmounting releases the loop device."""
        _run("mount", "-t", self._kind, "-o", "loop", str(self._image), str(self.path))

    def unmount(self) -> None:
        """Unmount the image, once the processes that used it have exited."""
        deadline = time.monotonic() + _UNMOUNT_S
        while subprocess.run(["umount", self.path], capture_output=True, check=False).returncode:
            assert time.monotonic() < deadline, f"{self.path} stays busy"
            time.sleep(0.1)
        # A container started meanwhile also has this mount, and would keep a failed volume alive.
        attached = ["losetup", "--associated", str(self._image)]
        while subprocess.run(attached, capture_output=True, check=True).stdout:
            assert time.monotonic() < deadline, f"{self.path} is mounted in another namespace"
            time.sleep(0.1)

    def lose(self) -> None:
        """Fail the volume immediately, and lose all data that was not synced."""
        directory = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(directory, _SHUT_DOWN, _WITHOUT_FLUSH)
        finally:
            os.close(directory)

    def copy(self, source: Path) -> bool:
        """Make a reflink copy of the files in `source`; return False if that is unsupported."""
        copy = str(self.path / "copy")
        if self._kind == "xfs":
            _run("cp", "-r", "--reflink=always", str(source), copy)
        if self._kind == "btrfs":
            _run("btrfs", "subvolume", "snapshot", str(self.path), copy)
        return self._kind != "ext4"

    def fill(self) -> None:
        """Use up all free space, to the last block."""
        with self._ballast.open("ab", buffering=0) as ballast:
            for size in (MIB, 4096):
                while _takes(ballast.fileno(), bytes(size)):
                    pass

    def free(self) -> None:
        """Remove what `fill` wrote."""
        self._ballast.unlink()


def _takes(descriptor: int, data: bytes) -> bool:
    try:
        os.write(descriptor, data)
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        return False
    return True


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}"
