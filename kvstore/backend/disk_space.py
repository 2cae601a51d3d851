"""A large file's blocks and pages: allocated before use, written, fetched and freed in pieces.

`fallocate` finds out that a disk is full at a moment of our choosing, and not in the middle of a
commit. The call is Linux's own: the C library's `posix_fallocate` would fall back to writing zeros,
which a filesystem without allocation would store again at each overwrite.

Later writes can only count on allocated blocks that are the file's own. Filesystems that copy on
write (btrfs) take new blocks for each write; others (XFS) do so for blocks that the file shares
with a copy, as `cp` makes it there.
"""

import ctypes
import errno
import fcntl
import os
import sys
from collections.abc import Iterable
from pathlib import Path
from struct import Struct
from typing import BinaryIO, Final

from kvstore.base import system_calls
from kvstore.base.full_disk import refusing_full
from kvstore.base.limits import MIB
from kvstore.base.write_back import c_library, write_back

_UNSUPPORTED = {errno.EOPNOTSUPP, errno.ENOSYS}
_UNKNOWN_REQUEST = {errno.EOPNOTSUPP, errno.ENOTTY, errno.ENOSYS, errno.EINVAL}
_CLONE: Final = 0x40049409
_GET_FLAGS, _SET_FLAGS = 0x80086601, 0x40086602
_NO_COPY_ON_WRITE: Final = 0x00800000
_FLAGS: Final = Struct("@l")
_EXTENTS: Final = 0xC020660B
"""FICLONE, FS_IOC_GETFLAGS, FS_IOC_SETFLAGS, FS_NOCOW_FL and FS_IOC_FIEMAP."""
_EXTENTS_ASKED: Final = 256
_EXTENTS_HEAD: Final = Struct("=QQIIII")
"""From, length, flags, extents found, extents asked for."""
_EXTENT: Final = Struct("=Q8xQ16xI12x")
"""Offset, length, flags."""
_LAST, _NOT_OWN = 0x0001, 0x0002 | 0x0004 | 0x2000
"""The file's last extent; extents without a place yet (delayed, unknown), or with a shared one."""
_KEEP_SIZE = 1
_SETTLED_BYTES = 4 * MIB
_FREED_BYTES = 4 * MIB
_BLOCK_BYTES = 512
"""The unit of `st_blocks` on every filesystem."""


def _fallocate(descriptor: int, mode: int, offset: int, size: int) -> int:
    """Return 0 or the error number."""
    if sys.platform != "linux":
        return errno.ENOSYS
    call = c_library().fallocate
    call.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]
    while call(descriptor, mode, offset, size) != 0:
        number = ctypes.get_errno()
        if number != errno.EINTR:
            return number
    return 0


def can_allocate(descriptor: int) -> bool:
    """Whether the file's filesystem knows `fallocate`; if so, this allocates one block.

    Raises:
        StorageFull: there is no room for that block.
    """
    number = _fallocate(descriptor, _KEEP_SIZE, 0, 1)
    if number in _UNSUPPORTED:
        return False
    _raise(number)
    return True


def allocate(descriptor: int, offset: int, size: int, *, is_longer: bool = False) -> None:
    """Give the file blocks for [offset, offset + size); its data stay.

    `is_longer`: it ends after them then, and can be read up to there.

    Raises:
        StorageFull: the filesystem or the quota has less.
        OSError: anything else.
    """
    _raise(_fallocate(descriptor, 0 if is_longer else _KEEP_SIZE, offset, size))


def write_in_place(descriptor: int) -> bool:
    """Ask that writes overwrite a file's blocks; return whether they will.

    `descriptor` is an empty file, or a directory for the files that will be made in it. Filesystems
    that copy on write make an exception only for files that are empty.
    """
    flags = bytearray(_FLAGS.size)
    try:
        fcntl.ioctl(descriptor, _GET_FLAGS, flags)
        (found,) = _FLAGS.unpack(flags)
        if found & _NO_COPY_ON_WRITE:
            return True
        fcntl.ioctl(descriptor, _SET_FLAGS, _FLAGS.pack(found | _NO_COPY_ON_WRITE))
        fcntl.ioctl(descriptor, _GET_FLAGS, flags)
    except OSError as error:
        if error.errno in _UNKNOWN_REQUEST:
            return True  # the filesystem has no such flag: it always overwrites
        raise
    return bool(_FLAGS.unpack(flags)[0] & _NO_COPY_ON_WRITE)


def can_share(descriptor: int) -> bool:
    """Whether files of this filesystem can share their blocks with copies."""
    try:
        # Cloning a file onto itself fails with EINVAL, but with another error where no file can be.
        fcntl.ioctl(descriptor, _CLONE, descriptor)
    except OSError as error:
        return error.errno == errno.EINVAL
    return True


def own_bytes(descriptor: int) -> int:
    """Return how many of a file's first bytes are in blocks of its own; 0 if unknown."""
    own = 0
    while True:
        asked = bytearray(_EXTENTS_HEAD.size + _EXTENTS_ASKED * _EXTENT.size)
        _EXTENTS_HEAD.pack_into(asked, 0, own, (1 << 64) - 1 - own, 0, 0, _EXTENTS_ASKED, 0)
        try:
            fcntl.ioctl(descriptor, _EXTENTS, asked)
        except OSError as error:
            if error.errno in _UNKNOWN_REQUEST:
                return 0
            raise
        found = _EXTENTS_HEAD.unpack_from(asked)[3]
        for number in range(found):
            place = _EXTENTS_HEAD.size + number * _EXTENT.size
            start, size, flags = map(int, _EXTENT.unpack_from(asked, place))
            if start > own or flags & _NOT_OWN:
                return own
            own = start + size
            if flags & _LAST:
                return own
        if not found:
            return own


def allocated_bytes(descriptor: int) -> int:
    """Return how many bytes a file's blocks have, those beyond its end included."""
    return os.fstat(descriptor).st_blocks * _BLOCK_BYTES


def free_bytes(descriptor: int) -> int:
    """Return how many bytes could be written now to the filesystem of a file."""
    status = os.fstatvfs(descriptor)
    return status.f_bavail * status.f_frsize


def _raise(number: int) -> None:
    if number:
        with refusing_full():
            raise OSError(number, os.strerror(number))


def write_through(file: BinaryIO, pieces: Iterable[bytes]) -> int:
    """Write a large file durably that nobody will read soon; return its size.

    Its data go to the disk at once and leave the page cache, so that others keep their memory and
    the disk never gets much to do at a time.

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
    """Remove a large file while others write. May take a second per GiB.

    A filesystem that tells the disk what is free (mounted with `discard`) keeps all writes waiting
    until that is done: 170 ms for 512 MiB at once, 10 ms in steps.
    """
    with path.open("r+b") as file:
        size = allocated_bytes(file.fileno())  # the rest is a hole
        while size > _FREED_BYTES:
            size -= _FREED_BYTES
            os.ftruncate(file.fileno(), size)
    path.unlink()
