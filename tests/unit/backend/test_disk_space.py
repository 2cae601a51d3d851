import os
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kvstore.backend.disk_space import (
    allocate,
    can_allocate,
    remove_in_steps,
    write_through,
)
from kvstore.backend.prefetch import prefetch, usable_memory_bytes
from kvstore.base.limits import GIB, MIB
from tests.support.storage.page_cache import cached_pages, needs_page_cache

PAGE = os.sysconf("SC_PAGE_SIZE")


@needs_page_cache
def test_writing_a_backup_keeps_dirty_pages_and_cache_use_low() -> None:
    with tempfile.NamedTemporaryFile(dir=Path.cwd()) as file:
        unwritten, cached = [], []

        def pieces() -> Iterator[bytes]:
            for number in range(200):
                yield bytes([number]) * 100_000
                pages = cached_pages(file.fileno())
                unwritten.append(pages.unwritten * PAGE)
                cached.append(pages.cached * PAGE)

        assert write_through(file, pieces()) == 20_000_000  # type: ignore[arg-type]
        assert max(unwritten) < 5 * MIB
        assert max(cached) < 10 * MIB  # the page cache may keep a whole folio
        assert cached_pages(file.fileno()).unwritten == 0
        file.seek(0)
        assert file.read() == b"".join(bytes([number]) * 100_000 for number in range(200))


@needs_page_cache
def test_prefetched_data_is_in_the_page_cache() -> None:
    with tempfile.NamedTemporaryFile(dir=Path.cwd()) as file:
        os.pwrite(file.fileno(), b"x" * 3 * MIB, 0)
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert cached_pages(file.fileno()).cached < 3 * MIB // PAGE
        prefetch(file.fileno(), 3 * MIB, is_enough=lambda: True)
        assert cached_pages(file.fileno()).cached < 3 * MIB // PAGE
        prefetch(file.fileno(), 3 * MIB)
        assert cached_pages(file.fileno()).cached == 3 * MIB // PAGE


@needs_page_cache
def test_writing_to_prefetched_blocks_dirties_single_pages() -> None:
    with tempfile.NamedTemporaryFile(dir=Path.cwd()) as file:
        descriptor = file.fileno()
        if not can_allocate(descriptor):
            pytest.skip("the filesystem cannot allocate blocks")
        allocate(descriptor, 0, MIB, is_longer=True)
        prefetch(descriptor, MIB)
        os.pwrite(descriptor, b"x" * (MIB // 4), 0)
        os.fsync(descriptor)
        assert cached_pages(descriptor).unwritten == 0
        os.pwrite(descriptor, b"y", 0)
        assert cached_pages(descriptor).unwritten == 1


def test_a_container_limit_caps_the_usable_memory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    machine = os.sysconf("SC_PHYS_PAGES") * PAGE
    limit = tmp_path / "memory.max"
    monkeypatch.setattr("kvstore.backend.prefetch._CONTAINER_LIMIT", limit)
    assert usable_memory_bytes() == machine
    for content, usable in (("max\n", machine), (f"{64 * MIB}\n", 64 * MIB)):
        limit.write_text(content)
        assert usable_memory_bytes() == usable


def test_a_large_file_is_removed_in_steps_that_skip_its_hole(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "large"
    blocks = []
    with path.open("wb") as file:
        file.write(b"x" * 20 * MIB)
        file.truncate(64 * GIB)

    def truncate(
        descriptor: int, size: int, cut: Callable[[int, int], None] = os.ftruncate
    ) -> None:
        cut(descriptor, size)
        blocks.append(os.fstat(descriptor).st_blocks * 512)

    monkeypatch.setattr(os, "ftruncate", truncate)
    remove_in_steps(path)
    assert not path.exists()
    assert len(blocks) == 4
    freed = [before - after for before, after in zip([20 * MIB, *blocks], blocks, strict=False)]
    assert max(freed) <= 5 * MIB
