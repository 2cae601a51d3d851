"""Locks, semaphores, elections, gates and barriers keep their invariants under injected faults.

The invariants are checked against the store's own history, not against what the clients believe.
"""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass

from hypothesis import given, settings
from hypothesis import strategies as st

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
from tests.conftest import FULL
from tests.support.virtual_store import Faults, VirtualStore, fault_plans, seeds, simulate

TTL = 3
EXAMPLES = settings(max_examples=500 if FULL else 15)
Queue = list[KeyValue]
"""The entries of the name `q`, oldest first."""


@dataclass(frozen=True)
class Turn:
    """One use of a recipe."""

    kind: int
    delay_s: float
    hold_s: float
    timeout: float | None
    cancel_after_s: float | None


turns = st.builds(
    Turn,
    st.integers(0, 3),
    st.sampled_from([0.0, 0.005, 0.05]),
    st.sampled_from([0.02, 0.0, 0.2, 2.0]),
    st.sampled_from([None, None, None, 0.0, 0.03, 1.0]),
    st.sampled_from([None] * 6 + [0.004, 0.012, 0.04, 0.3]),
)
scripts = st.lists(st.lists(turns, min_size=1, max_size=3), min_size=4, max_size=6)
Scripts = Sequence[Sequence[Turn]]
Use = Callable[[AsyncClient, Turn], Awaitable[None]]


def queues(store: VirtualStore) -> Iterator[tuple[dict[bytes, KeyValue | None], Queue]]:
    """Yield what each revision wrote, and the queue after it."""
    live: dict[bytes, KeyValue | None] = {}
    for _, writes in store.history():
        live |= writes
        entries = [kv for key, kv in live.items() if kv and key.startswith(b"q/")]
        yield writes, sorted(entries, key=lambda kv: kv.create_revision)


def ahead_of(store: VirtualStore, token: int) -> Queue:
    *_, (_, queue) = queues(store)
    return [kv for kv in queue if kv.create_revision < token]


async def play(store: VirtualStore, plan: Faults, workers: Scripts, use: Use) -> None:
    """Run each script on a client of its own. All must end, and must leave nothing behind."""

    async def work(script: Sequence[Turn]) -> None:
        client = store.client()
        for turn in script:
            await asyncio.sleep(turn.delay_s)
            with contextlib.suppress(TimeoutError, LockLost, Unavailable, OutcomeUnknown):
                async with asyncio.timeout(turn.cancel_after_s):
                    await use(client, turn)

    async with store.faults(plan), asyncio.timeout(300), asyncio.TaskGroup() as group:
        for script in workers:
            group.create_task(work(script))
    await asyncio.sleep(TTL + 1)  # for the leases whose revocation was lost
    assert store.contents(b"q/") == {}
    assert await store.leases() == []


async def write_fenced(client: AsyncClient, lock: AsyncLock, turn: Turn) -> None:
    await asyncio.sleep(turn.hold_s)
    await client.txn([lock.held], [Put("resource", str(lock.token))])


def check_fencing(store: VirtualStore, limit: int) -> list[int]:
    """Check that only the first `limit` entries wrote the resource; return the writers' tokens."""
    tokens = []
    for writes, queue in queues(store):
        if written := writes.get(b"resource"):
            tokens.append(int(written.value))
            assert tokens[-1] in [kv.create_revision for kv in queue[:limit]]
    return tokens


@EXAMPLES
@given(fault_plans(), scripts, seeds)
def test_a_lock_goes_only_to_the_oldest_entry(plan: Faults, workers: Scripts, seed: int) -> None:
    async def scenario(store: VirtualStore) -> None:
        async def use(client: AsyncClient, turn: Turn) -> None:
            if turn.kind == 3:  # an entry without a mark, as etcdctl writes it
                async with client.election("q", ttl=TTL) as foreign:
                    await foreign.campaign("", timeout=turn.timeout)
                    await asyncio.sleep(turn.hold_s)
                return
            async with client.lock("q", ttl=TTL, timeout=turn.timeout) as lock:
                assert ahead_of(store, lock.token) == []
                await write_fenced(client, lock, turn)

        await play(store, plan, workers, use)
        await use(store.client(), Turn(0, 0, 0, 0, None))
        tokens = check_fencing(store, 1)
        assert tokens
        assert tokens == sorted(tokens)

    simulate(scenario, seed)


@EXAMPLES
@given(fault_plans(), scripts, seeds)
def test_only_readers_overlap(plan: Faults, workers: Scripts, seed: int) -> None:
    async def scenario(store: VirtualStore) -> None:
        async def use(client: AsyncClient, turn: Turn) -> None:
            shared = client.read_write_lock("q", ttl=TTL, timeout=turn.timeout)
            if turn.kind % 2:
                async with shared.read() as lock:
                    assert all(kv.value.endswith(b":read") for kv in ahead_of(store, lock.token))
                    await asyncio.sleep(turn.hold_s)
            else:
                async with shared.write() as lock:
                    assert ahead_of(store, lock.token) == []
                    await write_fenced(client, lock, turn)

        await play(store, plan, workers, use)
        await use(store.client(), Turn(0, 0, 0, 0, None))
        assert check_fencing(store, 1)

    simulate(scenario, seed)


