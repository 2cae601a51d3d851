"""Inspects the kernel's page cache for a file."""

import ctypes
import errno
from typing import NamedTuple

import pytest

from tests.support.programs import refuse_in_quick_tier

needs_page_cache = pytest.mark.needs
"""The counts depend on the kernel, the filesystem and the rest of the machine's writes."""

CACHESTAT = 451
"""The system call's number, which is the same on all architectures (Linux 6.5)."""


class CachedPages(NamedTuple):
    """Pages of one file."""

    cached: int
    unwritten: int
    """Pages that are not yet written to disk."""


def cached_pages(descriptor: int) -> CachedPages:
    """Return a file's page counts; skip the test if the kernel does not support that."""
    refuse_in_quick_tier("the page cache")
    found = (ctypes.c_uint64 * 5)()
    whole_file = (ctypes.c_uint64 * 2)(0, 0)
    call = ctypes.CDLL(None, use_errno=True).syscall
    if call(CACHESTAT, descriptor, whole_file, found, 0):
        if ctypes.get_errno() == errno.ENOSYS:
            pytest.skip("the kernel has no cachestat")
        raise OSError(ctypes.get_errno(), "cachestat")
    cached, dirty, in_writeback, _, _ = found
    return CachedPages(cached, dirty + in_writeback)
