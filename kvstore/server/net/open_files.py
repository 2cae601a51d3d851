"""Keeps room in the table of open files, so that clients cannot fill it."""

import contextlib
import resource

RESERVED_FROM_CLIENTS = 64
"""Places that no client gets: the log, the keyspace and the peers need some."""
RESERVED_FROM_PEERS = 32
"""Places that the peer port always leaves free."""


def raise_limit() -> None:
    """Raise the limit of open files as far as the process may, as Go does at its start."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):  # macOS refuses an unlimited one
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def has_room(descriptor: int, *, reserved: int) -> bool:
    """Whether at least `reserved` places are free, now that this file is open.

    The kernel gives the lowest free number, so this one tells how full the table is.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return soft == resource.RLIM_INFINITY or descriptor < soft - reserved
