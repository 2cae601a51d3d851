"""Locks, semaphores, elections, gates and barriers. All use the name `q`."""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from kvstore.client import (
    AsyncClient,
    AsyncLock,
    KeyValue,
    LockLost,
    OutcomeUnknown,
    Put,
    RecipeConflict,
    Unavailable,
)
from kvstore.simulation import World
from tests.simulation.recipes.workload import TTL, Workload


@dataclass(frozen=True)
class Turn:
    kind: int = 0
    hold_s: float = 0.0
    timeout: float | None = 0.0


class Queueing(Workload):
    """A recipe whose participants queue up. They may time out, or be canceled at any moment."""

    async def use(self, client: AsyncClient, turn: Turn) -> None:
        raise NotImplementedError

    async def turn(self, client: AsyncClient, worker: int) -> None:
        choose = self.rng.choice
        turn = Turn(
            choose(range(4)), choose([0.0, 0.02, 0.2, 2.0]), choose([None] * 5 + [0.0, 0.03, 1.0])
        )
        await asyncio.sleep(choose([0.0, 0.005, 0.05]))
        try:
            async with asyncio.timeout(choose([None] * 12 + [0.004, 0.012, 0.04, 0.3])):
                await self.use(client, turn)
        except (TimeoutError, LockLost, RecipeConflict, Unavailable, OutcomeUnknown) as error:
            self.counts["lost" if isinstance(error, LockLost) else "gave up"] += 1
        else:
            self.counts["completed"] += 1

    def queues(self) -> Iterator[tuple[int, list[KeyValue]]]:
        """Yield each revision, and the entries after it, oldest first."""
        for revision, entries in self.states(b"q/"):
            yield revision, sorted(entries.values(), key=lambda kv: kv.create_revision)

    def ahead_of(self, token: int) -> list[KeyValue]:
        *_, (_, queue) = self.queues()
        return [kv for kv in queue if kv.create_revision < token]

    async def write_fenced(self, client: AsyncClient, lock: AsyncLock, turn: Turn) -> None:
        await asyncio.sleep(turn.hold_s)
        await client.txn([lock.held], [Put("resource", str(lock.token))])

    async def check_fencing(self, client: AsyncClient, limit: int) -> list[int]:
        """Check that only the first `limit` entries wrote the resource; return their tokens."""
        assert self.contents(b"q/") == {}
        await self.use(client, Turn())
        tokens, history = [], self.history()
        for revision, queue in self.queues():
            if written := history.get(revision, {}).get(b"resource"):
                tokens.append(int(written.value))
                assert tokens[-1] in [kv.create_revision for kv in queue[:limit]]
        assert tokens
        return tokens


class Lock(Queueing):
    """A lock goes only to the oldest entry."""

    name = "lock"

    async def use(self, client: AsyncClient, turn: Turn) -> None:
        if turn.kind == 3:  # an entry without a mark, as etcdctl writes it
            async with client.election("q", ttl=TTL) as foreign:
                await foreign.campaign("", timeout=turn.timeout)
                await asyncio.sleep(turn.hold_s)
            return
        async with client.lock("q", ttl=TTL, timeout=turn.timeout) as lock:
            assert self.ahead_of(lock.token) == []
            await self.write_fenced(client, lock, turn)

    async def finish(self, client: AsyncClient) -> None:
        tokens = await self.check_fencing(client, 1)
        assert tokens == sorted(tokens)


class ReadWriteLock(Queueing):
    """Only readers overlap."""

    name = "read_write"

    async def use(self, client: AsyncClient, turn: Turn) -> None:
        shared = client.read_write_lock("q", ttl=TTL, timeout=turn.timeout)
        if turn.kind % 2:
            async with shared.read() as lock:
                assert all(kv.value.endswith(b":read") for kv in self.ahead_of(lock.token))
                await asyncio.sleep(turn.hold_s)
        else:
            async with shared.write() as lock:
                assert self.ahead_of(lock.token) == []
                await self.write_fenced(client, lock, turn)

    async def finish(self, client: AsyncClient) -> None:
        await self.check_fencing(client, 1)


class Semaphore(Queueing):
    """A semaphore admits its limit, and nobody with another limit."""

    name = "semaphore"

    def __init__(self, world: World, turns: int) -> None:
        super().__init__(world, turns)
        self.limit = self.rng.choice([1, 2, 2, 2, 3])

    async def use(self, client: AsyncClient, turn: Turn) -> None:
        own = self.limit + (turn.kind == 3 and turn.hold_s < 0.1)
        async with client.semaphore("q", own, ttl=TTL, timeout=turn.timeout) as permit:
            ahead = self.ahead_of(permit.token)
            assert len(ahead) < own
            assert all(b":%d:" % own in kv.value for kv in ahead)
            await self.write_fenced(client, permit, turn)

    async def finish(self, client: AsyncClient) -> None:
        await self.check_fencing(client, self.limit + 1)


