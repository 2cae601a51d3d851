"""Real LMDB keyspaces for simulated machines, whose files are damaged as by a power failure.

The same happens when a volume fails and is remounted; in that case the `run` file is one that
earlier versions trust.

Each page written since the last fsync ends up as its synced version, its latest version, any
version in between, or torn at a 512-byte boundary. Sometimes the meta pages are new while all
others are old, and the end of the file may be missing or garbage. Side files are synced as they are
written, so they are unaffected.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from unittest.mock import patch

import lmdb

from kvstore.backend.checkpoint import RUN_FILE, PinnedCheckpoint
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.base import failpoint
from kvstore.base.limits import KIB, Limits
from kvstore.member.lmdb_keyspaces import LmdbKeyspaces
from kvstore.simulation.fakes.disk import SECTOR
from kvstore.simulation.fakes.host import PowerCut
from tests.support.storage.data_files import trusted_by_former_versions

PAGE = 4096
CUT_POINTS = ("checkpoint_before_sync", "checkpoint_before_save", "checkpoint_after_save")
_SHARED_PAGES_MAX = (0, 0, 100, 8192)
"""The more often LMDB commits, the sooner it reuses pages."""
_MODES = ("any", "any", "torn", "new", "old", "new metas")


class DataFile:
    """What the disk may hold of a data file: each page as last synced, and its later versions."""

    def __init__(self, backend: "ImagedBackend") -> None:
        self._backend = backend
        self.synced: list[bytes] = []
        self.versions: list[list[bytes]] = []
        self.record_sync()

    def record_sync(self) -> None:
        """Record that all writes so far are durable."""
        self.synced = self._pages()
        self.versions = [[] for _ in self.synced]

    def record_write(self) -> None:
        """Record a transaction that was committed to the page cache."""
        for number, page in enumerate(self._pages()):
            if number == len(self.versions):
                self.versions.append([])
            known = self.versions[number]
            if page != (known[-1] if known else self._synced_page(number)):
                known.append(page)

    def image(self, rng: Random) -> bytes:
        """Return a state in which a power failure could leave the file now."""
        mode = rng.choice(_MODES)
        data = b"".join(self._after_cut(n, mode, rng) for n in range(len(self.versions)))
        ending = rng.choice(("as it is", "short", "long"))
        if ending == "short":
            data = data[: max(len(self.synced) * PAGE, rng.randrange(len(data) + 1))]
        elif ending == "long":
            data += rng.randbytes(SECTOR) * rng.randrange(40)
        return data

    def _after_cut(self, number: int, mode: str, rng: Random) -> bytes:
        possible = [self._synced_page(number), *self.versions[number]]
        if mode == "new" or (mode == "new metas" and number < 2):
            return possible[-1]
        if mode in {"old", "new metas"}:
            return possible[0]
        if mode == "any" and rng.random() < 0.7:
            return rng.choice(possible)
        sectors = range(0, PAGE, SECTOR)
        return b"".join(rng.choice(possible)[start : start + SECTOR] for start in sectors)

    def _synced_page(self, number: int) -> bytes:
        return self.synced[number] if number < len(self.synced) else bytes(PAGE)

    def _pages(self) -> list[bytes]:
        with (self._backend.directory / DATA_FILE).open("rb") as file:
            data = file.read(self._backend.size_bytes)
        return [data[start : start + PAGE] for start in range(0, len(data), PAGE)]


class _TrackedCheckpoint:
    """A checkpoint that records its fsync, and that a power failure can interrupt."""

    def __init__(self, inner: PinnedCheckpoint, of: "ImagedBackend") -> None:
        self._inner = inner
        self._of = of

    def make_durable(self) -> None:
        with self._of.points_armed():
            self._inner.make_durable()

    def finish(self) -> None:
        self._inner.finish()

    def abandon(self) -> None:
        self._inner.abandon()


class ImagedBackend(LmdbBackend):
    """An LMDB backend that tracks its data file page by page."""

    def __init__(self, directory: Path, keyspaces: "PowerCutKeyspaces", limits: Limits) -> None:
        super().__init__(directory, quota_bytes=limits.quota_bytes, reserve_bytes=0)
        self._keyspaces = keyspaces
        self._release_pin(None)
        self.data_file = DataFile(self)

    def _commit(self, txn: "lmdb.Transaction[bytes]") -> None:
        super()._commit(txn)
        self.data_file.record_write()

    def begin_checkpoint(self) -> PinnedCheckpoint:
        checkpoint = super().begin_checkpoint()
        self._release_pin(checkpoint)
        return _TrackedCheckpoint(checkpoint, self)  # type: ignore[return-value]  # same interface

    @contextmanager
    def points_armed(self) -> Iterator[None]:
        """Record a checkpoint's fsync, and allow a power failure at any of its failpoints."""
        goes_at = self._keyspaces.point_of_cut()

        def reached(point: str) -> Callable[[], None]:
            def act() -> None:
                if point == "checkpoint_before_save":
                    self.data_file.record_sync()
                if point == goes_at:
                    raise PowerCut

            return act

        for point in CUT_POINTS:
            failpoint.arm(point, reached(point))
        try:
            yield
        finally:
            for point in CUT_POINTS:
                failpoint.disarm(point)

    def _release_pin(self, checkpoint: PinnedCheckpoint | None) -> None:
        """In the control experiment, drop the pin that makes checkpoints safe."""
        if self._keyspaces.is_pinned:
            return
        self._checkpointer._pinned.abort()
        if checkpoint is not None:
            checkpoint._pin.abort()


