# Generated from async_admin.py by tools/generate_sync_client.py; do not edit.
"""Cluster administration for the blocking client."""

from collections.abc import Iterator

from kvstore.client import calls, values
from kvstore.client.sync_keyspace import Keyspace


class Admin(Keyspace):
    """The methods of `Client` that administer a cluster."""

    def snapshot(self) -> Iterator[tuple[bytes, str]]:
        """Stream a backup from the current endpoint, without retry or failover.

        The backup is complete only if the iteration finishes without an error.

        Yields:
            The next chunk of the snapshot file, and the member's storage version.
        """
        for message in self._connection.snapshot():
            yield message.blob, message.version

    def member_list(self, *, linearizable: bool = True) -> tuple[values.ClusterMember, ...]:
        """Return the members of the cluster.

        Args:
            linearizable: if false, return the member's local list, which needs no quorum but may be
                stale.
        """
        return self._run(calls.member_list(linearizable=linearizable))

    def status(self) -> values.MemberStatus:
        """Return the status of the member at the current endpoint."""
        return self._run(calls.status())

    def hash_kv(self, revision: int = 0) -> values.KeyspaceHash:
        """Return a hash of the keyspace of the member at the current endpoint.

        Args:
            revision: hash the history up to this revision; 0 for the latest.

        Raises:
            Compacted: `revision` has been compacted.
            FutureRevision: `revision` is greater than the current revision.
        """
        return self._run(calls.hash_kv(revision))

    def alarms(self) -> tuple[values.Alarm, ...]:
        """Return the cluster's active alarms."""
        return self._run(calls.alarms())

    def disarm(self, alarm: values.Alarm) -> tuple[values.Alarm, ...]:
        """Clear one of `alarms()`. Return the cleared alarms: none if it was not active."""
        return self._run(calls.disarm(alarm))
