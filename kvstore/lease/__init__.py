"""Leases: every member knows their keys, but only the leader knows when they expire.

Internal: not part of the public API.

There are two kinds of state, which must stay separate:

- Replicated state is the same on every member, and only apply changes it: the leases with their
  granted TTLs and marks (tree `LEASES`, mirrored in memory), and the keys attached to each (tree
  `LEASE_KEYS`, not mirrored). A key has at most one lease; puts and deletes attach and detach it.
- Deadlines exist only on the leader, use its monotonic clock, and are never stored. A new leader
  derives them from the checkpoints, and adds an election timeout, so a lease may expire late but
  never early. Expiry is a replicated revoke. Until that is applied, an expired lease keeps its
  keys but cannot be renewed.

The package has no clock: callers pass `now`, in seconds of one monotonic clock.

Reading order: `lease_keys` (storage format), `expiry_queue` (deadlines), `lessor` (both).
`checkpoints` and `checkpointer` carry elapsed time across elections.
`standby` suspends expiry during a migration.
"""

from kvstore.lease.lessor import TTL_MAX_S, Lessor, TimeToLive, minimum_ttl_s

__all__ = ["TTL_MAX_S", "Lessor", "TimeToLive", "minimum_ttl_s"]
