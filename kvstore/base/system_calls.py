"""System calls that not every Python or platform offers, each with a fallback.

The functions of `os` depend on how Python was built: conda-forge builds against an old C library,
and macOS has neither `fdatasync` nor `posix_fallocate`. So this module tests for each function, not
for the platform.
"""

import errno
import fcntl
import os
from typing import Final

_ZEROS_BYTES: Final = 64 * 1024
_MFD_CLOEXEC: Final = 1
_UNSUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)
"""Errors that mean that the filesystem does not support an operation."""


def sync(descriptor: int) -> None:
    """Make a file or a directory durable, with its metadata.

    On macOS `fsync` leaves the data in the drive's cache, and only `F_FULLFSYNC` flushes that.
    """
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Make a file's content and length durable, but not necessarily its timestamps."""
    if hasattr(os, "fdatasync") and not hasattr(fcntl, "F_FULLFSYNC"):
        os.fdatasync(descriptor)
    else:
        sync(descriptor)


def preallocate(descriptor: int, size: int) -> None:
    """Extend a file to at least `size` bytes and allocate the blocks; existing data is kept."""
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(descriptor, 0, size)
        except OSError as error:  # musl, unlike glibc, does not fall back to writing zeros
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    length = os.fstat(descriptor).st_size
    while length < size:
        length += os.pwrite(descriptor, bytes(min(_ZEROS_BYTES, size - length)), length)


def evict_from_cache(descriptor: int) -> None:
    """Hint that a file's clean pages may leave the page cache."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def read_into_cache(descriptor: int, offset: int, size: int) -> None:
    """Load `size` bytes of a file into the page cache, and wait until they are there."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(descriptor, offset, size, os.POSIX_FADV_WILLNEED)
        os.pread(descriptor, 1, offset + size - 1)  # waits for the last page
    else:
        os.pread(descriptor, size, offset)


def memory_file(name: str) -> int | None:
    """Create a file that exists only in memory; return its descriptor, or None if none can."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    import ctypes  # noqa: PLC0415  # every command would pay for the import

    create = getattr(ctypes.CDLL(None), "memfd_create", None)
    descriptor: int = -1 if create is None else create(name.encode(), _MFD_CLOEXEC)
    return None if descriptor < 0 else descriptor


def usable_processors() -> int:
    """Return the number of CPUs that this process may run on."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def yield_processor() -> None:
    """Yield the CPU to another runnable process."""
    if hasattr(os, "sched_yield"):
        os.sched_yield()
