"""Chooses the size of a keyspace's memory map, which cannot change while it is open.

A map takes addresses, not memory. They are scarce under `ulimit -v`, on some arm64 kernels, and in
emulators.
"""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import lmdb

from kvstore.backend.file_map import map_file
from kvstore.base import system_calls
from kvstore.base.errors import StorageFull
from kvstore.base.limits import GIB, MIB

_QUOTAS_PER_MAP: Final = 16
"""The quota leaves out the indexes, which can be six times as large, and pinned pages."""
_MAP_BYTES_AMPLE: Final = 1024 * GIB
_QUOTAS_PER_AMPLE_MAP: Final = 4
"""The factor beyond that size, so that a quota that is meant as "none" fits the address space."""
_PEERS_QUOTA_BYTES: Final = 2 * GIB
"""A member also applies what its peers admit, and they may have the default quota."""
_MAPS: Final = 4
"""LMDB and `CheckedFile` each map the file, and a defragmentation or a snapshot opens a second."""
_HEAP_BYTES: Final = 2 * GIB
"""The addresses that are left for the heap and for threads."""
_MARGIN_BYTES: Final = 64 * MIB


def wanted_map_bytes(quota_bytes: int, file_bytes: int = 0) -> int:
    """Return the size of the map where addresses are plentiful."""
    usual = min(_QUOTAS_PER_MAP * max(quota_bytes, _PEERS_QUOTA_BYTES), _MAP_BYTES_AMPLE)
    return max(usual, _QUOTAS_PER_AMPLE_MAP * max(quota_bytes, file_bytes))


def largest_map_bytes(file: Path, descriptor: int, quota_bytes: int) -> int:
    """Return the largest useful size at which two generations of a keyspace can be mapped.

    Raises:
        OSError: not even maps that hold the quota and the file fit, or the file cannot be mapped.
    """
    file_bytes = os.fstat(descriptor).st_size
    least = max(quota_bytes * 5 // 4, file_bytes) // MIB * MIB + _MARGIN_BYTES
    size = wanted_map_bytes(quota_bytes, file_bytes)
    while not _fits(descriptor, size):
        if size <= least:
            limit = system_calls.address_space_limit()
            has = "the system grants fewer" if limit is None else f"the limit is {_gib(limit)}"
            raise OSError(
                errno.ENOMEM,
                f"mmap: {file} ({_gib(file_bytes)}) needs {_gib(_MAPS * least + _HEAP_BYTES)} of "
                f"addresses beyond those in use, for a quota of {_gib(quota_bytes)}, and {has}. "
                "Raise `ulimit -v`; kvstored also needs less with a lower --quota-backend-bytes",
            )
        size = max(least, size * 3 // 4 // MIB * MIB)
    return size


@contextmanager
def mapping(file: Path, size: int) -> Iterator[None]:
    """Explain why the block could not map `file`.

    Raises:
        StorageFull: no addresses are left. Like a full disk, that fails only a new generation.
        OSError: the filesystem lacks what LMDB needs.
    """
    try:
        yield
    except (lmdb.Error, OSError) as error:  # only LMDB's message shows its error number
        if os.strerror(errno.ENOMEM) in str(error):
            raise StorageFull(
                f"mmap: no {_gib(size)} of addresses for {file}. Raise `ulimit -v`, or retry a "
                "minute after the last defragmentation or snapshot, when the old file is unmapped"
            ) from error
        for number in (errno.ENODEV, errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP):
            if isinstance(error, lmdb.Error) and (why := os.strerror(number)) in str(error):
                text = f"mdb_env_open: {why} (use a local filesystem with locks and memory maps)"
                raise OSError(number, text, str(file)) from error
        raise


def _fits(descriptor: int, size: int) -> bool:
    maps = []
    try:
        for length in (*[size] * _MAPS, _HEAP_BYTES):
            maps.append(map_file(descriptor, length))  # noqa: PERF401  # held until all exist
    except OSError as error:
        if error.errno != errno.ENOMEM:
            raise
        return False
    finally:
        maps.clear()
    return True


def _gib(size: int) -> str:
    return f"{size / GIB:.2f} GiB"
