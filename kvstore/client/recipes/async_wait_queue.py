"""One participant's entry in a wait queue: the I/O around the rules in `queueing`."""

import os
import threading
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import Final

from kvstore.base.errors import (
    Compacted,
    KvstoreError,
    LeaseNotFound,
    OutcomeUnknown,
    RpcError,
    Unavailable,
)
from kvstore.client.async_keyspace import AsyncKeyspace
from kvstore.client.async_lease import AsyncLease
from kvstore.client.async_runtime import AsyncBackground, AsyncSignal
from kvstore.client.async_watch import AsyncWatch
from kvstore.client.errors import ClientClosed
from kvstore.client.operations import Get, ModRevision, Put, Txn
from kvstore.client.recipes.async_retries import TRANSIENT
from kvstore.client.recipes.lock_errors import LockLost, WaitCanceled, WaitTimeout
from kvstore.client.recipes.queueing import (
    Deadline,
    Role,
    Verdict,
    View,
    Wait,
    shown,
)
from kvstore.client.values import Event, KeyValue, OperationResult, RangeResult, TxnResult

RETRY_S: Final = 0.1
VIEW_GROWTH: Final = 16
"""Every query scans the whole queue, so a view that was too short grows by a large factor."""
_RACES_MAX: Final = 8
"""A try that finds room this often, but is overtaken each time, joins the queue to get through."""
GUARD_DELAY_S: Final = 0.05
"""A lock that is released sooner saves the watch on its own key."""
_LEASE_ENDED: Final = "its lease expired or was revoked"
KEY_DELETED: Final = "its key was deleted, or its lease expired or was revoked"


def watch_for(client: AsyncKeyspace, wait: Wait, *, after: int) -> AsyncWatch:
    """Return a watch on what `wait` waits for, from the revision that follows `after`."""
    return client.watch(
        wait.keys,
        start_revision=after + 1,
        previous=wait.last_mark is not None,
        no_puts=not wait.sees_puts,
    ).pin_cluster()


async def next_event(watch: AsyncWatch, wait: Wait, deadline: Deadline) -> Event | None:
    """Return the event that ends `wait`, or None if the caller has to read the keys again.

    That is the case at the deadline, if the watch is closed, and if it may have missed the event.
    """
    try:
        async with watch:
            while (batch := await watch.next_batch(deadline.remaining_s)) is not None:
                for event in batch.events:
                    if event.kv.key in wait.blockers:
                        return event
    except (Compacted, Unavailable):
        return None
    return None


