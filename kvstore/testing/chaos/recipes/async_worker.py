"""A worker that uses one recipe through the asyncio client, and records every result."""

import contextlib
import random
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable

from kvstore.base.errors import OutcomeUnknown, SpaceExceeded, TooManyRequests, Unavailable
from kvstore.check import Operation, Outcome
from kvstore.check.json_value import Json
from kvstore.client import (
    AsyncCache,
    AsyncClient,
    AsyncLock,
    AsyncTransaction,
    CacheChange,
    ClaimLost,
    Delete,
    LockLost,
    Put,
    WaitTimeout,
    prefix,
)
from kvstore.client.async_runtime import AsyncSignal
from kvstore.client.recipes.async_lock import AsyncHolder
from kvstore.testing.chaos.recipes import plan
from kvstore.testing.chaos.recipes.plan import Action

_REFUSALS = (Unavailable, SpaceExceeded, TooManyRequests, WaitTimeout, LockLost, ClaimLost)
"""The errors that a fault may cause, and after which the operation has had no effect."""
_TIMEOUTS_S = (0.0, 0.5, 3.0, 3.0, 3.0)
_ANNOUNCEMENT_S = 30.0
"""The time within which a holder that was fenced off has to be notified."""
_CACHED_KEYS = 6


class _GaveUp(Exception):
    """Leaves a job's block, so that the item is released."""


