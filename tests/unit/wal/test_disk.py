"""`RealDisk`, on the operating system's filesystem."""

import errno
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

import pytest

from kvstore.base import system_calls
from kvstore.base.limits import MIB
from kvstore.wal.disk import RealDisk
from tests.support.storage.page_cache import cached_pages, needs_page_cache


def test_a_partial_durable_write_is_completed_and_synced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[bytes] = []
    path = tmp_path / "log"

    def short_write(descriptor: int, buffers: Sequence[bytes], offset: int, flags: int) -> int:
        del flags
        return os.pwrite(descriptor, buffers[0][:3], offset)

    monkeypatch.setattr(os, "pwritev", short_write, raising=False)
    monkeypatch.setattr(system_calls, "sync_data", lambda _: synced.append(path.read_bytes()))
    file = RealDisk().create(path)
    file.write_durably(b"a record", 2)
    file.close()

    assert synced == [b"\0\0a record"]


def test_without_rwf_dsync_a_write_is_followed_by_a_sync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[bytes] = []
    path = tmp_path / "log"

    def unknown_flag(*_: object) -> int:
        raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))

    monkeypatch.setattr(os, "pwritev", unknown_flag, raising=False)
    monkeypatch.setattr(system_calls, "sync_data", lambda _: synced.append(path.read_bytes()))
    file = RealDisk().create(path)
    file.write_durably(b"a record", 0)
    file.close()

    assert synced == [b"a record"]


@needs_page_cache
def test_zeros_written_in_steps_leave_the_next_sync_nothing_to_write() -> None:
    with tempfile.NamedTemporaryFile(dir=Path.cwd()) as named:  # /tmp may be in memory
        file = RealDisk().open(Path(named.name))
        file.write_zeros(0, 3 * MIB, in_steps=True)
        file.close()
        assert cached_pages(named.fileno()).unwritten == 0


def test_a_durable_write_preserves_adjacent_bytes(tmp_path: Path) -> None:
    path = tmp_path / "log"
    file = RealDisk().create(path)
    file.write_zeros(0, 200_000)
    file.write_durably(b"one", 100_000)
    file.write_durably(b"two", 100_003)
    file.close()

    assert path.read_bytes() == bytes(100_000) + b"onetwo" + bytes(99_994)


@pytest.mark.skipif(not hasattr(os, "RWF_DSYNC"), reason="this Python lacks the flag")
def test_a_durable_write_falls_back_only_if_the_kernel_lacks_the_flag(tmp_path, monkeypatch):
    synced, errors, path = [], [errno.EIO, errno.EOPNOTSUPP], tmp_path / "log"

    def refuse(*_):
        raise OSError(errors.pop(), "injected")

    monkeypatch.setattr(os, "pwritev", refuse)
    monkeypatch.setattr(system_calls, "sync_data", lambda _: synced.append(path.read_bytes()))
    file = RealDisk().create(path)
    file.write_durably(b"first", 0)
    with pytest.raises(OSError, match="injected"):
        file.write_durably(b"second", 0)
    file.close()
    assert synced == [b"first"]
