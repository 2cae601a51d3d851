# Generated from async_worker.py by tools/generate_sync_client.py; do not edit.
"""A worker that uses one recipe through the blocking client, and records every result."""

import contextlib
import random
import time
import traceback
from collections.abc import Callable, Iterator

from kvstore.base.errors import OutcomeUnknown, SpaceExceeded, TooManyRequests, Unavailable
from kvstore.check import Operation, Outcome
from kvstore.check.json_value import Json
from kvstore.client import (
    Cache,
    CacheChange,
    ClaimLost,
    Client,
    Delete,
    Lock,
    LockLost,
    Put,
    Transaction,
    WaitTimeout,
    prefix,
)
from kvstore.client.recipes.sync_lock import Holder
from kvstore.client.sync_runtime import Signal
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


class Worker:
    """Performs one action again and again, one attempt at a time."""

    def __init__(
        self,
        client: Client,
        action: Action,
        *,
        process: int,
        seed: int,
        record: Callable[[Operation], None],
    ) -> None:
        self.action = action
        self.name = plan.worker_name(process, action)
        self.rng = random.Random(f"worker {self.name} {seed}")
        self.stopping = Signal()
        """Ends all of the worker's pauses."""
        self._client = client
        self._process = process
        self._record = record
        self._attempts = 0
        self._facts: dict[str, Json] = {}
        """What the current attempt has done and seen, whatever its outcome."""

    def attempt(self) -> None:
        """Perform the action once, and record it even if it fails or is canceled."""
        self._attempts += 1
        self._facts = {}
        invoked = time.monotonic()
        outcome, error = Outcome.OK, ""
        try:
            self._perform()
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

    def rest(self, mean_s: float) -> None:
        """Sleep for a random time, but wake up when stopped."""
        self.stopping.wait(self.rng.expovariate(1 / mean_s))

    def _perform(self) -> None:
        actions: dict[Action, Callable[[], None]] = {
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
        actions[self.action]()

    def _chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def _timeout_s(self) -> float:
        return self.rng.choice(_TIMEOUTS_S)

    def _new_id(self) -> str:
        self._facts["id"] = name = f"{self._process}.{self._attempts}"
        return name

    def _revision(self) -> int:
        return (self._client.range("revision")).header.revision

    # --- holders

    def _loss_callback(self) -> tuple[Signal, Callable[[], None]]:
        """Return an `on_lost` callback that counts its calls, and the signal that it sets."""
        facts, announced, calls = self._facts, Signal(), list[None]()

        def on_lost() -> None:
            calls.append(None)
            facts["announcements"] = len(calls)
            announced.set()

        return announced, on_lost

    def _new_lock(self, on_lost: Callable[[], None]) -> Lock:
        client, name, ttl, timeout = self._client, self.action.recipe, plan.TTL_S, self._timeout_s()
        if self.action is Action.LOCK:
            return client.lock(name, ttl=ttl, timeout=timeout, on_lost=on_lost)
        if self.action is Action.PERMIT:
            return client.semaphore(name, plan.PERMITS, ttl=ttl, timeout=timeout, on_lost=on_lost)
        both = client.read_write_lock(name, ttl=ttl, timeout=timeout, on_lost=on_lost)
        return both.read() if self.action is Action.READ else both.write()

    def _lock(self) -> None:
        announced, on_lost = self._loss_callback()
        lock = self._new_lock(on_lost)
        with lock:
            self._hold(lock, announced)
        if self._chance(0.2):
            self._write_fenced(lock)

    def _lead(self) -> None:
        announced, on_lost = self._loss_callback()
        with self._client.election("election", ttl=plan.TTL_S, on_lost=on_lost) as election:
            election.campaign(self._new_id(), timeout=self._timeout_s())
            if self._chance(0.5):
                election.proclaim(f"{self._new_id()} again")
            self._hold(election, announced)

    def _close_gate(self) -> None:
        self.rest(2.0)  # or the gate would rarely be open
        announced, on_lost = self._loss_callback()
        gate = self._client.gate("gate", ttl=plan.TTL_S, on_lost=on_lost)
        with gate:
            self._hold(gate, announced)

    def _hold(self, holder: Holder, announced: Signal) -> None:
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
                is_accepted = self._write_fenced(holder)
            finally:
                note_belief()
            if not is_accepted:
                facts["was_fenced_off"] = True
                is_lost = holder.wait_lost(_ANNOUNCEMENT_S)
                facts["was_told"] = is_lost and announced.wait(_ANNOUNCEMENT_S)
                return
            if not is_last:
                self.rest(plan.TTL_S if self._chance(0.02) else 0.2)

    def _write_fenced(self, holder: Holder) -> bool:
        write = Put(plan.FENCED_PREFIX + self.action.recipe, str(holder.token))
        return (self._client.txn(compare=[holder.held], success=[write])).succeeded

    # --- waiters

    def _observe(self) -> None:
        leaders: list[Json] = []
        self._facts["leaders"] = leaders
        count = self.rng.choice((1, 3, 10))
        with contextlib.closing(self._client.election("election").observe()) as observed:
            for kv in observed:
                value = kv.value.decode()
                leaders.append(
                    {"token": kv.create_revision, "revision": kv.mod_revision, "value": value}
                )
                if len(leaders) == count or self.stopping.is_set():
                    return

    @contextlib.contextmanager
    def _between_revisions(self) -> Iterator[None]:
        self._facts["before"] = self._revision()
        yield
        self._facts["after"] = self._revision()

    def _wait_at_gate(self) -> None:
        with self._between_revisions():
            self._client.gate("gate").wait(timeout=self._timeout_s())

    def _meet(self) -> None:
        barrier = self._client.barrier("barrier", plan.PARTIES, ttl=plan.TTL_S)
        with self._between_revisions():
            self._facts["index"] = barrier.wait(timeout=self._timeout_s())

    # --- data

    def _produce(self) -> None:
        self.rest(0.5)  # so that the consumers keep up
        self._client.queue("queue", ttl=plan.TTL_S).put(self._new_id())

    def _consume(self) -> None:
        job = self._client.queue("queue", ttl=plan.TTL_S).get(timeout=self._timeout_s())
        with job:
            self._facts["item"] = item = job.value.decode()
            self.rest(0.2)
            if self._chance(0.1):
                raise _GaveUp
            receipt = f"{item} {self._new_id()}"

            def write_receipt(tx: Transaction) -> None:
                tx.get(plan.ACKNOWLEDGED_KEY)  # conflicts with the other consumers
                tx.put(plan.ACKNOWLEDGED_KEY, receipt)

            if self._chance(0.3):
                job.transact(write_receipt)
            else:
                job.ack(Put(plan.ACKNOWLEDGED_KEY, receipt))

    def _add(self) -> None:
        # No sum or multiple of such amounts is another one.
        amount = 10**12 + self._process * 10**9 + self._attempts
        self._facts["amount"] = amount
        counter = self._client.counter("counter", timeout=self.rng.choice((2.0, 30.0)))
        self._facts["sum"] = counter.add(amount)

    def _transfer(self) -> None:
        source, target = self.rng.sample(plan.ACCOUNTS, 2)
        amount, receipt = self.rng.randint(1, 1000), self._new_id()
        totals: list[int] = []
        self._facts.update(source=source, target=target, amount=amount, totals=totals)
        accounts = plan.ACCOUNTS if self._chance(0.3) else (source, target)
        reads_range = self._chance(0.2)

        def transfer(tx: Transaction) -> None:
            if reads_range:
                totals.append(sum(map(int, (tx.range(prefix(plan.ACCOUNT_PREFIX))).values())))
            balances = {key: int(tx.get(key) or 0) for key in accounts}
            if accounts == plan.ACCOUNTS:
                totals.append(sum(balances.values()))
            self.rest(0.05)
            tx.put(source, str(balances[source] - amount))
            tx.put(target, str(balances[target] + amount))
            tx.put(plan.RECEIPT_KEY, receipt)

        self._client.transact(transfer, timeout=self.rng.choice((2.0, 30.0)))

    def _change(self) -> None:
        first, second, third = (f"cache/{n}" for n in self.rng.sample(range(_CACHED_KEYS), 3))
        value = self._new_id()
        self._client.txn(success=[Put(first, value), Delete(second), Put(third, value)])

    def _follow(self) -> None:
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

        at_least = self._revision()
        with self._client.cache("cache/", on_change=on_change) as cache:
            for _ in range(self.rng.choice((1, 5, 20))):
                snapshots.append(_sample(cache, at_least))
                self.rest(0.3)
            while not self.stopping.is_set():
                with contextlib.suppress(*_REFUSALS):  # a cache that stays behind stalls the worker
                    at_least = self._revision()
                    cache.catch_up(timeout=1.0)
                    snapshots.append(_sample(cache, at_least))
                    known = {key: value for key, value in announced.copy().items() if value}
                    if known == dict(cache.snapshot()):
                        return
                self.rest(0.1)


def _sample(cache: Cache, at_least: int) -> Json:
    snapshot = cache.snapshot()
    keys = {key.decode(): value.decode() for key, value in snapshot.items()}
    return {"revision": snapshot.revision, "at_least": at_least, "keys": keys}