@EXAMPLES
@given(fault_plans(), scripts, seeds, st.integers(1, 3))
def test_a_semaphore_admits_its_limit_and_no_other_limit(
    plan: Faults, workers: Scripts, seed: int, limit: int
) -> None:
    async def scenario(store: VirtualStore) -> None:
        async def use(client: AsyncClient, turn: Turn) -> None:
            own = limit + (turn.kind == 3)
            with contextlib.suppress(RecipeConflict):
                async with client.semaphore("q", own, ttl=TTL, timeout=turn.timeout) as permit:
                    ahead = ahead_of(store, permit.token)
                    assert len(ahead) < own
                    assert all(b":%d:" % own in kv.value for kv in ahead)
                    await write_fenced(client, permit, turn)

        await play(store, plan, workers, use)
        await use(store.client(), Turn(0, 0, 0, 0, None))
        assert check_fencing(store, limit + 1)

    simulate(scenario, seed)


@EXAMPLES
@given(fault_plans(), scripts, seeds)
def test_observers_see_true_leaders_in_order(plan: Faults, workers: Scripts, seed: int) -> None:
    async def scenario(store: VirtualStore) -> None:
        seen: list[KeyValue] = []
        store.late_s = lambda: store.rng.uniform(0.05, 0.5)  # mostly within the same leadership

        async def observe(client: AsyncClient) -> None:
            while True:
                with contextlib.suppress(Unavailable):
                    async for leader in client.election("q").observe():
                        if seen[-1:] != [leader]:  # a new loop starts with the current leader
                            seen.append(leader)

        async def use(client: AsyncClient, turn: Turn) -> None:
            async with client.election("q", ttl=TTL) as election:
                await election.campaign("0", timeout=turn.timeout)
                assert ahead_of(store, election.token) == []
                for number in range(1, turn.kind + 4):
                    await election.proclaim(str(number))
                await asyncio.sleep(turn.hold_s)

        async with asyncio.TaskGroup() as group:
            observer = group.create_task(observe(store.client()))
            await play(store, plan, workers, use)
            await use(store.client(), Turn(1, 0, 15, 0, None))
            observer.cancel()
        leaders = [queue[0] for _, queue in queues(store) if queue]
        remaining = iter(leaders)
        assert all(leader in remaining for leader in seen)
        assert seen[-1] == leaders[-1]
        terms = [(kv.create_revision, int(kv.value)) for kv in leaders]
        assert terms == sorted(terms), "a delayed proclamation undid a later one"

    simulate(scenario, seed)


@EXAMPLES
@given(fault_plans(), scripts, seeds)
def test_a_gate_lets_waiters_pass_only_if_it_was_open(
    plan: Faults, workers: Scripts, seed: int
) -> None:
    async def scenario(store: VirtualStore) -> None:
        async def use(client: AsyncClient, turn: Turn) -> None:
            gate = client.gate("q", ttl=TTL)
            if turn.kind % 2 == 0:
                async with gate:
                    await asyncio.sleep(turn.hold_s)
                return
            began = store.revision
            await gate.wait(turn.timeout)
            lengths = [0, 0, *(len(queue) for _, queue in queues(store))]  # by revision
            assert 0 in lengths[began:]

        await play(store, plan, workers, use)
        await use(store.client(), Turn(1, 0, 0, 0, None))

    simulate(scenario, seed)


@EXAMPLES
@given(fault_plans(), scripts, seeds, st.integers(2, 4))
def test_a_barrier_lets_only_whole_groups_pass(
    plan: Faults, workers: Scripts, seed: int, parties: int
) -> None:
    async def scenario(store: VirtualStore) -> None:
        returned: list[int] = []
        uncertain = 0

        async def use(client: AsyncClient, turn: Turn) -> None:
            nonlocal uncertain
            uncertain += 1
            with contextlib.suppress(TimeoutError):
                timeout = 5 if turn.timeout is None else turn.timeout
                returned.append(await client.barrier("q", parties, ttl=TTL).wait(timeout))
            uncertain -= 1

        await play(store, plan, workers, use)
        barrier = store.client().barrier("q", parties)
        last = await asyncio.gather(*(barrier.wait() for _ in range(parties)))
        assert sorted(last) == list(range(parties))
        groups = defaultdict(list)
        passed = []
        for writes, _ in queues(store):
            for kv in writes.values():
                if kv and b":passed:" in kv.value:
                    assert kv.version == 2, "an entry passed twice, or after it had left"
                    passed.append(int(kv.value.rpartition(b":")[2]))
                    groups[kv.mod_revision].append(passed[-1])
        assert all(sorted(group) == list(range(parties)) for group in groups.values())
        for index in returned + last:
            passed.remove(index)
        assert len(passed) <= uncertain, "a party that timed out was counted"

    simulate(scenario, seed)
