"""Copies leases to the standby. A watch does not report them, so they are polled."""

from collections.abc import Collection

from kvstore.client import AsyncClient
from kvstore.lease.standby import MARKER, SESSION
from kvstore.migration.destination import Destination, together

_CONCURRENCY = 64
_ENDED_TTL_S = 60
"""For a lease that has already ended at the source, but whose keys are still to be replayed."""


class LeaseCopier:
    """Grants and revokes the standby's leases, without ever changing its revision."""

    def __init__(self, source: AsyncClient, destination: Destination) -> None:
        self._source = source
        self._destination = destination
        self._ttl_min_s = 0
        """The destination's minimum TTL, once it has raised one."""

    async def provide(self, lease_ids: Collection[int]) -> list[int]:
        """Grant missing leases. Return those whose keys prevent a correction of their TTL.

        A TTL differs if the source has revoked a lease and used its ID again.
        """
        waiting, differing = [*lease_ids], []
        for start in range(0, len(waiting), _CONCURRENCY):
            some = waiting[start : start + _CONCURRENCY]
            are_equal = await together(map(self._provide, some))
            differing += [lease for lease, equal in zip(some, are_equal, strict=True) if not equal]
        return differing

    async def reconcile(self) -> bool:
        """Grant new leases, and revoke ended ones that have no keys. Return whether none differ."""
        wanted = set(await self._source.leases())
        held = set(await self._destination.leases()) - {MARKER, SESSION}
        await self.provide(wanted - held)
        ended, is_equal = [*held - wanted], True
        for start in range(0, len(ended), _CONCURRENCY):
            some = ended[start : start + _CONCURRENCY]
            is_equal &= all(await together(map(self._revoke_if_unused, some)))
        return is_equal

    async def _provide(self, lease_id: int) -> bool:
        wanted_s = (await self._source.time_to_live(lease_id)).granted_ttl_s
        held_s = (await self._destination.time_to_live(lease_id)).granted_ttl_s
        if held_s:
            if not wanted_s or max(wanted_s, self._ttl_min_s) == max(held_s, self._ttl_min_s):
                return True
            if not await self._revoke_if_unused(lease_id):
                return False
        ttl_s = wanted_s or _ENDED_TTL_S
        granted = await self._destination.grant(ttl_s, lease_id=lease_id)
        if granted.ttl_s > ttl_s:
            self._ttl_min_s = granted.ttl_s
        return True

    async def _revoke_if_unused(self, lease_id: int) -> bool:
        if (await self._destination.time_to_live(lease_id, keys=True)).keys:
            return False
        await self._destination.revoke(lease_id)
        return True
