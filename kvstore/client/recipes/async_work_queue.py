"""A work queue with at-least-once delivery: the I/O around `work_items`."""

import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from functools import partial
from types import TracebackType
from typing import Self, TypeVar

from kvstore.base.errors import Compacted, KvstoreError, LeaseNotFound, OutcomeUnknown
from kvstore.client.async_lease import AsyncLease
from kvstore.client.async_watch import AsyncWatch
from kvstore.client.keys import Text, encoded
from kvstore.client.operations import Comparison, Delete, Operation, Txn
from kvstore.client.recipes.async_commit import AsyncCommitter
from kvstore.client.recipes.async_retries import TIMEOUT_S, TRANSIENT, AsyncRetries
from kvstore.client.recipes.async_transaction import AsyncTransaction
from kvstore.client.recipes.lock_errors import WaitTimeout
from kvstore.client.recipes.queueing import Deadline, checked_ttl, shown
from kvstore.client.recipes.state_errors import ClaimLost, ConditionFailed
from kvstore.client.recipes.work_items import (
    CHOICES_MAX,
    Claim,
    Cursors,
    Front,
    Layout,
    Window,
    drawn_number,
)
from kvstore.client.values import Event, TxnResult

Result = TypeVar("Result")


class AsyncJob:
    """A claimed item. Its lease is kept alive until it is acknowledged or released.

    As a context manager, it is acknowledged when the block ends, and released if the block raises.
    If the block has tried to acknowledge it and failed, it is released as well.
    """

    def __init__(
        self, committer: AsyncCommitter, claim: Claim, lease: AsyncLease, cleanup: AsyncExitStack
    ) -> None:
        self.value: bytes = claim.value
        self.number: int = claim.number
        """The item's position in the queue. It is the same for every delivery."""
        self.deliveries: int = claim.deliveries
        """How often the item has been claimed, including this time."""
        self.held: Comparison = replace(claim.held, namespace=committer.client.key_prefix)
        """The condition that the claim has not ended, to fence writes with."""
        self._committer = committer
        self._keys = claim.keys
        self._lease = lease
        self._cleanup = cleanup
        self._pid = os.getpid()
        self._has_tried = False
        self._is_over = False

    async def __aenter__(self) -> Self:
        """Return the job."""
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Acknowledge or release the job. A forked child leaves it to its parent."""
        try:
            if kind is None and not (self._has_tried or self._is_over) and self._pid == os.getpid():
                await self.ack()
        finally:
            await self.release()

    @property
    def is_lost(self) -> bool:
        """Whether the lease has, or may have, ended while the job was being worked on."""
        return not self._is_over and self._lease.is_lost

    def on_lost(self, callback: Callable[[], object]) -> Callable[[], None]:
        """Call `callback` once if `is_lost` becomes true. Return a function that unregisters it."""
        return self._lease.on_lost(callback)

    async def ack(self, *operations: Operation, timeout: float | None = TIMEOUT_S) -> None:
        """Remove the item, and apply `operations` atomically with that. It happens once per item.

        Raises:
            ClaimLost: the claim has ended, and nothing was written.
            Unavailable, OutcomeUnknown: as for `transact`.
        """

        async def commit(retries: AsyncRetries) -> None:
            txn = Txn([self.held], [*map(Delete, self._keys), *operations])
            if await self._committer.commit(txn, retries) is None:
                raise ConditionFailed

        await self._acknowledge(commit, timeout)

    async def transact(
        self,
        function: Callable[[AsyncTransaction], Awaitable[Result]],
        *,
        timeout: float | None = TIMEOUT_S,
    ) -> Result:
        """Run `function` as the client's `transact` does, and acknowledge in the same commit.

        Raises:
            ClaimLost: the claim has ended, and nothing was written.
        """

        def and_acknowledge(tx: AsyncTransaction) -> Awaitable[Result]:
            for key in self._keys:
                tx.delete(key)
            return function(tx)

        async def commit(retries: AsyncRetries) -> Result:
            return await AsyncTransaction.run(
                self._committer, and_acknowledge, [self.held], retries
            )

        return await self._acknowledge(commit, timeout)

    async def release(self) -> None:
        """End the claim. Unless the item was acknowledged, it is delivered again, in its place."""
        self._is_over = True
        await self._cleanup.aclose()

    async def _acknowledge(
        self, commit: Callable[[AsyncRetries], Awaitable[Result]], timeout: float | None
    ) -> Result:
        if self._is_over:
            raise RuntimeError(f"job {self.number} has already been acknowledged or released")
        self._has_tried = True
        try:
            result = await commit(AsyncRetries(self._committer.client.clock, timeout))
        except ConditionFailed:
            await self.release()
            raise ClaimLost(
                f"job {self.number} was not acknowledged, because its lease had expired or its "
                "claim was deleted. Nothing was written, and the item is delivered again"
            ) from None
        except OutcomeUnknown:
            await self.release()
            raise
        await self.release()
        return result


class AsyncWorkQueue:
    """A FIFO queue whose items stay in the store until a consumer acknowledges them.

    Any number of producers and consumers may share one object, or use their own.
    """

    def __init__(self, committer: AsyncCommitter, layout: Layout, ttl: int) -> None:
        self._client = committer.client
        self._committer = committer
        self._layout = layout
        self._ttl = checked_ttl(ttl)
        self._window = Window()

    async def put(self, value: Text, *, timeout: float | None = TIMEOUT_S) -> None:
        """Add an item at the end, exactly once.

        Raises:
            WaitTimeout, Unavailable, OutcomeUnknown: as for `transact`.
        """
        value = encoded(value)
        retries = AsyncRetries(self._client.clock, timeout)
        while True:
            try:
                drawn = await self._draw(has_failed=retries.failures > 0)
            except TRANSIENT as error:
                await retries.pause_after(error)
                continue
            if await self._committer.commit(self._layout.add(drawn, value), retries) is not None:
                return
            if not await retries.pause():
                raise WaitTimeout(f"the item was not added to {self._shown} within {timeout} s")

    async def get(self, timeout: float | None = None) -> AsyncJob:
        """Claim the oldest unclaimed item, waiting up to `timeout` seconds for one.

        The caller has to acknowledge or release the job, usually by using it as a context manager.

        Raises:
            WaitTimeout: there was no item to claim.
            Unavailable: the cluster was unreachable when the time was up.
        """
        retries = AsyncRetries(self._client.clock, timeout)
        while True:
            try:
                return await self._get(retries.deadline)
            except (*TRANSIENT, LeaseNotFound) as error:
                await retries.pause_after(error)

    async def size(self) -> int:
        """Return the number of items, claimed or not. The server has to visit each of them."""
        return (await self._client.range(self._layout.items, count_only=True)).count

    @property
    def _shown(self) -> str:
        return f"queue {shown(self._layout.name)}"

    async def _draw(self, *, has_failed: bool) -> TxnResult:
        """Draw an item number. In a copy of a queue, first move the numbers past its items."""
        layout, send = self._layout, self._committer.send
        while True:
            drawn = await send(layout.draw_item_number(), idempotent=True)
            cursors = Cursors.of(drawn)
            if not (has_failed or cursors.may_be_copied or cursors.last == cursors.passed):
                return drawn
            repair = layout.raise_offset(drawn, await send(layout.read_overtaken(drawn)))
            if repair is None:
                return drawn
            await send(repair, idempotent=True)

    async def _get(self, deadline: Deadline) -> AsyncJob:
        """Use one lease. If anything fails, revoking it undoes a claim whose outcome is unknown."""
        empty = WaitTimeout(f"{self._shown} had no item to claim within {deadline.timeout} s")
        if deadline.has_passed and not (await self._read_front()).unclaimed:
            raise empty
        async with AsyncExitStack() as cleanup:
            lease = await cleanup.enter_async_context(self._client.lease(self._ttl))
            with self._client.__kvstore__.on_close(partial(self._withdraw, lease, os.getpid())):
                claim = await self._wait_for_claim(lease, deadline)
            if claim is None:
                raise empty
            return AsyncJob(self._committer, claim, lease, cleanup.pop_all())

    async def _wait_for_claim(self, lease: AsyncLease, deadline: Deadline) -> Claim | None:
        ticket: int | None = None
        while True:
            claim, front = await self._claim(lease, ticket)
            if claim is not None or deadline.has_passed:
                return claim
            ticket = ticket or await self._join_line(lease)
            await self._wait(front, ticket, lease, deadline)
            lease.check()

    async def _withdraw(self, lease: AsyncLease, pid: int, timeout_s: float) -> None:
        """Leave the line before the client closes, or those behind would wait for a whole TTL."""
        if pid == os.getpid():
            with suppress(KvstoreError):  # then the lease is gone already, or expires
                await self._client.within(timeout_s).revoke(lease.lease_id)

    async def _read_front(self) -> Front:
        front: Front | Window = self._window
        while isinstance(front, Window):
            front = self._layout.front(front, await self._committer.send(self._layout.read(front)))
        self._window = front.cursors.window
        return front

    async def _claim(self, lease: AsyncLease, ticket: int | None) -> tuple[Claim | None, Front]:
        """Compete for items until one is claimed or none is left. Also return the last `Front`."""
        races = AsyncRetries(self._client.clock, None)
        while (front := await self._read_front()).unclaimed:
            is_alone = len(front.items) == len(front.unclaimed) and not races.failures
            txn = self._layout.claim(front, 1 if is_alone else CHOICES_MAX, lease.lease_id, ticket)
            if (claim := self._layout.claimed(await self._committer.send(txn))) is not None:
                return claim, front
            await races.pause()
        return None, front

    async def _join_line(self, lease: AsyncLease) -> int:
        ticket = drawn_number(
            await self._committer.send(self._layout.draw_ticket(), idempotent=True)
        )
        await self._client.put(self._layout.waiter(ticket), b"", lease=lease.lease_id)
        return ticket

    async def _wait(self, front: Front, ticket: int, lease: AsyncLease, deadline: Deadline) -> None:
        """Wait for the consumer ahead to leave the line, or without one, for an item."""
        for keys in self._layout.ahead_of(ticket):
            ahead = await self._client.range(keys, limit=1, descending=True, keys_only=True)
            if ahead.kvs:
                watch = self._client.watch(
                    ahead.kvs[0].key, start_revision=ahead.header.revision + 1
                )
                await _until(watch, bool, lease, deadline)
                return
        watch = self._client.watch(self._layout.watched, start_revision=front.revision + 1)
        await _until(watch, self._layout.offers_work, lease, deadline)


async def _until(
    watch: AsyncWatch,
    matters: Callable[[Sequence[Event]], bool],
    lease: AsyncLease,
    deadline: Deadline,
) -> None:
    """Return after events that matter or may have been missed, the deadline, or the lease."""
    unregister = lease.on_lost(watch.close)
    try:
        async with watch.pin_cluster():
            while (batch := await watch.next_batch(deadline.remaining_s)) is not None:
                if matters(batch.events) or deadline.has_passed:
                    return
    except Compacted:
        return
    finally:
        unregister()