class PowerCutKeyspaces(LmdbKeyspaces):
    """One machine's keyspaces; a replacement for `SimKeyspaces`."""

    def __init__(self, directory: Path, limits: Limits, rng: Random, *, is_pinned: bool) -> None:
        super().__init__(directory, limits)
        directory.mkdir()
        self.is_pinned = is_pinned
        self.is_cutting = False
        """Whether a power failure is imminent, and so may interrupt a checkpoint."""
        self.images = 0
        self._rng = rng
        self._open: dict[int, ImagedBackend] = {}

    def open(self, generation: int) -> LmdbBackend:
        backend = ImagedBackend(self._path(generation), self, self._limits)
        backend.shared_pages_max = self._rng.choice(_SHARED_PAGES_MAX)
        self._open[generation] = backend
        return backend

    def remove(self, generation: int, *, in_steps: bool = False) -> None:
        self._open.pop(generation, None)
        super().remove(generation, in_steps=in_steps)

    def point_of_cut(self) -> str:
        """Return the failpoint of the current checkpoint at which the power fails, if any."""
        return self._rng.choice(("", *CUT_POINTS)) if self.is_cutting else ""

    def kill(self) -> None:
        """Kill the process; the page cache survives."""
        for backend in self._open.values():
            backend.close()
        self._open.clear()

    def crash(self) -> None:
        """Cut the power: replace each data file with a state that it could be left in."""
        images = {generation: each.data_file for generation, each in self._open.items()}
        self.kill()
        for generation, data_file in images.items():
            directory = self._path(generation)
            if directory.exists():
                self.images += 1
                (directory / DATA_FILE).unlink()
                (directory / DATA_FILE).write_bytes(data_file.image(self._rng))
                is_volume_lost = self._rng.random() < 0.5
                run = trusted_by_former_versions(directory / DATA_FILE)
                (directory / RUN_FILE).write_bytes(run if is_volume_lost else b"a boot\n")

    def fill(self, *, is_full: bool) -> None:
        """Full disks are not simulated here."""

    def fail_syncs(self, *, syncs_fail: bool) -> None:
        """Failed fsyncs are not simulated here."""


@contextmanager
def small_data_files() -> Iterator[None]:
    """Make data files preallocate little disk space."""
    with patch.multiple(
        "kvstore.backend.file_space", _STRIDE_BYTES_MIN=64 * KIB, _STRIDE_BYTES_MAX=64 * KIB
    ):
        yield
