"""Cluster administration for the asyncio client."""

from collections.abc import AsyncIterator

from kvstore.client import calls, values
from kvstore.client.async_keyspace import AsyncKeyspace


class AsyncAdmin(AsyncKeyspace):
    """The methods of `AsyncClient` that administer a cluster."""

    async def snapshot(self) -> AsyncIterator[tuple[bytes, str]]:
        """Stream a backup from the current endpoint, without retry or failover.

        The backup is complete only if the iteration finishes without an error.

        Yields:
            The next chunk of the snapshot file, and the member's storage version.
        """
        async for message in self._connection.snapshot():
            yield message.blob, message.version

    async def member_list(self, *, linearizable: bool = True) -> tuple[values.ClusterMember, ...]:
        """Return the members of the cluster.

        Args:
            linearizable: if false, return the member's local list, which needs no quorum but may be
                stale.
        """
        return await self._run(calls.member_list(linearizable=linearizable))

    async def status(self) -> values.MemberStatus:
        """Return the status of the member at the current endpoint."""
        return await self._run(calls.status())

    async def hash_kv(self, revision: int = 0) -> values.KeyspaceHash:
        """Return a hash of the keyspace of the member at the current endpoint.

        Args:
            revision: hash the history up to this revision; 0 for the latest.

        Raises:
            Compacted: `revision` has been compacted.
            FutureRevision: `revision` is greater than the current revision.
        """
        return await self._run(calls.hash_kv(revision))

    async def alarms(self) -> tuple[values.Alarm, ...]:
        """Return the cluster's active alarms."""
        return await self._run(calls.alarms())

    async def disarm(self, alarm: values.Alarm) -> tuple[values.Alarm, ...]:
        """Clear one of `alarms()`. Return the cleared alarms: none if it was not active."""
        return await self._run(calls.disarm(alarm))
