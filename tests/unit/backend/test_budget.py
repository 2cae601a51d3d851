"""How transactions find pages on a small disk, and when space is released."""

from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.backend.schema import Tree
from kvstore.base.errors import CheckpointPending, StorageFull
from kvstore.base.limits import GIB, MIB
from tests.support.features import PAGE_SCALE, needs_fallocate
from tests.support.storage.limited_disk import LimitedDisk

KEYS = [b"%06d" % number for number in range(10_000)]
VALUE = bytes(400)


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> LimitedDisk:
    return LimitedDisk(monkeypatch, 100 * MIB)


@pytest.fixture
def backend(tmp_path: Path, disk: LimitedDisk) -> Iterator[LmdbBackend]:
    opened = LmdbBackend(tmp_path, quota_bytes=GIB)
    write(opened, KEYS)
    checkpoint(opened)
    yield opened
    opened.close()


def write(backend: LmdbBackend, keys: list[bytes], value: bytes = VALUE) -> None:
    txn = backend.begin_write()
    txn.put_many(Tree.KEYS, [(key, value) for key in keys])
    try:
        backend.reserve_written()
    except StorageFull:
        txn.abort()
        raise
    txn.commit()


def checkpoint(backend: LmdbBackend) -> None:
    begun = backend.begin_checkpoint()
    begun.make_durable()
    begun.finish()


def allocated(backend: LmdbBackend) -> int:
    return (backend.directory / DATA_FILE).stat().st_blocks * 512


def fill(disk: LimitedDisk, backend: LmdbBackend) -> None:
    """Leave less space than a copy of the tree needs, counting preallocated blocks."""
    disk.capacity = backend.size_bytes + MIB
    backend._budget._space.release_unused(0)
    backend._budget._space._allocated = backend.size_bytes
    with (backend.directory / DATA_FILE).open("r+b") as file:
        file.truncate(backend.size_bytes)


@needs_fallocate
def test_free_pages_count_once_a_checkpoint_has_released_them(
    backend: LmdbBackend, disk: LimitedDisk
) -> None:
    write(backend, KEYS)
    write(backend, KEYS)
    fill(disk, backend)
    with pytest.raises(StorageFull):
        write(backend, KEYS)
    assert backend.has_space(0, 100, 0), "a request is admitted, and waits"
    assert backend.needs_checkpoint
    with pytest.raises(CheckpointPending):
        backend.reserve(0, 1, may_use_reserve=True)
    checkpoint(backend)
    size = backend.size_bytes
    backend.reserve(0, 1, may_use_reserve=True)
    write(backend, KEYS)
    assert backend.size_bytes == size


def test_a_checkpoint_releases_the_pages_of_the_last_commit_too(backend: LmdbBackend) -> None:
    write(backend, KEYS)
    checkpoint(backend)
    size = backend.size_bytes
    write(backend, KEYS)
    assert backend.size_bytes < size + MIB
    assert backend.peek().count(Tree.META) == 0


@needs_fallocate
def test_pages_that_a_reader_pins_do_not_count(backend: LmdbBackend, disk: LimitedDisk) -> None:
    reader = backend.begin_read()
    write(backend, KEYS)
    write(backend, KEYS)
    checkpoint(backend)
    fill(disk, backend)
    with pytest.raises(StorageFull):
        write(backend, KEYS)
    reader.close()
    write(backend, KEYS)


def test_pages_that_are_released_during_a_transaction_do_not_count_for_it(
    backend: LmdbBackend, disk: LimitedDisk
) -> None:
    write(backend, KEYS)
    write(backend, KEYS)
    fill(disk, backend)
    txn = backend.begin_write()
    txn.put_many(Tree.KEYS, [(key, VALUE) for key in KEYS])
    checkpoint(backend)
    with pytest.raises(StorageFull):
        backend.reserve_written()
    disk.capacity = GIB
    backend.reserve_written()
    txn.commit()


def test_overflow_values_must_fit_at_the_end_of_the_file(
    backend: LmdbBackend, disk: LimitedDisk
) -> None:
    write(backend, KEYS)
    write(backend, KEYS)
    checkpoint(backend)
    fill(disk, backend)
    assert backend.has_space(100_000, 1, 0)
    assert not backend.has_space(MIB, 1, 0)


@needs_fallocate
def test_blocks_that_were_not_needed_are_released(backend: LmdbBackend) -> None:
    backend.reserve(30 * MIB, 1)
    backend.release_unused()
    assert allocated(backend) > 60 * MIB, "an entry that is on its way may still need them"
    backend.release_unused()
    assert allocated(backend) <= backend.size_bytes + 9 * MIB
    write(backend, KEYS)


