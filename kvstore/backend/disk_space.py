"""System calls that preallocate, write and remove large files.

`fallocate` detects a full disk at a time of our choosing, not in the middle of a commit. The Linux
call is used directly: the C library's `posix_fallocate` would fall back to writing zeros, which
reserves nothing on a filesystem that allocates new blocks for each overwrite.

Later writes can rely only on allocated blocks that the file owns exclusively. Copy-on-write
filesystems (btrfs) allocate new blocks for each write; others (XFS) do so for blocks that the file
shares with a reflink copy, such as `cp` creates.
"""

import errno
import os
from collections.abc import Iterable
from pathlib import Path
from struct import Struct
from typing import BinaryIO, Final

from kvstore.base import system_calls
from kvstore.base.full_disk import translate_disk_full
from kvstore.base.limits import MIB
from kvstore.base.system_calls import control_file
from kvstore.base.write_back import write_back

_CLONE: Final = 0x40049409
_GET_FLAGS, _SET_FLAGS = 0x80086601, 0x40086602
_NO_COPY_ON_WRITE: Final = 0x00800000
_FLAGS: Final = Struct("@l")
_EXTENTS: Final = 0xC020660B
"""FICLONE, FS_IOC_GETFLAGS, FS_IOC_SETFLAGS, FS_NOCOW_FL and FS_IOC_FIEMAP."""
_EXTENTS_PER_CALL: Final = 256
_EXTENTS_HEADER: Final = Struct("=QQIIII")
"""Start, length, flags, number of extents returned, number of extents requested."""
_EXTENT: Final = Struct("=Q8xQ16xI12x")
"""Offset, length, flags."""
_LAST, _NOT_OWN = 0x0001, 0x0002 | 0x0004 | 0x2000
"""Extent flags: the last extent; an extent that is delayed, of unknown location, or shared."""
_SETTLED_BYTES = 4 * MIB
_FREED_BYTES = 4 * MIB
_BLOCK_BYTES = 512
"""The unit of `st_blocks` on every filesystem."""


def can_allocate(descriptor: int) -> bool:
    """Whether the file's filesystem supports `fallocate`; if so, this allocates one block.

    Raises:
        StorageFull: there is no space for that block.
    """
    with translate_disk_full():
        return system_calls.allocate(descriptor, 0, 1)


def allocate(descriptor: int, offset: int, size: int, *, is_longer: bool = False) -> None:
    """Allocate blocks for [offset, offset + size), without changing existing data.

    With `is_longer`, the file size is extended to cover them, so that they can be read.

    Raises:
        StorageFull: the filesystem or the quota has too little space.
        OSError: any other failure.
    """
    with translate_disk_full():
        if not system_calls.allocate(descriptor, offset, size, is_longer=is_longer):
            refusal = OSError(errno.EOPNOTSUPP, "refused, although it worked before")
            raise system_calls.failure("fallocate", descriptor, refusal)


def write_in_place(descriptor: int) -> bool:
    """Disable copy-on-write for a file; return whether writes will overwrite its blocks in place.

    `descriptor` is an empty file, or a directory whose future files inherit the setting.
    Copy-on-write filesystems accept the flag only on empty files.
    """
    flags = bytearray(_FLAGS.size)
    error = control_file(descriptor, _GET_FLAGS, flags)
    (current,) = _FLAGS.unpack(flags)
    if not error and not current & _NO_COPY_ON_WRITE:
        error = control_file(descriptor, _SET_FLAGS, _FLAGS.pack(current | _NO_COPY_ON_WRITE))
        error = error or control_file(descriptor, _GET_FLAGS, flags)
    if error:
        # A filesystem that has no such flag always overwrites. Other errors tell nothing.
        return error in system_calls.REFUSALS and error != errno.EPERM
    return bool(_FLAGS.unpack(flags)[0] & _NO_COPY_ON_WRITE)


def can_share(descriptor: int) -> bool:
    """Whether files of this filesystem can share their blocks with copies."""
    # Cloning a file onto itself fails with EINVAL only where cloning is supported.
    return control_file(descriptor, _CLONE, descriptor) in {0, errno.EINVAL}


def own_bytes(descriptor: int) -> int:
    """Return the length of the file's prefix that is in unshared blocks; 0 if unknown."""
    own = 0
    while True:
        query = bytearray(_EXTENTS_HEADER.size + _EXTENTS_PER_CALL * _EXTENT.size)
        _EXTENTS_HEADER.pack_into(query, 0, own, (1 << 64) - 1 - own, 0, 0, _EXTENTS_PER_CALL, 0)
        if control_file(descriptor, _EXTENTS, query):
            return 0
        extents = _EXTENTS_HEADER.unpack_from(query)[3]
        for number in range(extents):
            place = _EXTENTS_HEADER.size + number * _EXTENT.size
            start, size, flags = map(int, _EXTENT.unpack_from(query, place))
            if start > own or flags & _NOT_OWN:
                return own
            own = start + size
            if flags & _LAST:
                return own
        if not extents:
            return own


def allocated_bytes(descriptor: int) -> int:
    """Return the size of a file's allocated blocks, including those beyond its end."""
    return os.fstat(descriptor).st_blocks * _BLOCK_BYTES


def free_bytes(descriptor: int) -> int:
    """Return the available space on the filesystem of a file."""
    status = os.fstatvfs(descriptor)
    return status.f_bavail * status.f_frsize


def write_through(file: BinaryIO, pieces: Iterable[bytes]) -> int:
    """Durably write a large file that will not be read soon; return its size.

    The data is flushed and evicted from the page cache as it is written, so that it neither
    displaces other cached data nor causes a burst of disk writes.

    Raises:
        OSError: the disk failed.
    """
    size = settled = 0
    descriptor = file.fileno()
    for piece in pieces:
        file.write(piece)
        size += len(piece)
        if size - settled >= _SETTLED_BYTES:
            file.flush()
            write_back(descriptor, size, start=settled)
            system_calls.evict_from_cache(descriptor)
            settled = size
    file.flush()
    write_back(descriptor, size, start=settled)
    system_calls.sync(descriptor)
    system_calls.evict_from_cache(descriptor)
    return size


def remove_in_steps(path: Path) -> None:
    """Remove a large file without stalling other writers. May take a second per GiB.

    A filesystem mounted with `discard` blocks all writes while it discards freed blocks, so the
    file is truncated a few MiB at a time.
    """
    with path.open("r+b") as file:
        size = allocated_bytes(file.fileno())  # the rest is a hole
        while size > _FREED_BYTES:
            size -= _FREED_BYTES
            os.ftruncate(file.fileno(), size)
    path.unlink()
