"""A lock's entry that takes one request each way, and no thread, if it is alone and short."""

from contextvars import copy_context
from typing import Final

from kvstore.base.errors import (
    KvstoreError,
    LeaseNotFound,
    OutcomeUnknown,
    TooManyRequests,
    Unavailable,
)
from kvstore.client.async_keyspace import AsyncKeyspace
from kvstore.client.async_runtime import monotonic
from kvstore.client.leasing import RENEWALS_PER_TTL
from kvstore.client.operations import CreateRevision, Delete, Put
from kvstore.client.recipes.async_lease_pool import AsyncPooledLease, pool_of
from kvstore.client.recipes.async_retries import TRANSIENT
from kvstore.client.recipes.async_wait_queue import KEY_DELETED, AsyncQueueEntry
from kvstore.client.recipes.queueing import Deadline, Role, still_exists
from kvstore.client.values import KeyValue

_SHORT_S: Final = 1.0
"""An operator may have seen the lease of a longer hold, and revoke it to end that hold."""


class AsyncQuickEntry(AsyncQueueEntry):
    """An entry that takes its lease from a pool, and returns it there if that is safe.

    It is safe if the program has not seen the lease, and so has attached no keys; and if no request
    was sent twice, since only a revocation keeps a late copy from creating the entry again.
    """

    lease: AsyncPooledLease

    def __init__(self, client: AsyncKeyspace, role: Role, ttl: int, deadline: Deadline) -> None:
        core = self._core = client.__kvstore__
        lease = AsyncPooledLease(core.connection, ttl, lease_id=0, timeout_s=core.timeout_s)
        super().__init__(client, role, lease, deadline)
        self._pool = pool_of(core.connection)
        self._ttl = ttl
        self._began = monotonic()
        self._failed_attempts = core.connection.failed_attempts
        self._context = copy_context()
        """The caller's, which a task that calls `on_lost` should inherit."""
        self._attempt_s = min(core.timeout_s, ttl / RENEWALS_PER_TTL)
        """A timeout after which there is still time to renew the lease."""
        self._impatient = client.within(self._attempt_s)

    async def acquire(self) -> None:
        if (spare := self._pool.take(self._ttl)) is None:
            await super().acquire()
            return
        self.lease.adopt(spare)
        await self._grant()
        if not await self._try_spare():
            await self.lease.replace()
        elif self._own is None:
            self.lease.keep_alive()
        else:
            if not self._pool.postpone(self._watch_over):
                self._watch_over()
            return
        await self._wait_for_turn()

    async def _try_spare(self) -> bool:
        """Create the entry if the queue is empty. Return False if the spare is of no use."""
        if self.lease.is_lost or not await self.lease.refresh(self._attempt_s):
            return False
        role, lease_id = self.role, self.lease.lease_id
        key = role.key_of(lease_id)
        is_empty, hold = CreateRevision(role.keys) == 0, Put(key, role.holding, lease=lease_id)
        try:
            result = await self._impatient.txn([is_empty], [hold], (), idempotent=True)
        except (LeaseNotFound, Unavailable, TooManyRequests):
            return False
        except OutcomeUnknown:
            return True  # joining finds the entry, if it exists
        if result.succeeded:
            revision = result.header.revision
            self._own = KeyValue(key, role.holding, revision, revision, 1, lease_id)
            self._was_alone = True
        return True

    def _watch_over(self) -> None:
        """Start the renewals and the guard, which a shorter hold does without."""
        try:
            with self._state_lock:
                if not self.ended.is_set():
                    self._context.run(self.lease.keep_alive)
                    self._context.run(self._start_guard, 0.0)
        except RuntimeError as error:  # no more threads can be started
            self.lose(f"its lease cannot be renewed: {error}")

    @property
    def _is_undisturbed(self) -> bool:
        return self._core.connection.failed_attempts == self._failed_attempts

    async def _unreported_loss(self) -> str | None:
        """Delete the entry, which also shows whether it was there, and pass the lease on."""
        self._pool.cancel(self._watch_over)
        is_quick = self._was_alone and monotonic() - self._began < _SHORT_S and self._is_undisturbed
        if not is_quick or self.is_exposed or not self._pool.note_release():
            return await super()._unreported_loss()
        try:
            result = await self._impatient.txn(
                [still_exists(self.own)], [Delete(self.own.key)], (), idempotent=True
            )
        except TRANSIENT:
            return None
        except KvstoreError:
            return await super()._unreported_loss()
        return await self._after_deletion(was_there=result.succeeded)

    async def _after_deletion(self, *, was_there: bool) -> str | None:
        if not was_there:
            # After a retry, it was probably the first copy that deleted it.
            is_lost = self._is_undisturbed or not await self._may_have_lease()
            return KEY_DELETED if is_lost else None
        if not self.is_exposed:
            self._pool.keep(await self.lease.detach(), self._core)
        return None

    async def _may_have_lease(self) -> bool:
        try:
            return await self._impatient.keep_alive_once(self.lease.lease_id) > 0
        except TRANSIENT:
            return True
