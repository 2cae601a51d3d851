"""The cluster versions: which formats and kinds of log entries the members may write.

A version comes into force once every member supports it (docs/internals/cluster_version.md). These
numbers are kvstore's own, and unrelated to the version of etcd that it emulates.
"""

from typing import Final

FIRST_VERSION: Final = 1
"""What every release reads, including those that know of no cluster version."""
VALUES_ONCE: Final = 2
"""Snapshots hold long values once, and revision times have an operation and keys of their own."""
CHECKSUMS: Final = 3
"""Each member stores its keyspace with checksums."""
STANDBY: Final = CHECKSUMS
"""Every member knows the marks of a standby, so none accepts clients' writes or expires leases."""
READ_REPLICAS: Final = 4
"""A membership may have read replicas."""
CLIENT_LOAD: Final = READ_REPLICAS
"""A member that supports it tells peers the load of its clients, at any cluster version."""
RATE_LIMITS: Final = READ_REPLICAS
"""Users may have rate limits, which have an operation and records of their own."""
AUTHORS: Final = READ_REPLICAS
"""A batch may name the addresses of its clients, and the keyspace has each revision's author."""
HISTORIES: Final = 5
"""Each leader begins its term with a random value, by which peers compare their histories."""
LEASE_CHECKPOINTS: Final = HISTORIES
"""The time that a lease has left may be logged, and is stored with it."""
REQUEST_IDS: Final = HISTORIES
"""A write may have a request ID, under which the keyspace stores its outcome."""
BOUND_BATCHES: Final = HISTORIES
"""A forwarded batch names its term, and may be empty. A leader appends batches only in order."""
CAPS: Final = 6
"""Users and prefixes may have caps, which have operations and records of their own."""
PIECES: Final = CAPS
"""A member may store long values in pieces of one page."""

NEWEST_VERSION: Final = CAPS