class AsyncWorker:
    """Performs one action again and again, one attempt at a time."""

    def __init__(
        self,
        client: AsyncClient,
        action: Action,
        *,
        process: int,
        seed: int,
        record: Callable[[Operation], None],
    ) -> None:
        self.action = action
        self.name = plan.worker_name(process, action)
        self.rng = random.Random(f"worker {self.name} {seed}")
        self.stopping = AsyncSignal()
        """Ends all of the worker's pauses."""
        self._client = client
        self._process = process
        self._record = record
        self._attempts = 0
        self._facts: dict[str, Json] = {}
        """What the current attempt has done and seen, whatever its outcome."""

    async def attempt(self) -> None:
        """Perform the action once, and record it even if it fails or is canceled."""
        self._attempts += 1
        self._facts = {}
        invoked = time.monotonic()
        outcome, error = Outcome.OK, ""
        try:
            await self._perform()
        except (*_REFUSALS, _GaveUp) as refusal:
            outcome, error = Outcome.REFUSED, type(refusal).__name__.lstrip("_")
        except OutcomeUnknown:
            outcome, error = Outcome.UNKNOWN, "OutcomeUnknown"
        except Exception as surprise:  # the checks report it as a violation
            outcome, error = Outcome.UNKNOWN, f"{plan.UNEXPECTED}{surprise!r}"
            traceback.print_exc()
        except BaseException as interruption:
            outcome, error = Outcome.UNKNOWN, type(interruption).__name__
            raise
        finally:
            self._record(
                Operation(
                    index=0,
                    client=self.name,
                    kind=self.action,
                    invoked=invoked,
                    returned=time.monotonic(),
                    outcome=outcome,
                    result=self._facts,
                    error=error,
                )
            )

    async def rest(self, mean_s: float) -> None:
        """Sleep for a random time, but wake up when stopped."""
        await self.stopping.wait(self.rng.expovariate(1 / mean_s))

    async def _perform(self) -> None:
        actions: dict[Action, Callable[[], Awaitable[None]]] = {
            Action.OBSERVE: self._observe,
            Action.LEAD: self._lead,
            Action.LOCK: self._lock,
            Action.READ: self._lock,
            Action.WRITE: self._lock,
            Action.PERMIT: self._lock,
            Action.CLOSE_GATE: self._close_gate,
            Action.WAIT_AT_GATE: self._wait_at_gate,
            Action.MEET: self._meet,
            Action.PRODUCE: self._produce,
            Action.CONSUME: self._consume,
            Action.ADD: self._add,
            Action.TRANSFER: self._transfer,
            Action.CHANGE: self._change,
            Action.FOLLOW: self._follow,
        }
        await actions[self.action]()

    def _chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def _timeout_s(self) -> float:
        return self.rng.choice(_TIMEOUTS_S)

    def _new_id(self) -> str:
        self._facts["id"] = name = f"{self._process}.{self._attempts}"
        return name

    async def _revision(self) -> int:
        return (await self._client.range("revision")).header.revision

    # --- holders

    def _loss_callback(self) -> tuple[AsyncSignal, Callable[[], None]]:
        """Return an `on_lost` callback that counts its calls, and the signal that it sets."""
        facts, announced, calls = self._facts, AsyncSignal(), list[None]()

        def on_lost() -> None:
            calls.append(None)
            facts["announcements"] = len(calls)
            announced.set()

        return announced, on_lost

    def _new_lock(self, on_lost: Callable[[], None]) -> AsyncLock:
        client, name, ttl, timeout = self._client, self.action.recipe, plan.TTL_S, self._timeout_s()
        if self.action is Action.LOCK:
            return client.lock(name, ttl=ttl, timeout=timeout, on_lost=on_lost)
        if self.action is Action.PERMIT:
            return client.semaphore(name, plan.PERMITS, ttl=ttl, timeout=timeout, on_lost=on_lost)
        both = client.read_write_lock(name, ttl=ttl, timeout=timeout, on_lost=on_lost)
        return both.read() if self.action is Action.READ else both.write()

    async def _lock(self) -> None:
        announced, on_lost = self._loss_callback()
        lock = self._new_lock(on_lost)
        async with lock:
            await self._hold(lock, announced)
        if self._chance(0.2):
            await self._write_fenced(lock)

    async def _lead(self) -> None:
        announced, on_lost = self._loss_callback()
        async with self._client.election("election", ttl=plan.TTL_S, on_lost=on_lost) as election:
            await election.campaign(self._new_id(), timeout=self._timeout_s())
            if self._chance(0.5):
                await election.proclaim(f"{self._new_id()} again")
            await self._hold(election, announced)

    async def _close_gate(self) -> None:
        await self.rest(2.0)  # or the gate would rarely be open
        announced, on_lost = self._loss_callback()
        gate = self._client.gate("gate", ttl=plan.TTL_S, on_lost=on_lost)
        async with gate:
            await self._hold(gate, announced)

    async def _hold(self, holder: AsyncHolder, announced: AsyncSignal) -> None:
        """Write with the fencing condition, even after a loss, until done or fenced off."""
        facts = self._facts
        facts.update(token=holder.token, key=holder.key.decode(), lease=holder.lease_id)
        facts["since"] = time.monotonic()

        def note_belief() -> None:
            # The clock is read first, so the holder believed it at that time even if it is paused.
            now = time.monotonic()
            if holder.is_held:
                facts["until"] = now

        for is_last in (False, True):
            note_belief()
            try:
                is_accepted = await self._write_fenced(holder)
            finally:
                note_belief()
            if not is_accepted:
                facts["was_fenced_off"] = True
                is_lost = await holder.wait_lost(_ANNOUNCEMENT_S)
                facts["was_told"] = is_lost and await announced.wait(_ANNOUNCEMENT_S)
                return
            if not is_last:
                await self.rest(plan.TTL_S if self._chance(0.02) else 0.2)

    async def _write_fenced(self, holder: AsyncHolder) -> bool:
        write = Put(plan.FENCED_PREFIX + self.action.recipe, str(holder.token))
        return (await self._client.txn(compare=[holder.held], success=[write])).succeeded

    # --- waiters

    async def _observe(self) -> None:
        leaders: list[Json] = []
        self._facts["leaders"] = leaders
        count = self.rng.choice((1, 3, 10))
        async with contextlib.aclosing(self._client.election("election").observe()) as observed:
            async for kv in observed:
                value = kv.value.decode()
                leaders.append(
                    {"token": kv.create_revision, "revision": kv.mod_revision, "value": value}
                )
                if len(leaders) == count or self.stopping.is_set():
                    return

    @contextlib.asynccontextmanager
    async def _between_revisions(self) -> AsyncIterator[None]:
        self._facts["before"] = await self._revision()
        yield
        self._facts["after"] = await self._revision()

    async def _wait_at_gate(self) -> None:
        async with self._between_revisions():
            await self._client.gate("gate").wait(timeout=self._timeout_s())

    async def _meet(self) -> None:
        barrier = self._client.barrier("barrier", plan.PARTIES, ttl=plan.TTL_S)
        async with self._between_revisions():
            self._facts["index"] = await barrier.wait(timeout=self._timeout_s())

    # --- data

    async def _produce(self) -> None:
        await self.rest(0.5)  # so that the consumers keep up
        await self._client.queue("queue", ttl=plan.TTL_S).put(self._new_id())

    async def _consume(self) -> None:
        job = await self._client.queue("queue", ttl=plan.TTL_S).get(timeout=self._timeout_s())
        async with job:
            self._facts["item"] = item = job.value.decode()
            await self.rest(0.2)
            if self._chance(0.1):
                raise _GaveUp
            receipt = f"{item} {self._new_id()}"

            async def write_receipt(tx: AsyncTransaction) -> None:
                await tx.get(plan.ACKNOWLEDGED_KEY)  # conflicts with the other consumers
                tx.put(plan.ACKNOWLEDGED_KEY, receipt)

            if self._chance(0.3):
                await job.transact(write_receipt)
            else:
                await job.ack(Put(plan.ACKNOWLEDGED_KEY, receipt))

    async def _add(self) -> None:
        # No sum or multiple of such amounts is another one.
        amount = 10**12 + self._process * 10**9 + self._attempts
        self._facts["amount"] = amount
        counter = self._client.counter("counter", timeout=self.rng.choice((2.0, 30.0)))
        self._facts["sum"] = await counter.add(amount)

    async def _transfer(self) -> None:
        source, target = self.rng.sample(plan.ACCOUNTS, 2)
        amount, receipt = self.rng.randint(1, 1000), self._new_id()
        totals: list[int] = []
        self._facts.update(source=source, target=target, amount=amount, totals=totals)
        accounts = plan.ACCOUNTS if self._chance(0.3) else (source, target)
        reads_range = self._chance(0.2)

        async def transfer(tx: AsyncTransaction) -> None:
            if reads_range:
                totals.append(sum(map(int, (await tx.range(prefix(plan.ACCOUNT_PREFIX))).values())))
            balances = {key: int(await tx.get(key) or 0) for key in accounts}
            if accounts == plan.ACCOUNTS:
                totals.append(sum(balances.values()))
            await self.rest(0.05)
            tx.put(source, str(balances[source] - amount))
            tx.put(target, str(balances[target] + amount))
            tx.put(plan.RECEIPT_KEY, receipt)

        await self._client.transact(transfer, timeout=self.rng.choice((2.0, 30.0)))

    async def _change(self) -> None:
        first, second, third = (f"cache/{n}" for n in self.rng.sample(range(_CACHED_KEYS), 3))
        value = self._new_id()
        await self._client.txn(success=[Put(first, value), Delete(second), Put(third, value)])

    async def _follow(self) -> None:
        """Sample a cache for a while; then wait until it and its announcements have caught up."""
        snapshots: list[Json] = []
        changes: list[Json] = []
        announced: dict[bytes, bytes | None] = {}
        self._facts.update(snapshots=snapshots, changes=changes)

        def on_change(change: CacheChange) -> None:
            announced[change.key] = change.value
            changes.append(
                {
                    "key": change.key.decode(),
                    "value": None if change.value is None else change.value.decode(),
                    "previous": None if change.previous is None else change.previous.decode(),
                    "revision": change.revision,
                }
            )

        at_least = await self._revision()
        async with self._client.cache("cache/", on_change=on_change) as cache:
            for _ in range(self.rng.choice((1, 5, 20))):
                snapshots.append(_sample(cache, at_least))
                await self.rest(0.3)
            while not self.stopping.is_set():
                with contextlib.suppress(*_REFUSALS):  # a cache that stays behind stalls the worker
                    at_least = await self._revision()
                    await cache.catch_up(timeout=1.0)
                    snapshots.append(_sample(cache, at_least))
                    known = {key: value for key, value in announced.copy().items() if value}
                    if known == dict(cache.snapshot()):
                        return
                await self.rest(0.1)


def _sample(cache: AsyncCache, at_least: int) -> Json:
    snapshot = cache.snapshot()
    keys = {key.decode(): value.decode() for key, value in snapshot.items()}
    return {"revision": snapshot.revision, "at_least": at_least, "keys": keys}
