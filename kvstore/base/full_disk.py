"""Distinguishes a full disk, which is recoverable once space is freed, from a failed one."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from kvstore.base.errors import StorageFull

FULL: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
"""No free blocks, user or project quota exceeded, and file size limit exceeded."""

MAKE_SPACE: Final = "make space on the disk"


def is_full(error: OSError) -> bool:
    """Whether `error` means that the disk is out of space; any other error is a disk failure."""
    return error.errno in FULL


@contextmanager
def translate_disk_full(what: str = "") -> Iterator[None]:
    """Translate out-of-space errors into `StorageFull`. Use only around steps that can be retried.

    `what` is prefixed to the system's message.
    """
    try:
        yield
    except OSError as error:
        if is_full(error):
            raise StorageFull(f"{what}: {error}" if what else str(error)) from error
        raise
