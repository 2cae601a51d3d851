"""Transactions, the counter, the work queue and the cache."""

import asyncio
import contextlib
import itertools
from collections import Counter
from collections.abc import Iterable
from functools import partial

from kvstore.client import (
    AsyncCache,
    AsyncClient,
    AsyncJob,
    AsyncTransaction,
    CacheChange,
    ClaimLost,
    Delete,
    LeaseNotFound,
    OutcomeUnknown,
    Put,
    Unavailable,
    WaitTimeout,
    prefix,
)
from kvstore.client.recipes.work_gaps import Gaps
from kvstore.simulation import Fault, World
from tests.simulation.recipes.workload import TTL, Workload
from tests.support.clients.earlier_producer import draw_as_before

KEYS = [b"d/a", b"d/b", b"d/c"]


class Transact(Workload):
    """Each transaction is applied once, to the state that it read.

    Each call logs the stamp of its attempt, so the history shows when it was applied.
    """

    name = "transact"

    def __init__(self, world: World, turns: int) -> None:
        super().__init__(world, turns)
        self.seen: dict[bytes, dict[bytes, bytes | None]] = {}
        self.outcomes: dict[bytes, bytes | Exception] = {}

    async def turn(self, client: AsyncClient, worker: int) -> None:
        await asyncio.sleep(self.rng.choice([0, 0, 0.3]))
        await asyncio.gather(*(self._call(client) for _ in range(self.rng.choice([1, 1, 2]))))

    async def _call(self, client: AsyncClient) -> None:
        name = b"log/%d" % len(self.outcomes)
        self.outcomes[name] = OutcomeUnknown()  # if the worker is killed
        try:
            function, timeout = partial(self._attempt, name), self.rng.choice([0, 30, 30])
            self.outcomes[name] = await client.transact(function, timeout=timeout)
            self.counts["completed"] += 1
        except (WaitTimeout, Unavailable, OutcomeUnknown) as error:
            self.outcomes[name] = error
            self.counts["gave up"] += 1

    async def _attempt(self, name: bytes, tx: AsyncTransaction) -> bytes:
        rng = self.rng
        keys = rng.sample(KEYS, rng.randint(0, 2))
        reads = dict(zip(keys, await asyncio.gather(*map(tx.get, keys)), strict=True))
        if rng.random() < 0.4:
            found = await tx.range(prefix("d/"))
            assert all(found.get(key) == value for key, value in reads.items())
            reads = {key: found.get(key) for key in KEYS}
        stamp = b"%d" % len(self.seen)
        self.seen[stamp] = reads
        if rng.random() < 0.6:
            tx.put(rng.choice(KEYS), stamp)
        else:
            tx.delete(rng.choice(KEYS))
        tx.put(name, stamp)
        return stamp

    async def finish(self, client: AsyncClient) -> None:
        states = [{key: kv.value for key, kv in keys.items()} for _, keys in self.states(b"d/")]
        for reads in self.seen.values():  # also those of attempts that were not committed
            assert any(reads == {key: state.get(key) for key in reads} for state in states)
        for name, outcome in self.outcomes.items():
            commits = [kv for writes in self.history().values() if (kv := writes.get(name))]
            if isinstance(outcome, bytes):
                assert [kv.value for kv in commits] == [outcome]
            else:
                assert len(commits) <= isinstance(outcome, OutcomeUnknown), outcome
            for kv in commits:
                reads, before = self.seen[kv.value], self.contents(b"d/", kv.mod_revision - 1)
                assert reads == {key: before.get(key) for key in reads}


class Count(Workload):
    """Every addition counts once, and no outcome stays unknown. Each adds a bit of its own."""

    name = "counter"

    def __init__(self, world: World, turns: int) -> None:
        super().__init__(world, turns)
        self.results: dict[int, int | None] = {}
        """By amount; None while it is under way, or if its worker never learned the result."""

    async def turn(self, client: AsyncClient, worker: int) -> None:
        counter = client.counter("n", timeout=None)

        async def add() -> None:
            amount = 4 ** len(self.results)  # counted twice, it would set a bit that nobody has
            self.results[amount] = None
            try:
                self.results[amount] = await counter.add(amount)
                self.counts["completed"] += 1
            except OutcomeUnknown:
                # Revoking the lease of its marker deletes the only evidence of a commit.
                if all(each.kind is not Fault.REVOKE_LEASE for each in self.world.injector.fired):
                    raise

        await asyncio.sleep(self.rng.choice([0, 0, 0.3]))
        await asyncio.gather(*(add() for _ in range(self.rng.choice([1, 1, 3]))))

    async def finish(self, client: AsyncClient) -> None:
        total = await client.counter("n").get()
        assert total & ~sum(self.results) == 0, "an addition was counted twice"
        steps = sorted((after - amount, after) for amount, after in self.results.items() if after)
        values = [*itertools.chain.from_iterable(steps), total]
        for before, after in itertools.pairwise(values):
            assert before & after == before, "an addition was lost, or two saw the same value"


