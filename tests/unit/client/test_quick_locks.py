"""Short locks pass their lease on, and promise what any lock does."""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random
from typing import Any
from unittest.mock import patch

import pytest

from kvstore.client import (
    AsyncClient,
    LeaseNotFound,
    LockLost,
    Unavailable,
    WaitTimeout,
    compatibility,
)
from kvstore.client.recipes.async_lease_pool import IDLE_S
from tests.conftest import FULL
from tests.support.simulated.virtual_store import Fate, VirtualStore, simulate, sweep
from tests.unit.client.cancellation import cancel_at
from tests.unit.client.test_locks import SOON_S, is_empty, outcome, started

Scenario = Callable[..., Awaitable[Any]]


async def hold(client: AsyncClient, name: str = "q") -> None:
    async with client.lock(name):
        pass


async def close(client: AsyncClient) -> None:
    """Close the original, which a derived client's `close` leaves open."""
    await client.__kvstore__.owner().close()


def with_spare(scenario: Scenario) -> Scenario:
    """Give a scenario a client that has a spare lease, which the simulation turns off."""

    async def run(store: VirtualStore, *arguments: object) -> object:
        with patch.object(compatibility, "is_simulated", lambda: False):
            client = store.client().reusing_leases()
            for leases in (0, 1):
                await hold(client)
                assert len(await store.leases()) == leases
            store.counts.clear()
            return await scenario(store, client, *arguments)

    return run


def simulated(scenario: Scenario) -> Callable[[], None]:
    return lambda: simulate(with_spare(scenario))


@simulated
async def test_a_lock_takes_two_requests_and_no_task(store, client) -> None:
    tasks = asyncio.all_tasks()
    async with client.namespace("app/").lock("other") as lock:
        assert asyncio.all_tasks() == tasks
        assert lock.token == store.revision
    assert (store.counts["requests"], store.contents()) == (2, {})


@simulated
async def test_a_spare_is_renewed_while_locks_follow_each_other(store, client) -> None:
    for _ in range(6):
        await asyncio.sleep(2)
        await hold(client)
    assert (store.counts["LeaseGrant"], store.counts["LeaseKeepAlive"]) == (0, 3)


@pytest.mark.parametrize("end", [close, lambda _: asyncio.sleep(IDLE_S + 1)])
def test_a_spare_is_revoked(end) -> None:
    async def scenario(store, client) -> None:
        await end(client)
        assert await is_empty(store)

    simulate(with_spare(scenario))


@simulated
async def test_the_fence_and_the_lease_of_a_released_lock_stay_void(store, client) -> None:
    async with client.lock("q") as first:
        pass
    async with client.lock("q") as second:
        assert [bool(await client.txn([lock.held])) for lock in (first, second)] == [False, True]
        with pytest.raises(LeaseNotFound):
            await client.revoke(first.lease_id)
        assert not (await client.delete(first.key)).deleted


@simulated
async def test_by_default_each_lock_has_a_lease_of_its_own(store, client) -> None:
    client = client.__kvstore__.owner()
    for _ in range(4):
        await hold(client)
    assert store.counts["LeaseGrant"] == store.counts["LeaseRevoke"] == 4


@simulated
async def test_attached_keys_go_with_the_lock(store, client) -> None:
    async with client.lock("q") as lock:
        await client.put("q/attached", "", lease=lock.lease_id)
    assert await is_empty(store)


@simulated
async def test_a_long_hold_and_a_long_wait_are_renewed(store, client) -> None:
    async with client.lock("q"):
        await hold(client, "other")
        waiter = await started(hold(client))
        with pytest.raises(WaitTimeout):
            await client.lock("q").acquire(timeout=12)
        assert not waiter.done()
    await outcome(waiter)
    assert await is_empty(store)


@simulated
async def test_a_revoked_spare_is_replaced(store, client) -> None:
    await store.revoke(*await store.leases())
    await hold(client)
    assert store.counts["LeaseGrant"] == 1


@simulated
async def test_an_outage_is_no_lost_lock(store, client) -> None:
    store.cut_off(client.__kvstore__.owner())
    store.reset_connections()
    await asyncio.sleep(SOON_S)
    with pytest.raises(Unavailable):
        await hold(client.within(1))


@pytest.mark.parametrize("how", ["release", "resent release", "watch", "close"])
def test_a_loss_is_reported(how: str) -> None:
    async def scenario(store, client) -> None:
        (lease,), lock = await store.leases(), client.lock("q")
        await lock.acquire()
        await (close(client) if how == "close" else store.revoke(lease))
        assert "release" in how or await lock.wait_lost(SOON_S)
        async with store.faults(Fate.RESPONSE_LOST if "resent" in how else Fate.SERVED):
            with pytest.raises(LockLost):
                await lock.release()

    simulate(with_spare(scenario))


@pytest.mark.parametrize("fate", [fate for fate in Fate if fate is not Fate.SERVED])
@pytest.mark.parametrize("served", [0, 1])
def test_a_copy_of_a_request_neither_takes_nor_releases_a_lock(fate: Fate, served: int) -> None:
    async def scenario(store, client) -> None:
        store.late_s = lambda: 0.5
        async with store.faults(*[Fate.SERVED] * served, fate):
            await hold(client)
            if served:
                async with client.lock("q"):
                    await store.settle()
        assert store.contents() == {}

    simulate(with_spare(scenario))


@pytest.mark.slow
def test_a_cancellation_at_any_await_leaves_nothing_behind() -> None:
    async def scenario(store, client, point: int) -> bool:
        was_canceled: bool = await cancel_at(point, hold(client))
        await store.settle()
        assert store.contents() == {}
        await close(client)
        assert await is_empty(store)
        return was_canceled

    assert sweep(with_spare(scenario)) >= 2


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(30 if FULL else 2))
def test_holders_exclude_each_other_under_random_faults(seed: int) -> None:
    rng, tokens = Random(seed), [0]
    faults = (Fate.REQUEST_LOST, Fate.RESPONSE_LOST, Fate.APPLIED_LATE)

    async def work(client: AsyncClient) -> None:
        for _ in range(15):
            await asyncio.sleep(rng.choice((0, 0, rng.random())))
            async with client.lock("q", timeout=30) as lock:
                assert lock.token > tokens[-1]
                tokens.append(lock.token)
                await asyncio.sleep(rng.choice((0, 0, 0.04, 0.06)))
                assert lock.token == tokens[-1]

    async def scenario(store, client) -> None:
        store.late_s = rng.random
        store.fate_of = lambda *_: rng.choice(faults) if rng.random() < 0.08 else Fate.SERVED
        await asyncio.gather(work(client), work(client), work(store.client().reusing_leases()))
        assert store.counts["LeaseGrant"] < len(tokens)
        await asyncio.sleep(12)
        assert await is_empty(store)

    simulate(with_spare(scenario))
