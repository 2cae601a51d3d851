"""A small file system for one member, which can be filled without privileges.

It is a tmpfs in its own user and mount namespace, which a helper process keeps alive. Only
processes that enter the namespace see it, and it disappears when the last of them exits. Other
processes reach its files through `/proc`.
"""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from kvstore.testing.errors import FaultUnavailable

_SCRIPT = 'mount -t tmpfs -o "size=$1m" kvstore-test "$2" && echo ready && exec cat'
_BALLAST = "ballast"
_BLOCKS = (1 << 20, 1 << 12)


class SmallDisk:
    """A tmpfs that is mounted at `where` inside its namespace."""

    def __init__(self, where: Path, *, size_mib: int) -> None:
        """Mount the file system.

        Raises:
            FaultUnavailable: the machine does not allow it.
        """
        for tool in ("unshare", "nsenter"):
            if shutil.which(tool) is None:
                raise FaultUnavailable(f"a small disk needs {tool} (util-linux), which is missing")
        where.mkdir(parents=True, exist_ok=True)
        self.where = where
        unshare = ("unshare", "--user", "--map-root-user", "--mount", "--")
        self._holder = subprocess.Popen(
            [*unshare, "sh", "-c", _SCRIPT, "sh", str(size_mib), str(where)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        assert self._holder.stdout is not None
        if self._holder.stdout.readline() != b"ready\n":
            assert self._holder.stderr is not None
            why = self._holder.stderr.read().decode(errors="replace").strip()
            self.close()
            raise FaultUnavailable(f"a small disk cannot be mounted in a user namespace: {why}")

    def inside(self, command: Sequence[str]) -> list[str]:
        """Return the command line that runs `command` inside the namespace."""
        target = ("nsenter", "--target", str(self._holder.pid), "--user", "--mount")
        return [*target, "--preserve-credentials", "--", *command]

    @property
    def seen_from_outside(self) -> Path:
        """The path under which this process sees the file system."""
        return Path(f"/proc/{self._holder.pid}/root") / self.where.relative_to("/")

    def fill(self) -> None:
        """Use up all free space."""
        with (self.seen_from_outside / _BALLAST).open("ab", buffering=0) as ballast:
            for size in _BLOCKS:
                with contextlib.suppress(OSError):
                    while os.write(ballast.fileno(), bytes(size)):
                        pass

    def free(self) -> None:
        """Revert `fill`."""
        (self.seen_from_outside / _BALLAST).unlink(missing_ok=True)

    @property
    def is_full(self) -> bool:
        """Whether `fill` was called and `free` was not."""
        return (self.seen_from_outside / _BALLAST).exists()

    def close(self) -> None:
        """Stop the helper process; the file system disappears with the last process inside."""
        with contextlib.suppress(BrokenPipeError):
            self._holder.communicate()
