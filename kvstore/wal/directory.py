"""The WAL directory, in which the first I/O failure is permanent."""

from pathlib import Path
from typing import Final

from kvstore.base.errors import WalFailed
from kvstore.wal.disk import Disk

FAILURE_NAME: Final = "failed"
"""This file exists after a failed write or fsync, and holds the error message."""


class LogDirectory:
    """The directory of the WAL files. After `fail`, `check_usable` always raises.

    After a failed fsync the kernel may drop the dirty pages and report the next fsync as
    successful, so a retry proves nothing. The member stops instead, and recovers from the data
    known to be durable.
    """

    __slots__ = ("disk", "failure", "path")

    def __init__(self, path: Path, disk: Disk) -> None:
        self.path = path
        self.disk = disk
        self.failure = ""

    def check_usable(self) -> None:
        """Raise WalFailed if a write or a sync has failed."""
        if self.failure:
            raise WalFailed(self.failure)

    def fail(self, error: OSError) -> WalFailed:
        """Record a failure in memory and on disk, and return the error to raise. Thread-safe."""
        failure = f"{self.path}: {error}"
        if not self.failure:
            self.failure = failure
            try:
                record_failure(self.disk, self.path, failure)
            except OSError as second:
                failure = f"{failure} (and it could not be recorded: {second})"
        return WalFailed(failure)

    def recorded_failure(self) -> str:
        """Return the failure that an earlier run recorded, or an empty string."""
        if FAILURE_NAME not in self.disk.names(self.path):
            return ""
        text = self.disk.read(self.path / FAILURE_NAME).decode(errors="replace")
        return text or "a failure whose message was lost"

    def forget_failure(self) -> None:
        """Remove the record of the failure."""
        self.disk.unlink(self.path / FAILURE_NAME)
        self.disk.sync_directory(self.path)


def record_failure(disk: Disk, directory: Path, text: str) -> None:
    """Durably record in `directory` that a write or fsync there failed."""
    file = disk.create(directory / FAILURE_NAME)
    try:
        file.write(text.encode(), 0)
        file.sync()
    finally:
        file.close()
    disk.sync_directory(directory)
