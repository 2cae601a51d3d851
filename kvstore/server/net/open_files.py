"""Reserves file descriptors, so that clients cannot exhaust them."""

import contextlib
import resource

RESERVED_FROM_CLIENTS = 64
"""File descriptors that clients may not use, since the WAL, the backend and peers need some."""
RESERVED_FROM_PEERS = 32
"""File descriptors that the peer port leaves free."""


def raise_limit() -> None:
    """Raise the soft limit on open files to the hard limit, as Go does at startup."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):  # macOS rejects an unlimited value
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def has_free_descriptors(descriptor: int, *, reserved: int) -> bool:
    """Whether at least `reserved` descriptors are still free, now that `descriptor` is open.

    The kernel assigns the lowest free number, so a new descriptor shows how many are in use.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return soft == resource.RLIM_INFINITY or descriptor < soft - reserved