class Election(Queueing):
    """Observers see true leaders in order, and the last one."""

    name = "election"

    def __init__(self, world: World, turns: int) -> None:
        super().__init__(world, turns)
        self.observed: list[list[KeyValue]] = []

    async def observe(self, client: AsyncClient, seen: list[KeyValue]) -> None:
        self.observed.append(seen)
        while True:
            with contextlib.suppress(Unavailable):
                async for leader in client.election("q").observe():
                    if seen[-1:] != [leader]:  # a new loop starts with the current leader
                        seen.append(leader)

    async def prepare(self, client: AsyncClient) -> None:
        self.observer = asyncio.create_task(self.observe(client, []))
        await asyncio.sleep(0)

    async def work(self, client: AsyncClient, worker: int) -> None:
        async with asyncio.TaskGroup() as group:
            observer = group.create_task(self.observe(client, [])) if worker == 1 else None
            await super().work(client, worker)
            if observer:
                observer.cancel()

    async def use(self, client: AsyncClient, turn: Turn) -> None:
        if turn.kind == 0 and turn.timeout is None:
            election = client.election("q", ttl=TTL)
            async with contextlib.aclosing(election.terms("0")) as terms:
                async for term in terms:
                    assert self.ahead_of(term.token) == []
                    if not await term.wait_lost(turn.hold_s):
                        election.cancel()
            return
        async with client.election("q", ttl=TTL) as election:
            await election.campaign("0", timeout=turn.timeout)
            assert self.ahead_of(election.token) == []
            for number in range(turn.kind):
                await election.proclaim(str(number + 1))
            await asyncio.sleep(turn.hold_s)

    async def finish(self, client: AsyncClient) -> None:
        assert self.contents(b"q/") == {}
        async with client.election("q") as election:
            await election.campaign("0", timeout=0)
            while [kv.key for kv in self.observed[0][-1:]] != [election.key]:  # noqa: ASYNC110
                await asyncio.sleep(0.2)
        self.observer.cancel()
        leaders = [queue[0] for _, queue in self.queues() if queue]
        for seen in self.observed:
            remaining = iter(leaders)
            assert all(leader in remaining for leader in seen)
        terms = [(kv.create_revision, int(kv.value)) for kv in leaders]
        assert terms == sorted(terms), "a delayed proclamation undid a later one"


class Gate(Queueing):
    """A waiter passes only if the gate was open at some time during its wait."""

    name = "gate"

    async def use(self, client: AsyncClient, turn: Turn) -> None:
        gate = client.gate("q", ttl=TTL)
        if turn.kind % 2:
            async with gate:
                await asyncio.sleep(turn.hold_s)
            return
        await asyncio.sleep(turn.hold_s / 2)
        began = self.world.revision
        await gate.wait(turn.timeout)
        since = [queue for revision, queue in self.queues() if revision > began]
        assert not self.contents(b"q/", began) or [] in since

    async def finish(self, client: AsyncClient) -> None:
        await self.use(client, Turn())


class Barrier(Queueing):
    """Only whole groups pass."""

    name = "barrier"

    def __init__(self, world: World, turns: int) -> None:
        super().__init__(world, turns)
        self.parties = self.rng.choice([2, 2, 3])
        self.returned: list[int] = []
        self.uncertain = 0

    async def use(self, client: AsyncClient, turn: Turn) -> None:
        self.uncertain += 1
        barrier = client.barrier("q", self.parties, ttl=TTL)
        with contextlib.suppress(TimeoutError):
            self.returned.append(await barrier.wait(2 if turn.timeout is None else turn.timeout))
        self.uncertain -= 1

    async def finish(self, client: AsyncClient) -> None:
        assert self.contents(b"q/") == {}
        barrier, indexes = client.barrier("q", self.parties), list(range(self.parties))
        last = await asyncio.gather(*(barrier.wait() for _ in indexes))
        assert sorted(last) == indexes
        groups, passed = defaultdict(list), []
        for writes in self.history().values():
            for kv in writes.values():
                if kv and b":passed:" in kv.value:
                    assert kv.version == 2, "an entry passed twice, or after it had left"
                    passed.append(int(kv.value.rpartition(b":")[2]))
                    groups[kv.mod_revision].append(passed[-1])
        assert all(sorted(group) == indexes for group in groups.values())
        for index in self.returned + last:
            passed.remove(index)
        assert len(passed) <= self.uncertain, "a party that timed out was counted"
