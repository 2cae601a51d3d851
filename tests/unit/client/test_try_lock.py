"""Tries with `timeout=0` leave no key that could turn others away."""

import asyncio

import pytest

from kvstore.client import RecipeConflict, WaitTimeout, prefix
from kvstore.client.recipes import async_wait_queue
from tests.support.simulated.virtual_store import Fate, simulate, sweep
from tests.unit.client.test_locks import simulated, started


async def wins(client, kind):
    try:
        if kind == "election":
            await client.election("q").campaign("me", timeout=0)
        elif kind == "semaphore":
            await client.semaphore("q", 3).acquire(timeout=0)
        else:
            await getattr(client.read_write_lock("q"), kind)().acquire(timeout=0)
    except WaitTimeout:
        return False
    return True


async def abandon_locks(client):
    await client.close()
    await asyncio.sleep(10)


async def created(client):
    return sum([event.is_create async for event in client.history(prefix("q/"))])


@pytest.mark.parametrize("has_nested_name", [False, True])
@pytest.mark.parametrize(
    ("kind", "winners"), [("write", 1), ("election", 1), ("semaphore", 3), ("read", 6)]
)
def test_of_concurrent_tries_all_that_fit_win_and_no_other_writes(kind, winners, has_nested_name):
    async def scenario(store):
        client = store.client()
        if has_nested_name:
            await client.lock("q/nested").acquire()
        assert sum(await asyncio.gather(*(wins(client, kind) for _ in range(6)))) == winners
        assert await created(client) == winners + has_nested_name
        assert len(await store.leases()) == winners + has_nested_name
        await abandon_locks(client)

    simulate(scenario)


@simulated
async def test_a_try_overtakes_no_waiter_and_sees_past_many_other_keys(store, client):
    assert await wins(client, "read")
    writer = await started(client.lock("q").acquire())
    for number in range(40):
        await client.put(f"q/data/{number}", "")
    revision = store.revision
    assert [await wins(client, kind) for kind in ("read", "write")] == [False, False]
    with pytest.raises(RecipeConflict):
        await wins(client, "semaphore")
    assert store.revision == revision
    writer.cancel()
    await asyncio.wait([writer])
    assert await wins(client, "read")
    await abandon_locks(client)


def test_a_try_that_is_overtaken_again_and_again_still_gets_its_permit(monkeypatch):
    monkeypatch.setattr(async_wait_queue, "_RACES_MAX", 2)

    async def scenario(store):
        client = store.client()
        permits = [client.semaphore("q", 6, timeout=0) for _ in range(6)]
        assert all(await asyncio.gather(*(permit.acquire() for permit in permits)))
        await abandon_locks(client)

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("fate", [Fate.RESPONSE_LOST, Fate.APPLIED_LATE])
def test_an_unknown_outcome_of_a_try_is_resolved(fate):
    async def scenario(store, served):
        async with (
            store.client().semaphore("q", 2),
            store.faults(*[Fate.SERVED] * served, fate),
            store.client().semaphore("q", 2, timeout=0),
        ):
            assert len(store.contents("q/")) == 2
        assert not store.contents()
        return served < 3

    assert sweep(scenario) == 3
