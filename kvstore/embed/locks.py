"""The lock files by which the processes of a directory know of each other.

The kernel releases a lock when its last holder ends, however it ends, and a forked process holds
its parent's locks too. So no list of processes is needed.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kvstore.base.system_calls import try_lock, unlock


def open_lock(path: Path) -> int:
    """Return a new descriptor of a lock file."""
    return os.open(path, os.O_RDWR | os.O_CREAT, 0o600)


@contextmanager
def exclusively(path: Path) -> Iterator[bool]:
    """Hold a lock if it is free; yield whether it was."""
    descriptor = open_lock(path)
    try:
        yield try_lock(descriptor)
    finally:
        unlock(descriptor)  # closing is not enough if another thread has forked
        os.close(descriptor)


def is_held(path: Path) -> bool:
    """Whether any process holds a lock."""
    with exclusively(path) as is_free:
        return not is_free


class SharedLock:
    """A lock in an application, which may close all descriptors and reuse their numbers."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._opened: tuple[int, os.stat_result] | None = None

    def hold(self) -> bool:
        """Take the lock, or again if it was lost; False while it is held exclusively."""
        descriptor = self._descriptor()
        if descriptor is None or os.fstat(descriptor).st_nlink == 0:
            self.close()
            descriptor = open_lock(self._path)
            self._opened = descriptor, os.fstat(descriptor)
        return try_lock(descriptor, is_shared=True) and os.fstat(descriptor).st_nlink > 0

    def suspend(self) -> None:
        """Release the lock until the next `hold`, also for parents and children."""
        if (descriptor := self._descriptor()) is not None:
            unlock(descriptor)

    def close(self) -> None:
        """Release the lock for this process only."""
        descriptor, self._opened = self._descriptor(), None
        if descriptor is not None:
            os.close(descriptor)

    def _descriptor(self) -> int | None:
        if (opened := self._opened) is None:
            return None
        descriptor, file = opened
        try:
            return descriptor if os.path.samestat(os.fstat(descriptor), file) else None
        except OSError:  # it was closed
            return None
