"""Each optional system call may be missing or refused. A failed write is never taken for that."""

import ctypes
import errno
import fcntl
import mmap
import os
import resource
import socket
import sys
from contextlib import closing
from pathlib import Path

import pytest

from kvstore.backend.directory_lock import lock_directory
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.schema import Tree
from kvstore.base import system_calls
from kvstore.base.limits import MIB
from kvstore.base.write_back import sync_in_steps
from kvstore.wal.disk import RealDisk
from tests.support.features import needs_proc
from tests.support.simulated.manual_clock import ManualClock

WRITES = ["fallocate", "fdatasync", "msync", "posix_fallocate", "pwritev", "sync_file_range"]
HINTS = ["ioctl", "madvise", "memfd_create", "mmap", "posix_fadvise", "symlink"]
MISSING = 0


@pytest.fixture
def refuse(monkeypatch: pytest.MonkeyPatch):
    """Make a call fail, in Python's modules and in the C library."""

    def install(name: str, number: int) -> None:
        library = system_calls.c_library()

        def in_python(*_: object, **__: object) -> None:
            raise OSError(number, os.strerror(number))

        def in_c(*_: object) -> int:
            ctypes.set_errno(number)
            return -1

        class Library:
            def __getattr__(self, asked: str) -> object:
                if asked != name or asked == "mmap":  # the keyspace's own map is not optional
                    return getattr(library, asked)
                return None if number == MISSING else in_c

        monkeypatch.setattr(system_calls, "c_library", Library)
        for module in (os, fcntl, mmap, resource):
            if hasattr(module, name):
                monkeypatch.setattr(module, name, in_python)
                if number == MISSING:
                    monkeypatch.delattr(module, name)

    return install


def write_a_log(directory: Path) -> None:
    with closing(RealDisk().create(directory / "log")) as file:
        file.allocate(MIB // 8)
        file.write_durably(b"entry", 0)
        file.sync()
    assert (directory / "log").read_bytes() == b"entry".ljust(MIB // 8, b"\0")


@pytest.mark.parametrize(
    ("name", "number"),
    [
        *((name, number) for name in WRITES for number in (MISSING, errno.ENOSYS, errno.EPERM)),
        *((name, number) for name in HINTS for number in (MISSING, errno.EIO)),
    ],
)
def test_data_are_stored_without_the_call(tmp_path: Path, refuse, name: str, number: int) -> None:
    refuse(name, number)
    write_a_log(tmp_path)
    with closing(LmdbBackend(tmp_path / "1", quota_bytes=MIB, has_checksums=True)) as backend:
        backend.reserve(100, 1)
        txn = backend.begin_write()
        txn.put(Tree.KEYS, b"key", b"value")
        txn.commit()
        backend.save()
        backend.copy_to(tmp_path / "2")
    for generation in "12":
        with (
            closing(LmdbBackend(tmp_path / generation, quota_bytes=MIB)) as backend,
            closing(backend.begin_read()) as view,
        ):
            assert view.get(Tree.KEYS, b"key") == b"value"


@pytest.mark.parametrize("name", ["sync_file_range", "msync", "mmap"])
def test_a_file_that_cannot_be_synced_in_steps_is_synced_whole(
    tmp_path: Path, refuse, monkeypatch, name: str
) -> None:
    refuse(name, errno.ENOSYS)
    synced: list[int] = []
    monkeypatch.setattr(system_calls, "sync_data", synced.append)
    with (tmp_path / "file").open("w+b", buffering=0) as file:
        sync_in_steps(file.fileno(), file.write(b"data"), ManualClock())
        assert synced == [file.fileno()]


@pytest.mark.parametrize(
    ("name", "call"),
    [
        ("fallocate", lambda file: system_calls.allocate(file, 0, 1)),
        ("fdatasync", system_calls.sync_data),
        ("msync", lambda file: system_calls.sync_range(file, 0, 1)),
        ("posix_fallocate", lambda file: system_calls.preallocate(file, 1)),
        ("pwritev", lambda file: system_calls.write_durably(file, b"x", 0)),
        ("sync_file_range", lambda file: sync_in_steps(file, 1, ManualClock())),
    ],
)
def test_a_failed_write_is_fatal_and_names_the_call(
    tmp_path: Path, refuse, monkeypatch, name: str, call
) -> None:
    for offered in (name, "RWF_DSYNC"):
        monkeypatch.setattr(os, offered, 0, raising=False)
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    refuse(name, errno.EIO)
    with (tmp_path / "file").open("w+b", buffering=0) as file:
        file.write(b"data")
        with pytest.raises(OSError, match=f"{name}2?: {os.strerror(errno.EIO)}"):
            call(file.fileno())


@needs_proc
def test_a_filesystem_without_locks_gets_the_call_the_file_and_the_way_out(
    tmp_path, refuse
) -> None:
    refuse("flock", errno.ENOLCK)
    with pytest.raises(OSError, match=r"flock: .*use a local filesystem.*keyspace\.lock"):
        lock_directory(tmp_path)


@pytest.mark.parametrize("number", [MISSING, errno.EPERM])
@pytest.mark.parametrize(
    ("name", "call", "result"),
    [
        ("adjtimex", system_calls.is_clock_synchronized, None),
        ("getrlimit", system_calls.address_space_limit, None),
        ("getrlimit", system_calls.open_files_limit, sys.maxsize),
        ("malloc_trim", system_calls.trim_heap, None),
        ("mallopt", lambda: system_calls.tune_allocator(0, 0), None),
        ("register_at_fork", lambda: system_calls.after_fork(print), None),
        ("sched_getaffinity", system_calls.usable_processors, os.cpu_count()),
        ("sched_yield", system_calls.yield_processor, None),
        ("setrlimit", system_calls.raise_open_files_limit, None),
    ],
)
def test_a_call_about_the_process_has_a_default(refuse, name, call, result, number) -> None:
    refuse(name, number)
    assert call() == result


def test_socket_options_may_be_refused() -> None:
    closed = socket.socket()
    closed.close()
    system_calls.tune_tcp(closed, "TCP_KEEPIDLE", 1)
    assert system_calls.peer_pid(closed) == 0
