"""Reserves file descriptors, so that clients cannot exhaust them."""

from kvstore.base import system_calls

RESERVED_FROM_CLIENTS = 64
"""File descriptors that clients may not use, since the WAL, the backend and peers need some."""
RESERVED_FROM_PEERS = 32
"""File descriptors that the peer port leaves free."""


def has_free_descriptors(descriptor: int, *, reserved: int) -> bool:
    """Whether at least `reserved` descriptors are still free, now that `descriptor` is open.

    The kernel assigns the lowest free number, so a new descriptor shows how many are in use.
    """
    return descriptor < system_calls.open_files_limit() - reserved
