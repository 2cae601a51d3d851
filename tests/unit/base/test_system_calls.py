"""The fallbacks give the same guarantees as the system calls that they replace."""

import errno
import fcntl
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kvstore.base import system_calls
from tests.support.features import needs_proc

FULL_SYNC = 51
SYNCS = [system_calls.sync, system_calls.sync_data]


@pytest.fixture
def descriptor(tmp_path: Path) -> Iterator[int]:
    with (tmp_path / "file").open("w+b", buffering=0) as file:
        file.write(b"data")
        yield file.fileno()


def like_macos(monkeypatch: pytest.MonkeyPatch, error: int = 0) -> list[str]:
    """Emulate F_FULLFSYNC, failing with `error`; return the list of successful syncs."""
    synced: list[str] = []

    def control(_descriptor: int, request: int) -> None:
        assert request == FULL_SYNC
        if error:
            raise OSError(error, os.strerror(error))
        synced.append("full")

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", FULL_SYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.setattr(os, "fsync", lambda _: synced.append("fsync"))
    return synced


@pytest.mark.parametrize("sync", SYNCS)
@pytest.mark.parametrize(("error", "used"), [(0, "full"), (errno.ENOTSUP, "fsync")])
def test_a_sync_flushes_the_drive_where_the_filesystem_can(
    monkeypatch: pytest.MonkeyPatch,
    descriptor: int,
    sync: Callable[[int], None],
    error: int,
    used: str,
) -> None:
    synced = like_macos(monkeypatch, error)
    sync(descriptor)
    assert synced == [used]


@pytest.mark.parametrize("sync", SYNCS)
def test_a_failed_full_sync_is_not_hidden_by_a_weaker_one(
    monkeypatch: pytest.MonkeyPatch, descriptor: int, sync: Callable[[int], None]
) -> None:
    like_macos(monkeypatch, errno.EIO)
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        sync(descriptor)


def test_without_fdatasync_data_are_still_synced(
    monkeypatch: pytest.MonkeyPatch, descriptor: int
) -> None:
    synced: list[int] = []
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.setattr(os, "fsync", synced.append)
    system_calls.sync_data(descriptor)
    assert synced == [descriptor]


def unsupported(*_: int) -> None:
    raise OSError(errno.EOPNOTSUPP, "the filesystem has no fallocate")


@pytest.mark.parametrize("has_function", [False, True])
@pytest.mark.parametrize("size", [2, 200_001])
def test_without_fallocate_a_file_gets_its_blocks_and_keeps_its_data(
    monkeypatch: pytest.MonkeyPatch, descriptor: int, size: int, *, has_function: bool
) -> None:
    monkeypatch.delattr(os, "posix_fallocate", raising=False)
    if has_function:
        monkeypatch.setattr(os, "posix_fallocate", unsupported, raising=False)
    system_calls.preallocate(descriptor, size)
    assert os.pread(descriptor, 300_000, 0) == b"data".ljust(size, b"\0")
    assert os.fstat(descriptor).st_blocks * 512 >= size


@needs_proc
def test_a_python_without_memfd_create_still_has_files_in_memory(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with system_calls.memory_file("secret") as path:
        assert Path(path).readlink().name.startswith("memfd:secret")
        assert not os.get_inheritable(int(Path(path).name))