class Queue(Workload):
    """Every item is stored once and acknowledged once, and is first delivered in order."""

    name = "queue"

    def __init__(self, world: World, turns: int) -> None:
        super().__init__(world, turns)
        self.allowed: dict[bytes, set[int]] = {}
        """How often each value may have been stored."""
        self.acknowledged: set[tuple[bytes, bytes]] = set()
        self.refused: set[tuple[bytes, bytes]] = set()

    async def prepare(self, client: AsyncClient) -> None:
        self.reliable = self.world.start(self._consume_reliably, name="consumer")

    async def _consume_reliably(self) -> None:
        """Start in line behind the others, and take what they leave."""
        await asyncio.sleep(1)
        queue = self.world.client().namespace(self.prefix).queue("q", ttl=TTL + 1)
        while True:
            with contextlib.suppress(Unavailable, OutcomeUnknown):
                async with await queue.get() as job:
                    await self._acknowledge(job)

    async def turn(self, client: AsyncClient, worker: int) -> None:
        await asyncio.gather(self._produce(client, worker), self._consume(client))

    async def _produce(self, client: AsyncClient, worker: int) -> None:
        await asyncio.sleep(self.rng.choice([0, 0, 0.1]))
        value = b"%d-%03d" % (worker, len(self.allowed))
        self.allowed[value] = {0, 1}
        try:
            await client.queue("q").put(value, timeout=self.rng.choice([0, 30, 30]))
            self.allowed[value] = {1}
        except (WaitTimeout, Unavailable, OutcomeUnknown) as error:
            self.allowed[value] = {0, int(isinstance(error, OutcomeUnknown))}

    async def _consume(self, client: AsyncClient) -> None:
        """Take one item. It may time out, give up on the item, or lose its claim."""
        rng = self.rng
        with contextlib.suppress(LookupError, WaitTimeout, Unavailable, OutcomeUnknown):
            async with await client.queue("q", ttl=TTL).get(rng.choice([0.2, 2])) as job:
                await asyncio.sleep(rng.choice([0, 0, 0.5]))
                if rng.random() < 0.2:
                    raise LookupError
                if rng.random() < 0.15:
                    with contextlib.suppress(LeaseNotFound):
                        await client.revoke(job._lease.lease_id)
                await self._acknowledge(job)

    async def _acknowledge(self, job: AsyncJob) -> None:
        key, receipt = b"done/" + job.value, b"%d" % job.deliveries

        async def record(tx: AsyncTransaction) -> None:
            tx.put(key, receipt)

        try:
            await (job.ack(Put(key, receipt)) if self.rng.random() < 0.5 else job.transact(record))
            self.acknowledged.add((key, receipt))
            self.counts["completed"] += 1
        except (ClaimLost, Unavailable):
            self.refused.add((key, receipt))
            self.counts["lost"] += 1

    async def finish(self, client: AsyncClient) -> None:
        while self.contents(b"q/items/"):  # noqa: ASYNC110  # the idle consumer must be woken
            await asyncio.sleep(0.5)
        self.reliable.stop()
        allowed = self.allowed
        puts = [kv for writes in self.history().values() for kv in writes.values() if kv]
        items = sorted((kv for kv in puts if kv.key.startswith(b"q/items/")), key=lambda kv: kv.key)
        done = [(kv.key, kv.value) for kv in puts if kv.key.startswith(b"done/")]
        stored = Counter(kv.value for kv in items)
        assert all(stored[value] in counts for value, counts in allowed.items())
        assert Counter(key.removeprefix(b"done/") for key, _ in done) == stored
        assert self.acknowledged <= set(done) - self.refused
        first_claims = [kv.key[-20:] for kv in puts if b"/tries/" in kv.key and kv.version == 1]
        for producer in {value[:2] for value in allowed}:
            own = [kv for kv in items if kv.value[:2] == producer and allowed[kv.value] == {1}]
            assert [kv.value for kv in own] == sorted(kv.value for kv in own)
            numbers = [kv.key[-20:] for kv in own]
            assert [number for number in first_claims if number in numbers] == numbers
        assert not self.contents(b"q/tries/")


