"""Leader election, compatible with `etcdctl elect` and Go's `concurrency.Election`."""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from itertools import groupby
from typing import Self

from kvstore.base.errors import Compacted
from kvstore.client.async_keyspace import AsyncKeyspace
from kvstore.client.async_runtime import AsyncSignal
from kvstore.client.keys import Text, encoded
from kvstore.client.operations import Comparison
from kvstore.client.recipes.async_lock import AsyncHolder
from kvstore.client.recipes.async_retries import TRANSIENT, AsyncRetries
from kvstore.client.recipes.async_wait_queue import VIEW_GROWTH, AsyncQueueEntry
from kvstore.client.recipes.lock_errors import LockLost, WaitCanceled
from kvstore.client.recipes.queueing import Candidate, Deadline, Leaders, checked_timeout
from kvstore.client.values import Header, KeyValue


class AsyncTerm:
    """One unbroken period of leadership. Its attributes never refer to a later one."""

    def __init__(self, entry: AsyncQueueEntry, held: Comparison) -> None:
        self._entry = entry
        self.held = held
        """A condition for `txn` that holds until the leader has resigned or lost its key."""
        self.token = entry.own.create_revision
        """The fencing token, which is greater than that of every earlier leader."""
        self.lease_id = entry.lease.lease_id
        """Keys attached to this lease go with the term."""

    @property
    def is_lost(self) -> bool:
        """Whether the term is, or may be, over: by a loss, by `resign` or by `cancel`."""
        return self._entry.is_inherited or self._entry.ended.is_set() or self._entry.is_lost

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until `is_lost`. Return False on a timeout."""
        timeout = checked_timeout(timeout)
        if not self.is_lost:
            await self._entry.ended.wait(timeout)
        return self.is_lost


class AsyncElection(AsyncHolder):
    """One candidate in an election, or an observer of it. The oldest candidate leads.

    As a context manager, it resigns at the end of the block if it has been elected.
    """

    def __init__(
        self, client: AsyncKeyspace, name: Text, *, ttl: int, on_lost: Callable[[], object] | None
    ) -> None:
        super().__init__(client, Candidate(name), ttl=ttl, on_lost=on_lost)
        self._stop_terms: AsyncSignal | None = None
        """Exists while a loop over `terms` runs."""

    async def __aenter__(self) -> Self:
        """Return the election, without campaigning."""
        return self

    @property
    def is_leader(self) -> bool:
        """Whether this candidate leads, as far as this process knows."""
        return self.is_held

    async def campaign(self, value: Text, *, timeout: float | None = None) -> None:
        """Wait to become the leader, with `value` for observers. Raises as a lock's `acquire`."""
        await self._acquire(Candidate(self._role.name, value), timeout)

    async def terms(self, value: Text) -> AsyncGenerator[AsyncTerm, None]:
        """Campaign with `value`, yield the term once elected, and repeat until `cancel`.

        Each step of the loop resigns first, and so does closing the generator. Outages and losses
        are waited out, however long they take.

        Raises:
            RequestRefused: for example, the user may not write the election's keys.
            ClientClosed: the client was closed.
            RuntimeError: this object is a candidate already.
        """
        with self._state_lock:
            if self._stop_terms is not None:
                raise RuntimeError(f"this object already loops over the terms of {self._role}")
            stop = self._stop_terms = AsyncSignal()
        try:
            while await self._campaign_until(stop, value):
                entry = self._latest()
                try:
                    yield AsyncTerm(entry, self.held)
                finally:
                    if self._current is entry:
                        with suppress(LockLost):  # the term reports it
                            await self._release()
        finally:
            self._stop_terms = None

    async def _campaign_until(self, stop: AsyncSignal, value: Text) -> bool:
        """Return True once elected, or False if `stop` is set before."""
        retries = AsyncRetries(self._client.clock, None)
        while not stop.is_set():
            try:
                await self.campaign(value)
            except WaitCanceled:
                break
            except (LockLost, *TRANSIENT) as error:
                if retries.failures == 0:
                    import logging  # noqa: PLC0415 - slow to load

                    logger = logging.getLogger("kvstore.client")
                    logger.warning("campaigning again in %s: %s", self._role, error)
                await stop.wait(retries.next_pause_s())
            else:
                return True
        return False

    def cancel(self) -> None:
        """Make a `campaign` in progress raise `WaitCanceled`, or end the loop over `terms`.

        A current term then counts as lost, but nobody succeeds it until the loop's body returns.
        """
        with self._state_lock:
            if self._stop_terms is None:
                super().cancel()
                return
            self._stop_terms.set()
            if self._current is not None and not self._current.is_inherited:
                self._current.cancel()

    def _occupy(self, entry: AsyncQueueEntry) -> None:
        with self._state_lock:
            super()._occupy(entry)
            if self._stop_terms is not None and self._stop_terms.is_set():
                entry.cancel()  # another thread's `cancel` came between two campaigns

    async def proclaim(self, value: Text) -> None:
        """Change the leader's value, without a new election.

        Raises:
            LockLost: this candidate no longer leads.
            RuntimeError: it has not been elected, or has resigned.
            OutcomeUnknown: the value may have changed, or may until the next proclamation.
        """
        wanted, entry = encoded(value), self._latest()
        if entry is not self._current or entry.is_inherited:
            raise RuntimeError(f"cannot proclaim in {self._role}: campaign first")
        entry.deadline = Deadline(self._client.clock, self._client.timeout_s)
        try:
            # Each write is conditional on the last, so a delayed one cannot undo a later one.
            while (await entry.write(wanted)).value != wanted:
                pass
        except WaitCanceled:
            raise LockLost(f"{self._role} was lost: the leader has resigned") from None

    async def resign(self) -> None:
        """Give up the leadership. Raises as a lock's `release`."""
        await self._release()

    async def leader(self) -> KeyValue | None:
        """Return the leader's key and value, or None if there is no candidate."""
        limit = self._role.view_size
        while True:
            oldest = await self._client.range(self._role.keys, limit=limit, sort_by="create")
            leader = next(filter(self._role.is_entry, oldest.kvs), None)
            if leader is not None or not oldest.more:
                return leader
            limit *= VIEW_GROWTH

    async def observe(self) -> AsyncGenerator[KeyValue, None]:
        """Yield the leader's key and value, and again for each new leader or proclamation.

        Nothing is yielded while there is no leader. After a compaction, it skips to the present.
        """
        async with aclosing(leaders(self._client, self._role.name)) as changes:
            async for _, leader in changes:
                yield leader


async def leaders(
    client: AsyncKeyspace, name: bytes
) -> AsyncGenerator[tuple[Header, KeyValue], None]:
    """Yield what `observe` yields, with the header of the response that reported it."""
    role = Candidate(name)
    seen = Leaders(role)
    while True:
        now = await client.range(role.keys)
        if leader := seen.start(now.kvs):
            yield now.header, leader
        try:
            watch = client.watch(role.keys, start_revision=now.header.revision + 1)
            async with watch.after(now.header):
                while (batch := await watch.next_batch(None)) is not None:
                    for _, events in groupby(batch.events, lambda event: event.kv.mod_revision):
                        if leader := seen.change(events):
                            yield batch.header, leader
        except Compacted:
            continue  # while disconnected: list again