class AsyncQueueEntry:
    """An entry with its lease, from `join` to `leave`, which must follow even if `join` fails.

    Revoking the lease also disarms the requests that are still in flight.
    Only late copies of both the grant and the join can recreate the entry: at the end of the queue,
    with another create revision, and for one TTL.
    All requests are idempotent, and are retried until the deadline passes or the lease is lost.
    """

    def __init__(
        self, client: AsyncKeyspace, role: Role, lease: AsyncLease, deadline: Deadline
    ) -> None:
        self.role = role
        self.lease = lease
        self.is_exposed = False
        """Whether the program has seen the lease's ID, and may have attached keys."""
        self._was_alone = False
        self.ended = AsyncSignal()
        """Set when the entry is lost, canceled or left."""
        self._client = client
        self.deadline = deadline
        """Ends waits and retries."""
        self._pid = os.getpid()
        self._view_size = role.view_size
        self._own: KeyValue | None = None
        self._cleanup = AsyncExitStack()
        self._guard: AsyncBackground | None = None
        self._state_lock = threading.RLock()  # never held across I/O
        self._watches: set[AsyncWatch] = set()
        self._loss: str | None = None
        self._has_lease = self._is_holder = self._is_client_closed = False
        self._on_lost: Callable[[], object] | None = None

    @property
    def own(self) -> KeyValue:
        """The entry's key as it was last read."""
        assert self._own is not None, "not joined"
        return self._own

    @property
    def is_inherited(self) -> bool:
        """Whether this is a forked child's copy of an entry that belongs to its parent."""
        return os.getpid() != self._pid

    @property
    def is_lost(self) -> bool:
        """Whether the entry is, or may be, gone although it has not left. Reads the clock."""
        # In this order, because another thread may end the entry between two reads.
        return (self.lease.is_lost and not self.ended.is_set()) or self._loss is not None

    def lost_error(self) -> LockLost:
        return LockLost(f"{self.role} was lost: {self._loss or _LEASE_ENDED}")

    # --- waiting ---

    async def join(self) -> View:
        """Grant the lease, and create the entry at the end of the queue."""
        await self._grant()
        return await self._enqueue()

    async def _grant(self) -> None:
        self._cleanup.enter_context(self._client.__kvstore__.on_close(self._withdraw))
        await self._cleanup.enter_async_context(self.lease)
        self._has_lease = True
        self._cleanup.callback(self.lease.on_lost(lambda: self.lose(_LEASE_ENDED)))

    async def _enqueue(self) -> View:
        result = await self._send_own(self.role.join(self.lease.lease_id))
        nested, own = result.results
        assert isinstance(nested, TxnResult)
        return self._view(nested.results[0], own, result.header.revision)

    async def _try_join(self) -> View:
        """Create the entry only if it need not wait: a loser's entry would turn others away."""
        role, lease_id = self.role, self.lease.lease_id
        free_at = races = 0
        while races < _RACES_MAX:
            txn = role.try_join(lease_id, free_at=free_at, view_size=self._view_size)
            result = await self._send_own(txn)
            *_, newest, own = result.results
            revision = result.header.revision
            if isinstance(own, RangeResult) and own.kvs:
                won = self._update_own(own)
                return View(won, (), is_complete=True, key_count=1, revision=revision)
            assert isinstance(newest, RangeResult)
            planned = KeyValue(role.key_of(lease_id), role.waiting, revision + 1, 0, 0, lease_id)
            step = role.decide(self._view_from(planned, newest, revision))
            if isinstance(step, Wait):
                raise self._timed_out(step)
            if step is Verdict.READ_FURTHER:
                self._view_size *= VIEW_GROWTH
            else:
                free_at, races = revision, races + 1
        return await self._enqueue()

    def _timed_out(self, wait: Wait) -> WaitTimeout:
        return WaitTimeout(
            f"{self.role} was not acquired within {self.deadline.timeout} s: "
            f"{shown(min(wait.blockers))} is ahead in the queue"
        )

    async def acquire(self) -> None:
        """Join, and wait for the entry's turn."""
        await self._grant()
        await self._wait_for_turn()

    async def _wait_for_turn(self) -> None:
        view = await (self._try_join() if self.deadline.has_passed else self._enqueue())
        self._was_alone = view.key_count == 1
        self._start_guard(GUARD_DELAY_S)
        while (step := self.role.decide(view)) is not Verdict.GO:
            if isinstance(step, Wait):
                if self.deadline.has_passed:
                    raise self._timed_out(step)
                event = await self.wait(step, after=view.revision)
                if event is not None and step.is_final(event):
                    await self._confirm()
                    break
            view = await self.read_view(further=step is Verdict.READ_FURTHER)
        if self.own.value != self.role.holding:
            await self._confirm()

    def announce_loss(self, on_lost: Callable[[], object] | None) -> None:
        """Have a later loss call `on_lost`, or raise if the entry has ended already."""
        with self._state_lock:
            if not (self.ended.is_set() or self.lease.is_lost):
                self._is_holder, self._on_lost = True, on_lost
                return
        self._check()

    async def read_view(self, *, further: bool = False) -> View:
        """Read the queue again."""
        if further:
            self._view_size *= VIEW_GROWTH
        ahead = self.role.newest(self._view_size, before=self.own.create_revision)
        result = await self._send_own(Txn(success=[ahead, Get(self.own.key)]))
        return self._view(result.results[0], result.results[1], result.header.revision)

    async def wait(self, wait: Wait, *, after: int) -> Event | None:
        """Return `next_event`; also None as soon as the entry has ended."""
        return await self._wait(wait, after, self.deadline)

    async def send(self, txn: Txn) -> TxnResult:
        """Send an idempotent transaction.

        Raises:
            LockLost, WaitCanceled: the entry has ended.
            Unavailable, OutcomeUnknown: the deadline has passed without a response.
        """
        unknown: OutcomeUnknown | None = None
        while True:
            self._check()
            try:
                return await self._within_lease().txn(
                    txn.compare, txn.success, txn.failure, idempotent=True
                )
            except TRANSIENT as error:
                self._check()
                if isinstance(error, OutcomeUnknown):
                    unknown = error
                if self.deadline.has_passed:
                    # That the last attempt had no effect says nothing about the earlier ones.
                    if unknown is not None and unknown is not error:
                        raise unknown from error
                    raise
            await self.ended.wait(RETRY_S)

    async def write(self, value: bytes) -> KeyValue:
        """Write `value`, unless the entry has changed since it was last read; return the entry."""
        key = self.own.key
        put = Put(key, value, lease=self.lease.lease_id)
        is_unchanged = ModRevision(key) == self.own.mod_revision
        result = await self._send_own(Txn([is_unchanged], [put, Get(key)], [Get(key)]))
        return self._update_own(result.results[-1])

    async def _confirm(self) -> None:
        """Check that the entry has survived the wait, and mark it as held."""
        if self.own.value == self.role.holding:
            result = await self._send_own(Txn(success=[Get(self.own.key)]))
            self._update_own(result.results[0])
        elif (await self.write(self.role.holding)).value != self.role.holding:
            self.lose("its key was overwritten")
            raise self.lost_error()

    async def _send_own(self, txn: Txn) -> TxnResult:
        """Send a transaction that names no lease but the entry's."""
        try:
            return await self.send(txn)
        except LeaseNotFound as error:
            self.lose(_LEASE_ENDED)
            raise self.lost_error() from error

    def _view(self, newest: OperationResult, own_result: OperationResult, revision: int) -> View:
        return self._view_from(self._update_own(own_result), newest, revision)

    def _view_from(self, own: KeyValue, newest: OperationResult, revision: int) -> View:
        if not isinstance(newest, RangeResult):
            return View(own, (), is_complete=True, key_count=1, revision=revision)
        older = (kv for kv in newest.kvs if kv.create_revision < own.create_revision)
        ahead = [kv for kv in older if self.role.is_entry(kv)]
        return View(own, ahead, not newest.more, newest.count + 1, revision)

    def _update_own(self, result: OperationResult) -> KeyValue:
        assert isinstance(result, RangeResult)
        if not result.kvs or not self._is_own(result.kvs[0]):
            self.lose(KEY_DELETED)
            raise self.lost_error()
        self._own = result.kvs[0]
        return self._own

    def _is_own(self, kv: KeyValue | None) -> bool:
        # A delayed duplicate of the join can create a deleted key again, at the end of the queue.
        return kv is not None and (
            self._own is None or kv.create_revision == self._own.create_revision
        )

    def _within_lease(self) -> AsyncKeyspace:
        """Return a client whose calls do not outlast the lease, so its loss is seen in time."""
        return self._client.within(min(self._client.timeout_s, self.lease.remaining_s + RETRY_S))

    async def _wait(self, wait: Wait, after: int, deadline: Deadline) -> Event | None:
        watch = watch_for(self._client, wait, after=after)
        with self._state_lock:
            if self.ended.is_set():
                return None
            self._watches.add(watch)
        try:
            return await next_event(watch, wait, deadline)
        finally:
            with self._state_lock:
                self._watches.discard(watch)

    # --- ending ---

    def _start_guard(self, delay_s: float) -> None:
        self._guard = AsyncBackground(
            partial(self._guard_key, delay_s), name=f"kvstore {self.role}"
        )
        self._guard.start()

    async def _guard_key(self, delay_s: float) -> None:
        """Report the deletion of the entry, which the lease would notice late or not at all."""
        key, revision = self.own.key, self.own.create_revision
        deletion, forever = Wait(key, frozenset([key])), Deadline(self._client.clock, None)
        try:
            while not await self.ended.wait(delay_s):
                delay_s = GUARD_DELAY_S
                if await self._wait(deletion, revision, forever) is not None:
                    self.lose(KEY_DELETED)
                elif not self.ended.is_set():
                    revision = await self._verify() or revision
        except KvstoreError as error:
            self._is_client_closed = isinstance(error, ClientClosed)
            self.lose(f"its key can no longer be watched: {error}")

    async def _verify(self) -> int | None:
        """Return a revision at which the entry exists; None if it is lost or no member responds."""
        try:
            result = await self._within_lease().range(self.own.key)
        except TRANSIENT:
            return None
        if result.kvs and self._is_own(result.kvs[0]):
            return result.header.revision
        self.lose(KEY_DELETED)
        return None

    def lose(self, reason: str) -> None:
        """Record the loss and announce it, unless the entry has ended before."""
        if self._end(reason) and self._on_lost is not None:
            try:
                self._on_lost()
            except Exception:
                import logging  # noqa: PLC0415 - slow to load

                logging.getLogger("kvstore.client").exception("on_lost of %s failed", self.role)

    def cancel(self) -> None:
        """Make the pending or next step of a wait raise `WaitCanceled`."""
        self._end(None)

    async def _withdraw(self, timeout_s: float) -> None:
        """Leave the queue before the client closes. A holder may still be at work, so it stays."""
        with self._state_lock:
            if self._is_holder or self.is_inherited:
                return
            self._is_client_closed = True
            self._end(None)
        if self._has_lease:
            with suppress(RpcError, ClientClosed):  # then it is gone already, or expires
                await self._client.within(timeout_s).revoke(self.lease.lease_id)

    def _end(self, loss: str | None) -> bool:
        """Wake everything that waits. Return False if the entry had ended before."""
        with self._state_lock:
            if self.ended.is_set():
                return False
            self._loss = loss
            self.ended.set()
            watches = list(self._watches)
        for watch in watches:
            watch.close()
        return True

    def _check(self) -> None:
        has_ended = self.ended.is_set()  # first, because another thread sets the reason before it
        if self._is_client_closed:
            raise ClientClosed
        if self.is_lost:
            self.lose(_LEASE_ENDED)
            raise self.lost_error()
        if has_ended:
            raise WaitCanceled(f"the wait for {self.role} was canceled")

    async def release(self) -> None:
        """Leave as a holder. Afterwards, `is_lost` says whether the entry was gone before."""
        try:
            if self.lease.is_lost:
                self.lose(_LEASE_ENDED)
            elif self._end(None):
                self._loss = await self._unreported_loss()
        finally:
            await self.leave()

    async def _unreported_loss(self) -> str | None:
        try:
            kv = await self._within_lease().get(self.own.key)
        except TRANSIENT:
            return None  # the lease was valid a moment ago, and there is no better evidence
        except KvstoreError as error:
            return f"its key can no longer be read: {error}"
        return None if self._is_own(kv) else KEY_DELETED

    async def leave(self) -> None:
        """Revoke the lease, which deletes the entry. If no member responds, it expires."""
        self._end(None)
        try:
            await self._cleanup.aclose()
        finally:
            if self._guard is not None:
                await self._guard.stop()
