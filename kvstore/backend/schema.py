"""The trees of a member's keyspace and the format versions of their contents."""

from enum import Enum

FORMAT_VERSION = 2
"""The format of new keyspaces: long values are stored once (mvcc.long_values)."""
OLDEST_FORMAT_VERSION = 1
VERSIONED_FORMAT = 3
"""As 2, with a cluster version above 1. Releases that know of none refuse this format."""


class Tree(Enum):
    """Each ordered tree; the value is its name on disk."""

    # Enum's own hash is written in Python, and every get and put uses a tree as a dict key.
    __hash__ = object.__hash__

    KEYS = b"keys"
    """key -> newest version, inline (mvcc.layout)."""
    LONG_KEYS = b"long_keys"
    """directory + rest of a key too long for one tree key -> newest version (mvcc.layout)."""
    REVISIONS = b"revisions"
    """revision -> (previous revision of the key, KeyValue): history and watch replay."""
    LEASES = b"leases"
    """lease id, 8 bytes big endian, sign flipped -> granted TTL."""
    LEASE_KEYS = b"lease_keys"
    """lease id + key, or its hash if it is long (lease.lease_keys): the keys of each lease."""
    MEMBERS = b"members"
    """member id -> its published attributes."""
    ALARMS = b"alarms"
    """(member id, alarm type) -> nothing."""
    AUTH = b"auth"
    """users, roles, whether authentication is on, and the auth revision (auth.store)."""
    META = b"meta"
    """Single values (format, applied index, membership, ...); times and authors of revisions."""


INDEXES = (Tree.KEYS, Tree.LONG_KEYS, Tree.LEASE_KEYS)
"""The trees that follow from REVISIONS. etcd keeps their counterparts only in memory."""

KEYS, REVISIONS = Tree.KEYS, Tree.REVISIONS
"""Aliases for the hot path, where looking up an enum member is measurably slow."""