def test_blocks_that_an_earlier_process_has_allocated_are_released(tmp_path: Path) -> None:
    backend = LmdbBackend(tmp_path, quota_bytes=GIB)
    backend.reserve(100 * MIB, 1)
    backend.close()
    backend = LmdbBackend(tmp_path, quota_bytes=GIB)
    backend.release_unused()
    assert allocated(backend) <= 9 * MIB
    backend.close()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_no_commit_takes_more_than_was_reserved(backend: LmdbBackend, seed: int) -> None:
    """With readers and checkpoints, and any mix of puts, deletes and overflow values."""
    rng, space = Random(seed), backend._budget._space
    readers = []
    for _ in range(40):
        txn = backend.begin_write()
        for _ in range(rng.randint(1, 3)):
            first, count = rng.randrange(len(KEYS)), rng.choice((1, 30, 1000))
            keys = rng.choice((KEYS[first : first + count], rng.sample(KEYS, count)))
            value = bytes(rng.choice((0, 400, 1990, 2100, 9000 if count < 1000 else 10)))
            tree, deletes = rng.choice((Tree.KEYS, Tree.LEASE_KEYS)), rng.random() < 0.4
            for key in keys:
                txn.delete(tree, key) if deletes else txn.put(tree, key, value)
        space._peak = space._allocated = 0  # so that the free pages are counted each time
        backend.reserve_written()
        txn.commit()
        assert backend.size_bytes <= space._peak
        if rng.random() < 0.5:
            checkpoint(backend)
        if rng.random() < 0.2:
            readers.append(backend.begin_read())
        elif readers:
            readers.pop(0).close()
    for reader in readers:
        reader.close()


@needs_fallocate
def test_blocks_of_the_shared_transaction_are_not_released(backend: LmdbBackend) -> None:
    backend.reserve(2 * MIB, 1)
    txn = backend.begin_write(is_short=True)
    txn.put(Tree.KEYS, b"long", bytes(2 * MIB))
    txn.commit()
    backend.reserve(30 * MIB, 1)
    backend.release_unused()
    backend.release_unused()
    reserved = allocated(backend)
    assert backend.size_bytes <= reserved < 30 * MIB


@needs_fallocate
def test_a_short_write_that_ends_the_shared_transaction_has_its_space(tmp_path: Path) -> None:
    """It copies pages that the shared transaction added, which no earlier estimate included."""
    backend = LmdbBackend(tmp_path, quota_bytes=GIB)
    keys = [b"%06d" % number for number in range(10_000)]
    backend.reserve(0, 0)
    txn = backend.begin_write(is_short=True)
    txn.put_many(Tree.KEYS, [(key, bytes(1500)) for key in keys])
    backend.reserve_written()
    txn.commit()
    backend.reserve(50_000, 4000, may_use_reserve=True)
    reserved = allocated(backend)
    txn = backend.begin_write(is_short=True)
    txn.put_many(Tree.KEYS, [(key, b"") for key in keys[:8000:2]])
    txn.commit()
    assert backend.size_bytes <= reserved
    backend.close()


@needs_fallocate
def test_a_delete_does_not_rely_on_pages_that_may_be_released_after_it_begins(
    backend: LmdbBackend, disk: LimitedDisk
) -> None:
    """When more space is free than pinned, no transaction waits for the checkpoint."""
    write(backend, KEYS[:5000])
    fill(disk, backend)
    disk.capacity += 4 * MIB
    backend.reserve(0, 1, may_use_reserve=True)
    assert not backend.has_space(0, 0, len(KEYS))
    checkpoint(backend)
    assert backend.has_space(0, 0, len(KEYS))


@needs_fallocate
def test_pages_released_while_the_shared_transaction_is_open_count(
    backend: LmdbBackend, disk: LimitedDisk
) -> None:
    write(backend, KEYS)
    write(backend, KEYS)
    fill(disk, backend)
    begun = backend.begin_checkpoint()
    backend.reserve(0, 1)
    txn = backend.begin_write(is_short=True)
    txn.put(Tree.KEYS, KEYS[0], VALUE)
    txn.commit()
    begun.make_durable()
    begun.finish()
    assert backend.has_space(0, 500, 0)


@needs_fallocate
def test_an_emptied_store_accepts_writes_and_is_copied_with_less_than_half_the_reserve(
    tmp_path: Path, disk: LimitedDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    backend = LmdbBackend(tmp_path / "full", quota_bytes=GIB, reserve_bytes=64 * MIB)
    write(backend, KEYS)
    txn = backend.begin_write()
    for key in KEYS:
        txn.delete(Tree.KEYS, key)
    txn.commit()
    checkpoint(backend)
    fill(disk, backend)
    assert backend.has_space(100, 1, 0)
    assert not backend.has_space(100_000, 1, 0), "overflow values leave the log some space"
    disk.capacity += 20 * MIB
    assert backend.has_space(100_000, 1, 0)
    monkeypatch.setattr("kvstore.backend.lmdb_backend.free_bytes", lambda _: 20 * MIB)
    backend.copy_to(tmp_path / "copy")
    backend.close()


def test_writes_that_are_admitted_one_by_one_leave_the_reserve(
    tmp_path: Path, disk: LimitedDisk
) -> None:
    unit, size = MIB * PAGE_SCALE, 100_000 * PAGE_SCALE
    disk.capacity = 40 * unit
    backend = LmdbBackend(tmp_path, quota_bytes=GIB, reserve_bytes=30 * unit)
    keys = iter(KEYS)
    while backend.has_space(size, 1, 0):
        if backend.needs_checkpoint:
            checkpoint(backend)
        backend.reserve(2 * size, 2, may_use_reserve=True)  # several are applied together
        write(backend, [next(keys)], bytes(size))
    assert 8 * unit < allocated(backend) < 12 * unit
    backend.close()
