"""Reserves file descriptors, so that clients cannot exhaust them."""

import errno

from kvstore.base import system_calls

RESERVED_FROM_CLIENTS = 64
"""File descriptors that clients may not use, since the WAL, the backend and peers need some."""
RESERVED_FROM_PEERS = 32
"""File descriptors that the peer port leaves free."""
_LIMIT_MIN = RESERVED_FROM_CLIENTS + 32
"""A member opens nearly 32 files for itself, so with fewer it would refuse every client."""


def raise_limit() -> None:
    """Raise the limit on open files as far as allowed; raise OSError if that is too few."""
    system_calls.raise_open_files_limit()
    if (limit := system_calls.open_files_limit()) < _LIMIT_MIN:
        why = f"setrlimit: {limit} open files are allowed, and a member needs {_LIMIT_MIN}"
        raise OSError(errno.EMFILE, f"{why} plus one per client. Raise `ulimit -n`")


def has_free_descriptors(descriptor: int, *, reserved: int) -> bool:
    """Whether at least `reserved` descriptors are still free, now that `descriptor` is open.

    The kernel assigns the lowest free number, so a new descriptor shows how many are in use.
    """
    return descriptor < system_calls.open_files_limit() - reserved
