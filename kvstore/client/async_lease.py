"""A lease that is kept alive by an asyncio task."""

import asyncio
import contextlib
from types import TracebackType
from typing import Self

from kvstore.base.errors import LeaseNotFound, OutcomeUnknown, RpcError, Unavailable
from kvstore.client import calls
from kvstore.client.async_connection import AsyncConnection
from kvstore.client.leasing import BaseLease, Renewal


class AsyncLease(BaseLease):
    """A lease that is kept alive for the duration of an `async with` block.

    It expires if the cluster is unreachable for longer than its TTL. Expiry does not interrupt the
    block: use `is_lost`, `remaining_s` or `check` before relying on the lease.
    """

    def __init__(
        self, connection: AsyncConnection, ttl_s: int, *, lease_id: int, timeout_s: float
    ) -> None:
        super().__init__(lease_id, Renewal(ttl_s, granted_at=0.0), connection.clock)
        self._connection = connection
        self._ttl_s = ttl_s
        self._timeout_s = timeout_s
        self._group = asyncio.TaskGroup()
        self._keeper: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        """Grant the lease and start renewing it."""
        call = calls.grant(self._ttl_s, lease_id=self.lease_id)
        granted_at = self._connection.clock.monotonic()
        granted = call.decode(await self._connection.exchange(call, self._timeout_s))
        self.lease_id = granted.lease_id
        self._renewal = Renewal(granted.ttl_s, granted_at=granted_at)
        await self._group.__aenter__()
        self._keeper = self._group.create_task(self._keep_alive())
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Revoke the lease, deleting its keys. If that fails, the lease is left to expire."""
        assert self._keeper is not None, "exited without being entered"
        self._keeper.cancel()
        # Keep the block's exception out of the group, which would wrap it in an ExceptionGroup.
        await self._group.__aexit__(None, None, None)
        with contextlib.suppress(LeaseNotFound, Unavailable, OutcomeUnknown):
            await self._connection.exchange(calls.revoke(self.lease_id), self._timeout_s)

    async def _keep_alive(self) -> None:
        call = calls.keep_alive(self.lease_id)
        now = self._connection.clock.monotonic
        renewal = self._renewal
        while not renewal.is_lost:
            await asyncio.sleep(renewal.wait_s(now()))
            sent_at = now()
            try:
                reply = await self._connection.exchange(call, renewal.attempt_timeout_s)
            except RpcError:
                renewal.failed(now())
            else:
                renewal.renewed(call.decode(reply), sent_at=sent_at)
