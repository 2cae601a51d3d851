import mmap
import os
import tempfile
from pathlib import Path

import pytest

from kvstore.base.limits import GIB, KIB, MIB
from kvstore.base.write_back import piece_bytes, sync_in_steps, write_back
from tests.support.features import needs_sync_file_range
from tests.support.simulated.manual_clock import ManualClock
from tests.support.storage.page_cache import cached_pages, needs_page_cache


@needs_page_cache
def test_after_a_write_back_the_sync_has_nothing_left_to_write() -> None:
    with tempfile.NamedTemporaryFile(dir=Path.cwd()) as file:  # /tmp may be in memory
        os.pwrite(file.fileno(), b"x" * 3 * MIB, 0)
        assert cached_pages(file.fileno()).unwritten
        write_back(file.fileno(), 3 * MIB)
        assert cached_pages(file.fileno()).unwritten == 0


@needs_sync_file_range
def test_a_failed_write_back_raises() -> None:
    read_end, write_end = os.pipe()
    os.close(write_end)
    with pytest.raises(OSError, match="Illegal seek"):
        write_back(read_end, 1)
    os.close(read_end)


@needs_page_cache
def test_a_sync_in_steps_writes_the_first_bytes_and_leaves_the_others() -> None:
    with tempfile.NamedTemporaryFile(dir=Path.cwd()) as file:
        os.pwrite(file.fileno(), b"x" * 40 * MIB, 0)
        sync_in_steps(file.fileno(), 36 * MIB, ManualClock())
        assert 0 < cached_pages(file.fileno()).unwritten <= 4 * MIB // mmap.PAGESIZE
        sync_in_steps(file.fileno(), 40 * MIB, ManualClock())
        assert cached_pages(file.fileno()).unwritten == 0


@pytest.mark.parametrize(
    ("size", "taken_s", "expected"),
    [
        (10 * MIB, 0.0, 512 * KIB),
        (1000 * MIB, 0.0, MIB),
        (10 * GIB, 3.9, 2 * MIB),
        (10 * GIB, 4.0, 4 * MIB),
        (10 * GIB, 12.0, 16 * MIB),
        (10 * GIB, 86_400.0, 10 * GIB),
    ],
)
def test_pieces_are_small_until_the_sync_is_late(size: int, taken_s: float, expected: int) -> None:
    assert piece_bytes(size, taken_s) == expected
