"""The C kernel for tests, and a generated keyspace that it and its Python model can both read."""

import importlib.util
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cache
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest

from kvstore import kernel
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import GIB
from kvstore.mvcc import RangeQuery
from tests.support.storage.keyspace import Keyspace
from tools import build_kernel
from tools.compile_modules import missing_toolchain

EXTENSION = "KVSTORE_TEST_KERNEL"
"""The variable that names a special build to test."""


@cache
def built_kernel() -> kernel.Native:
    """Return the installed kernel, or else compile one, which takes two seconds."""
    if EXTENSION in os.environ:
        return _load(Path(os.environ[EXTENSION]))
    if kernel.native is not None:
        return kernel.native
    if (missing := missing_toolchain()) is not None:
        pytest.skip(missing)
    with TemporaryDirectory() as tree:
        return _load(build_kernel.build(Path(tree)))


def _load(path: Path) -> kernel.Native:
    spec = importlib.util.spec_from_file_location("kvstore.kernel._native", path)
    return importlib.util.module_from_spec(spec)


def use(backend: LmdbBackend, native: kernel.Native | None) -> None:
    """Read with this kernel from now on; with None, in Python."""
    backend._checks.file.native = native


@contextmanager
def opened(directory: Path, native: kernel.Native | None) -> Iterator[Keyspace]:
    with closing(LmdbBackend(directory, quota_bytes=GIB, has_checksums=True)) as backend:
        use(backend, native)
        yield Keyspace(backend)


class Generator:
    """Draws writes and queries for one keyspace."""

    def __init__(self, seed: int, *, has_long_keys: bool) -> None:
        self.random = random = Random(seed)
        padding = random.choice((0, 20, 400))  # long keys make a small tree three levels deep
        self.keys = [b"%03d" % number + b"k" * random.randint(0, padding) for number in range(400)]
        self.keys += [b"\x00", b"\xff", b"1" * 479]
        if has_long_keys:
            self.keys += [stem * size for stem in (b"2", b"\xff") for size in (480, 481, 1000)]

    def write(self, writer, requests: int) -> None:
        random = self.random
        for _ in range(requests):
            for _ in range(random.choice((1, 1, 1, 5))):
                key = random.choice(self.keys[:3] if random.random() < 0.2 else self.keys)
                if random.random() < 0.01:
                    writer.delete_range(KeyRange(key, key[:2] + b"\xff"))
                elif random.random() < 0.1:
                    writer.delete_range(KeyRange.single(key))
                else:
                    size = random.choice((0, 1, 100, 100, 450, 1000, 1000, 2100, 4067, 9000))
                    writer.put(key, random.randbytes(size), random.choice((0, 0, 7, -7, 1 << 62)))
            writer.end_request()

    def fill(self, keyspace: Keyspace, requests: int) -> None:
        """Write, and perhaps compact, with or without removing the garbage."""
        for number in range(3):
            keyspace.backend.splits_values = number > 0  # as after a rise of the cluster version
            with keyspace.request() as writer:
                self.write(writer, requests // 3)
        if self.random.random() < 0.6:
            keyspace.compact(self.random.randint(1, keyspace.store.revision))
            for _ in range(self.random.choice((0, 1, 5))):
                if (removal := keyspace.store.removal()) is not None:
                    txn = keyspace.backend.begin_write()
                    removal.step(txn, 300)
                    txn.commit()

    def range(self) -> KeyRange:
        random = self.random
        start, end = sorted(random.choice(self.keys)[: random.choice((2, 2000))] for _ in range(2))
        everything = KeyRange(b"\x00", None)
        bounded = (KeyRange(start, end), KeyRange(start, None), KeyRange(end, start))
        return random.choice((everything, everything, KeyRange.single(start), *bounded))

    def query(self, oldest: int, current: int) -> RangeQuery:
        random = self.random

        def sometimes(share: float, value: int) -> int:
            return value if random.random() < share else 0

        names = ("min_mod", "max_mod", "min_create", "max_create")
        options = {
            f"{name}_revision": sometimes(0.1, random.randint(-1, current)) for name in names
        }
        revision = sometimes(0.5, random.randint(max(oldest, 1), current))
        if revision > max(oldest, 1) and random.random() < 0.2:
            options["changes_seen"] = random.randint(1, 4)
        return RangeQuery(
            keys=self.range(),
            revision=revision,
            limit=sometimes(0.6, random.choice((-1, 1, 1, 2, 50, 300, (1 << 63) - 1))),
            sort_order=random.randrange(3),
            sort_target=sometimes(0.5, random.randrange(5)),
            keys_only=random.random() < 0.3,
            count_only=random.random() < 0.1,
            **options,
        )
