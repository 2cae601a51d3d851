"""Keyspaces as LMDB environments, each in `<data-dir>/member/keyspace.<generation>/`."""

import logging
import os
import shutil
from collections.abc import Callable
from pathlib import Path

from kvstore.backend.address_space import wanted_map_bytes
from kvstore.backend.backend import Backend
from kvstore.backend.damage import NEXT_STEP
from kvstore.backend.disk_space import remove_in_steps, write_in_place
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.base.errors import CorruptKeyspace, KeyspaceDamaged, KeyspaceUnreadable
from kvstore.base.limits import Limits

logger = logging.getLogger(__name__)

_PREFIX = "keyspace."


class LmdbKeyspaces:
    """Implements `Keyspaces` with one subdirectory per generation."""

    def __init__(self, directory: Path, limits: Limits) -> None:
        self._directory = directory
        self._limits = limits
        self.adds_checksums = False
        self._map_bytes = 0
        """Chosen when the first generation is opened."""

    def generations(self) -> list[int]:
        """Return the generations that have a directory."""
        return sorted(
            int(path.name.removeprefix(_PREFIX))
            for path in self._directory.glob(f"{_PREFIX}[0-9]*")
        )

    def open(self, generation: int) -> LmdbBackend:
        """Open a generation, creating it if needed."""
        path = self._path(generation)
        self._create(path)
        try:
            backend = LmdbBackend(
                path,
                quota_bytes=self._limits.quota_bytes,
                reserve_bytes=self._limits.reserve_bytes,
                has_checksums=self.adds_checksums,
                map_bytes=self._map_bytes,
            )
        except (KeyspaceDamaged, KeyspaceUnreadable):
            raise
        except CorruptKeyspace as problem:
            raise CorruptKeyspace(f"{problem}. {NEXT_STEP}") from problem
        if not self._map_bytes and backend.map_bytes < wanted_map_bytes(self._limits.quota_bytes):
            logger.warning(
                "the address space limits the database file: at this size, the disk counts as full",
                extra={"bytes": backend.map_bytes, "fix": "raise `ulimit -v`"},
            )
        self._map_bytes = backend.map_bytes
        if backend.former_failure:
            logger.warning(
                "an earlier run ended with a failed sync", extra={"why": backend.former_failure}
            )
        if not backend.can_preallocate:
            logger.warning(
                "the filesystem cannot preallocate space: if it fills up, this member may stop",
                extra={"directory": str(path)},
            )
        return backend

    def copy(
        self, source: Backend, generation: int, proceed: Callable[[], None] = lambda: None
    ) -> LmdbBackend:
        """Copy an open keyspace into a new generation, and open the copy."""
        assert isinstance(source, LmdbBackend), "the source must be an LMDB keyspace"
        path = self._path(generation)
        self._create(path)
        try:
            source.copy_to(path, adds_checksums=self.adds_checksums, proceed=proceed)
            return self.open(generation)
        except BaseException:
            shutil.rmtree(path)  # frees its space now, not at the next start
            raise

    def remove(self, generation: int, *, in_steps: bool = False) -> None:
        """Remove the directory of a generation."""
        path = self._path(generation)
        if path.exists():
            if in_steps:
                remove_in_steps(path / DATA_FILE)
            shutil.rmtree(path)

    def _create(self, path: Path) -> None:
        """Create a generation's directory if it is missing."""
        if path.exists():
            return
        path.mkdir(parents=True)
        directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            write_in_place(directory)  # new files in the directory inherit the flag
        finally:
            os.close(directory)

    def _path(self, generation: int) -> Path:
        return self._directory / f"{_PREFIX}{generation}"
