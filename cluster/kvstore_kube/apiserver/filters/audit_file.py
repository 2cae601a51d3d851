"""Appends to the audit log, and rotates it with the file names that kube-apiserver uses."""

import gzip
import logging
import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import BinaryIO

from kvstore.base.clock import Clock

logger = logging.getLogger(__name__)

STANDARD_OUTPUT = "-"
_STAMP = "%Y-%m-%dT%H-%M-%S.%f"
_DAY_S = 86_400


@dataclass(frozen=True, slots=True, kw_only=True)
class Rotation:
    """When the log is rotated, and which old logs are kept. 0 means no limit."""

    size_bytes_max: int
    backups_max: int
    age_days_max: int
    compresses: bool


class AuditFile:
    """An open audit log, which only its owner can read. A line is never split between files."""

    def __init__(self, path: str, rotation: Rotation, clock: Clock) -> None:
        """Open or create the log; `-` is standard output.

        Raises:
            OSError: that is not possible.
        """
        self._path = None if path == STANDARD_OUTPUT else Path(path).absolute()
        self._rotation = rotation
        self._clock = clock
        self._tidier = ThreadPoolExecutor(1, "audit-log")
        self._file = self._opened()

    def _opened(self) -> BinaryIO:
        if self._path is None:
            return os.fdopen(os.dup(sys.stdout.fileno()), "wb", buffering=0)
        self._path.parent.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        return os.fdopen(descriptor, "ab", buffering=0)

    def write(self, line: bytes) -> None:
        """Append a line, without buffering.

        Raises:
            OSError: for example, the disk is full.
        """
        limit = self._rotation.size_bytes_max
        if self._path is not None and limit:
            size = os.fstat(self._file.fileno()).st_size
            if size and size + len(line) > limit:
                self._rotate(self._path)
        while line:
            line = line[self._file.write(line) :]

    def close(self) -> None:
        """Close the log, and wait until old ones are compressed."""
        self._file.close()
        self._tidier.shutdown()

    def _rotate(self, path: Path) -> None:
        now = datetime.fromtimestamp(self._clock.unix(), UTC)
        while any(_backup(path, now, suffix).exists() for suffix in ("", ".gz")):
            now += timedelta(milliseconds=1)
        with suppress(FileNotFoundError):  # someone else has moved it
            path.rename(_backup(path, now))
        full, self._file = self._file, self._opened()
        full.close()
        self._tidier.submit(self._tidy, path, now)

    def _tidy(self, path: Path, now: datetime) -> None:
        """Delete and compress old logs."""
        rotation = self._rotation
        try:
            for rank, (rotated, backup) in enumerate(_backups(path), start=1):
                age_days = (now - rotated).total_seconds() / _DAY_S
                if 0 < rotation.backups_max < rank or 0 < rotation.age_days_max < age_days:
                    backup.unlink()
                elif rotation.compresses and backup == _backup(path, rotated):
                    _compress(backup)
        except OSError as error:
            logger.warning("old audit logs are left as they are", extra={"error": str(error)})


def _backup(path: Path, rotated: datetime, suffix: str = "") -> Path:
    return path.with_name(f"{path.stem}-{rotated.strftime(_STAMP)[:-3]}{path.suffix}{suffix}")


def _backups(path: Path) -> list[tuple[datetime, Path]]:
    """Return the old logs with the times of their rotation, from the newest."""
    found = []
    for other in path.parent.iterdir():
        stamp = other.name.removesuffix(".gz").removesuffix(path.suffix)
        try:
            rotated = datetime.strptime(stamp[len(path.stem) + 1 :], _STAMP).replace(tzinfo=UTC)
        except ValueError:
            continue  # not an old log
        if other in (_backup(path, rotated), _backup(path, rotated, ".gz")):
            found.append((rotated, other))
    return sorted(found, reverse=True)


def _compress(backup: Path) -> None:
    packed = backup.with_name(f"{backup.name}.gz")
    packed.touch(mode=0o600)
    with backup.open("rb") as source, gzip.open(packed, "wb") as target:
        shutil.copyfileobj(source, target)
    backup.unlink()
