"""Marks for tests that need what some systems lack. Each is found out by trying it."""

import mmap
import os
import socket
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from kvstore.backend.disk_space import can_allocate, write_in_place
from kvstore.base.system_calls import write_range

PAGE_BYTES = min(mmap.PAGESIZE, 32 * 1024)
"""Of a new LMDB file. Tests derive their sizes from it."""
PAGE_SCALE = PAGE_BYTES // 4096
"""Multiplies a size, so that it takes the same number of pages on every machine."""


def _needs(what: str, attempt: Callable[[], object]) -> pytest.MarkDecorator:
    try:
        works = attempt() is not False
    except (OSError, AttributeError):
        works = False
    return pytest.mark.skipif(not works, reason=f"this system lacks {what}")


def _preallocate() -> bool:
    with tempfile.TemporaryFile() as file:
        return write_in_place(file.fileno()) and can_allocate(file.fileno())


def _write_range() -> bool:
    with tempfile.TemporaryFile() as file:
        return write_range(file.fileno(), 0, 1)


def _bind(family: socket.AddressFamily, address: object) -> None:
    with socket.socket(family) as probe:
        probe.bind(address)


needs_proc = _needs("/proc", Path("/proc/self/status").read_text)
needs_fallocate = _needs("fallocate", _preallocate)
needs_sync_file_range = _needs("sync_file_range", _write_range)
needs_o_path = _needs("O_PATH", lambda: os.close(os.open("/", os.O_PATH)))
needs_peer_credentials = _needs("SO_PEERCRED", lambda: socket.SO_PEERCRED)
needs_loopback_range = _needs("127.0.0.2", lambda: _bind(socket.AF_INET, ("127.0.0.2", 0)))
needs_abstract_sockets = _needs(
    "abstract sockets", lambda: _bind(socket.AF_UNIX, f"\0{os.urandom(8).hex()}")
)