class QueueBehindLongJob(Queue):
    """The same while the first item stays claimed, and with producers of an earlier release."""

    name = "long_job"
    _CLAIM = f"q/claims/{1:020}"

    async def prepare(self, client: AsyncClient) -> None:
        self.allowed[b"0-000"] = {1}
        await client.put(self._CLAIM, "")
        await client.queue("q").put("0-000")
        await super().prepare(client)

    async def _produce(self, client: AsyncClient, worker: int) -> None:
        if self.rng.random() > 0.15:
            await super()._produce(client, worker)
            return
        value = b"%d-%03d" % (worker, len(self.allowed))
        self.allowed[value] = {0, 1}
        with contextlib.suppress(Unavailable, OutcomeUnknown):
            add = await draw_as_before(client, value)
            await asyncio.sleep(self.rng.choice([0, 1, 4]))
            await client.txn(add.compare, add.success)

    async def finish(self, client: AsyncClient) -> None:
        while self.contents(b"q/items/").keys() - {b"q/items/%020d" % 1}:  # noqa: ASYNC110
            await asyncio.sleep(0.5)
        puts = (writes.get(b"q/gaps") for writes in self.history().values())
        self.counts["gaps"] = sum(bool(Gaps.decoded(kv.value).spans) for kv in puts if kv)
        await client.delete(self._CLAIM)
        await super().finish(client)


def replayed(changes: Iterable[CacheChange]) -> dict[bytes, bytes]:
    """Return the state that `changes` build. Each must be real, and follow from the one before."""
    state: dict[bytes, bytes] = {}
    for change in changes:
        assert change.previous == state.pop(change.key, None) != change.value
        if change.value is not None:
            state[change.key] = change.value
    return state


class Cache(Workload):
    """A cache is always the store at one revision, and reports every difference."""

    name = "cache"
    keys = tuple(b"c/%02d" % number for number in range(36))
    """More than one page."""

    async def prepare(self, client: AsyncClient) -> None:
        await client.txn(success=[Put(key, "first") for key in self.keys])

    async def turn(self, client: AsyncClient, worker: int) -> None:
        """Odd workers follow the writes of the even ones."""
        with contextlib.suppress(Unavailable, OutcomeUnknown):
            await (self._follow(client) if worker % 2 else self._write(client))

    async def _write(self, client: AsyncClient) -> None:
        rng = self.rng
        for _ in range(4):
            chosen = rng.sample([*self.keys[:3], *self.keys[-3:], b"outside"], rng.randint(1, 3))
            value = str(rng.random())
            await client.txn(success=[rng.choice([Delete(key), Put(key, value)]) for key in chosen])
            await asyncio.sleep(rng.choice([0, 0.01, 0.5, 1]))

    async def _follow(self, client: AsyncClient) -> None:
        called: list[CacheChange] = []
        iterated: list[CacheChange] = []

        async def read_slowly(cache: AsyncCache) -> None:
            async for change in cache.changes(initial=True):
                iterated.append(change)
                await asyncio.sleep(self.rng.choice([0] * 8 + [0.1]))

        async with client.cache("c/", on_change=called.append) as cache:
            reader = asyncio.ensure_future(read_slowly(cache))
            revision = 0
            for _ in range(4):
                await asyncio.sleep(self.rng.choice([0.002, 0.1, 1]))
                snapshot = cache.snapshot()
                assert snapshot.revision >= revision
                revision = snapshot.revision
                assert replayed(called) == snapshot == self.contents(b"c/", revision)
            latest = self.world.revision
            await cache.catch_up(latest, timeout=120)
            last = cache.snapshot()
            assert last.revision >= latest
            async with asyncio.timeout(120):
                while replayed(iterated) != cache:  # noqa: ASYNC110
                    await asyncio.sleep(0.2)
        await reader
        assert last == self.contents(b"c/", last.revision)
        self.counts["completed"] += 1

    async def finish(self, client: AsyncClient) -> None:
        async with client.cache("c/") as cache:
            assert cache == self.contents(b"c/")
            assert cache.is_connected
