"""A read-only memory map that is longer than its file, so that the file can grow under it.

Python's `mmap` refuses that, and mapping the file anew as it grows would fault all pages in again.
"""

import ctypes
import mmap
import os
import weakref
from typing import Protocol, cast

from kvstore.base import system_calls


class Mapped(Protocol):
    """Slices are copies. One that lies beyond the end of the file is a SIGBUS."""

    def __getitem__(self, part: slice, /) -> bytes:
        """Copy a part of the file."""
        ...


def map_file(descriptor: int, size: int) -> Mapped:
    """Map `size` bytes without readahead, until the result is no longer referenced.

    Raises:
        OSError: the address space has no room.
    """
    libc = system_calls.c_library()
    assert libc is not None, "Windows opens no keyspace"
    pointer, length, number = ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int
    libc.mmap.argtypes = (pointer, length, number, number, number, ctypes.c_int64)
    libc.mmap.restype = pointer
    address = pointer(libc.mmap(None, size, mmap.PROT_READ, mmap.MAP_SHARED, descriptor, 0))
    if address.value is None or address.value == pointer(-1).value:
        error = ctypes.get_errno()
        refusal = OSError(error, f"cannot map {size} bytes: {os.strerror(error)}")
        raise system_calls.failure("mmap", descriptor, refusal)
    system_calls.avoid_readahead(address.value, size)
    mapped = (ctypes.c_char * size).from_address(address.value)
    weakref.finalize(mapped, libc.munmap, address, length(size)).atexit = False
    return cast("Mapped", mapped)
