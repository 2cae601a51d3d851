"""Preallocates blocks for the data file, and releases those that stay unused."""

import os
from typing import Final

from kvstore.backend.disk_space import (
    allocate,
    allocated_bytes,
    can_allocate,
    can_share,
    free_bytes,
    own_bytes,
    write_in_place,
)
from kvstore.backend.prefetch import Prefetcher
from kvstore.base.errors import StorageFull
from kvstore.base.limits import MIB

_STRIDE_BYTES_MIN: Final = 8 * MIB
_STRIDE_BYTES_MAX: Final = 64 * MIB


class FileSpace:
    """Owns the blocks that are allocated beyond the last page of a data file."""

    def __init__(self, descriptor: int, bytes_max: int) -> None:
        """The caller closes `descriptor`. The file never grows beyond `bytes_max`.

        Raises:
            StorageFull: there is no space for the file's first block.
        """
        self._file = descriptor
        self._bytes_max = bytes_max
        self.can_preallocate = write_in_place(descriptor) and can_allocate(descriptor)
        """Whether preallocated blocks are actually used by later writes."""
        self._may_be_shared = can_share(descriptor)
        self._allocated = own_bytes(descriptor) if self.can_preallocate else 0
        """The file is known to have unshared blocks up to this offset."""
        self._peak = 0
        """The highest offset that was required since the last `release_unused`."""
        self.prefetcher = Prefetcher(descriptor)

    def is_ready(self, end: int) -> bool:
        """Whether the file is known to be writable up to `end`, without a system call."""
        if end > self._allocated or self._may_be_shared:
            return False
        self._peak = max(self._peak, end)
        return True

    def require(self, size: int, growth: int, kept_back: int, reserve: int) -> None:
        """Ensure that a file of `size` bytes can grow by `growth` and leave `kept_back` free.

        Extra blocks are preallocated only while `reserve` bytes stay free.

        Raises:
            StorageFull: the filesystem has too little space, or the file would be too long.
        """
        end = size + growth
        if self.is_ready(end):
            return
        if end > self._bytes_max:
            raise StorageFull(f"{end} bytes needed, map of {self._bytes_max}")
        free = free_bytes(self._file)
        if self._may_be_shared and self.can_preallocate and free < growth + kept_back:
            # A copy of the file, made at any time, may share the allocated blocks.
            self._allocated = own_bytes(self._file)
        missing = end - self._held(size)
        # A failed `fallocate` keeps the blocks that it got, so check the free space first.
        if missing > 0 and free < missing + kept_back:
            raise StorageFull(f"{missing + kept_back} bytes wanted, {free} free")
        if self.can_preallocate and end > self._allocated:
            stride = _stride(size)
            has_stride = missing > 0 and free >= missing + stride + reserve
            self._allocate(size, min(end + stride, self._bytes_max) if has_stride else end)
        self._peak = max(self._peak, end)

    def growth_max(self, size: int, kept_back: int) -> int:
        """Return how many bytes a file of `size` can grow while leaving `kept_back` free."""
        # Preallocated blocks count toward a shortfall in `kept_back`. Otherwise writes that may use
        # the reserve would allocate it, and others would then be admitted to fill it.
        growth = self._held(size) - size + free_bytes(self._file) - kept_back
        return min(max(growth, 0), self._bytes_max - size)

    def release_unused(self, size: int) -> None:
        """Release the blocks not required since the last call; `size` is the used size."""
        needed = max(self._peak, size)
        kept = needed + _stride(size)
        self._peak = 0
        if not self.can_preallocate or allocated_bytes(self._file) <= kept + _stride(size):
            return
        # Only a truncation that does not extend the file releases blocks beyond its end, and it
        # releases all of them. So first extend the file over the blocks that are still needed.
        length, needed = os.fstat(self._file).st_size, min(needed, self._allocated)
        if length < needed:
            length = needed
            os.ftruncate(self._file, length)
        kept = min(kept, length)
        os.ftruncate(self._file, kept)
        self._allocated = min(self._allocated, kept)

    def _held(self, size: int) -> int:
        """Return how many bytes of the file need no new blocks."""
        if not self.can_preallocate:
            return size
        if self._may_be_shared:
            return self._allocated
        # tmpfs does not list extents, so an earlier process's blocks show only in the total.
        return max(self._allocated, size, allocated_bytes(self._file))

    def _allocate(self, size: int, end: int) -> None:
        # Used pages have blocks, unless the file was copied with holes: allocate from the start.
        start = self._allocated
        is_large = start >= _STRIDE_BYTES_MAX
        allocate(self._file, start, end - start, is_longer=is_large)
        self._allocated = end
        if is_large:  # a smaller file cannot have many dirty pages
            self.prefetcher.blocks_allocated(size, end)


def _stride(size: int) -> int:
    """Return how much to preallocate, so that most transactions need no allocation."""
    return min(max(size // 8, _STRIDE_BYTES_MIN), _STRIDE_BYTES_MAX)
