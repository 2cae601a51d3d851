"""LMDB can reuse as many free pages as it needs, but not all that a checkpoint released."""

from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE, free_lists, free_pages, read_metas
from kvstore.backend.schema import Tree
from kvstore.base.limits import GIB
from tests.support.features import PAGE_SCALE

KEYS = 60_000
"""With their values, these keys fill about 4,000 pages."""
VALUE_BYTES = 250 * PAGE_SCALE
ALLOWANCE = 200
PUTS_TOGETHER = 10


class Filled:
    """A keyspace whose commits are small relative to its size, as with ten million keys."""

    def __init__(self, directory: Path) -> None:
        self.backend = backend = LmdbBackend(directory, quota_bytes=GIB)
        backend.shared_pages_max = ALLOWANCE
        self._rng = Random(1)
        txn = backend.begin_write()
        txn.append_many(
            Tree.KEYS, [(b"%08d" % number, bytes(VALUE_BYTES)) for number in range(KEYS)]
        )
        txn.commit()
        backend.save()

    def put(self, count: int, *, value_bytes: int = VALUE_BYTES, keys: int = KEYS) -> None:
        """Overwrite random keys in short transactions."""
        for _ in range(count // PUTS_TOGETHER):
            self.backend.reserve(PUTS_TOGETHER * value_bytes, PUTS_TOGETHER)
            txn = self.backend.begin_write(is_short=True)
            for _ in range(PUTS_TOGETHER):
                txn.put(Tree.KEYS, b"%08d" % self._rng.randrange(keys), bytes(value_bytes))
            txn.commit()

    @property
    def pins(self) -> list[int]:
        """Return the commits that readers pin."""
        rows = [line.split() for line in self.backend.env.readers().splitlines()[1:]]
        return [int(row[-1]) for row in rows if row[-1] != "-"]

    def free(self) -> tuple[int, int]:
        """Return the number of reusable free pages, and the number of all free pages."""
        path = self.backend.directory / DATA_FILE
        meta = max(read_metas(path), key=lambda meta: meta.txn_id)
        oldest = min(self.pins)
        with path.open("rb") as file:
            lists = list(free_lists(file.fileno(), meta))
            assert [freed.txn_id for freed in lists] == sorted(freed.txn_id for freed in lists)
            in_reach = sum(freed.pages for freed in lists if freed.txn_id < oldest)
            return in_reach, len(free_pages(file.fileno(), meta))


@pytest.fixture
def filled(tmp_path: Path) -> Iterator[Filled]:
    keyspace = Filled(tmp_path)
    yield keyspace
    keyspace.backend.close()


def test_pages_released_by_a_checkpoint_become_reusable_gradually(filled: Filled) -> None:
    filled.put(1500)
    filled.backend.save()
    size = filled.backend.size_bytes
    for _ in range(10):
        filled.put(100)
        in_reach, free = filled.free()
        assert free > 1500
        assert in_reach < 2 * ALLOWANCE
    assert filled.backend.size_bytes == size, "each commit found enough"


@pytest.mark.slow
def test_the_file_does_not_grow_from_checkpoint_to_checkpoint(filled: Filled) -> None:
    sizes = []
    for _ in range(12):
        filled.put(1000)
        filled.backend.save()
        sizes.append(filled.backend.size_bytes)
    assert sizes[-1] < 1.02 * sizes[2]


def test_commits_that_freed_little_do_not_hold_up_those_that_need_much(filled: Filled) -> None:
    filled.put(2000, keys=1)
    filled.put(1000)
    filled.backend.save()
    size = filled.backend.size_bytes
    filled.put(800)
    assert filled.backend.size_bytes == size


def test_throttling_stops_once_half_of_the_file_is_free(filled: Filled) -> None:
    filled.put(5000)
    filled.backend.save()
    filled.put(100)
    in_reach, free = filled.free()
    assert in_reach > 0.9 * free
    assert len(filled.pins) == 1, "the checkpoint's"


@pytest.mark.slow
def test_long_values_can_use_all_contiguous_free_pages(filled: Filled) -> None:
    for _ in range(30):
        filled.put(500)
        filled.put(20, value_bytes=100_000, keys=20)
        filled.backend.save()
    assert filled.backend.size_bytes < 1.7 * filled.backend.live_bytes


@pytest.mark.slow
def test_pins_leave_slots_for_readers(filled: Filled) -> None:
    filled.put(300)
    filled.put(20_000, keys=1)
    assert len(filled.pins) == 256 + 1, "and the checkpoint's"
