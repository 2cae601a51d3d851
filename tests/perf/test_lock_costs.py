"""What acquiring and releasing costs the server, in requests, watch events and keys scanned."""

import asyncio
from collections import Counter
from collections.abc import Callable

import pytest

from kvstore.client import AsyncClient, AsyncLock
from tests.conftest import FULL
from tests.support.simulated.virtual_store import VirtualStore, simulate

pytestmark = [pytest.mark.slow]
MANY = 1000 if FULL else 150
TTL = 3000
"""So long that no renewal is counted."""


def costs_of_releases(
    make: Callable[[AsyncClient, int], AsyncLock], waiters: int, *, holders: int = 1
) -> list[Counter[str]]:
    """Return the costs of the first three releases, each of which must let one waiter in."""

    async def scenario(store: VirtualStore) -> list[Counter[str]]:
        client, costs, tasks = store.client(), [], []
        locks = [make(client, at) for at in range(holders + waiters)]
        for lock in locks:
            tasks.append(asyncio.create_task(lock.acquire()))
            await asyncio.sleep(0.03)
        await asyncio.sleep(1)
        for at in range(3):
            store.counts.clear()
            await locks[at].release()
            await asyncio.sleep(1)
            costs.append(store.counts.copy())
            assert sum(task.done() for task in tasks) == holders + at + 1
        for task in reversed(tasks):
            task.cancel()
        await asyncio.wait(tasks)
        await asyncio.gather(*(lock.release() for lock in locks if lock.is_held))
        return costs

    return simulate(scenario)


def test_a_release_wakes_one_waiter_and_costs_the_same_with_any_number() -> None:
    few, many = (
        costs_of_releases(lambda client, _: client.lock("q", ttl=TTL), waiters)
        for waiters in (10, MANY)
    )
    assert few == many
    assert [(cost["requests"], cost["events"]) for cost in many] == [(3, 1)] * 3


def test_a_reader_between_writers_is_the_only_one_that_wakes() -> None:
    def make(client: AsyncClient, at: int) -> AsyncLock:
        shared = client.read_write_lock("q", ttl=TTL)
        return shared.read() if at % 2 else shared.write()

    few, many = (costs_of_releases(make, waiters) for waiters in (10, 60))
    assert [cost["events"] for cost in many] == [1] * 3
    assert (few[0], few[2]) == (many[0], many[2]), "a writer's release scanned the queue"


def test_a_released_permit_wakes_two_waiters() -> None:
    def make(client: AsyncClient, _: int) -> AsyncLock:
        return client.semaphore("q", 3, ttl=TTL)

    costs = costs_of_releases(make, 40, holders=3)
    assert [(cost["requests"], cost["events"]) for cost in costs] == [(5, 2)] * 3


def test_a_short_uncontended_lock_takes_four_requests() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with store.client().lock("q"):
            pass
        assert store.counts["requests"] == 4

    simulate(scenario)
