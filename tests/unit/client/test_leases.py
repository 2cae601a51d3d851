"""Leases that the client keeps alive, and keys with a TTL, on virtual time."""

import asyncio
from typing import Any

import pytest

from kvstore.client import LeaseNotFound, LeaseOf, OutcomeUnknown, Put, RequestRefused
from tests.support.simulated.virtual_store import Fate, VirtualStore, simulate, sweep
from tests.unit.client.cancellation import cancel_at


@pytest.mark.parametrize("ttl_s", [2, 10, 100])
def test_a_loss_is_announced_once_and_before_the_deadline_while_a_renewal_hangs(ttl_s: int) -> None:
    async def scenario(store: VirtualStore) -> None:
        client, times = store.client(), []
        began = store.clock.monotonic()
        async with client.lease(ttl_s, on_lost=lambda: times.append(store.clock.monotonic())) as it:
            it.on_lost(pytest.fail)()
            store.cut_off(client)
            assert not await it.wait_lost(ttl_s / 2)
            assert await it.wait_lost()
            store.reconnect(client)
            await asyncio.sleep(1)
            with pytest.raises(LeaseNotFound):
                it.check()
        (lost_at,) = times
        assert ttl_s - 0.6 < lost_at - began < ttl_s

    simulate(scenario)


def test_every_callback_hears_of_a_revocation_even_if_it_is_late_or_another_fails(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scenario(store: VirtualStore) -> list[str]:
        heard: list[str] = []
        async with store.client().lease(9, on_lost=lambda: 1 / 0) as lease:
            lease.on_lost(lambda: heard.append("early"))
            await store.revoke(lease.lease_id)
            assert await lease.wait_lost(3.1)
            lease.on_lost(lambda: heard.append("late"))
        return heard

    assert simulate(scenario) == ["early", "late"]
    assert "ZeroDivisionError" in caplog.text


def test_the_end_of_the_block_wakes_waiters_but_is_no_loss() -> None:
    async def scenario(store: VirtualStore) -> None:
        heard: list[None] = []
        async with store.client().lease(600, on_lost=lambda: heard.append(None)) as lease:
            waiter = asyncio.ensure_future(lease.wait_lost(1))
            await asyncio.sleep(0.1)
        assert await waiter
        assert not heard
        with pytest.raises(RuntimeError, match="only once"):
            await lease.__aenter__()

    simulate(scenario)


def test_closing_the_client_loses_its_leases() -> None:
    async def scenario(store: VirtualStore) -> None:
        client, lost = store.client(), asyncio.Event()
        async with client.lease(9, on_lost=lost.set):
            await client.close()
            await asyncio.wait_for(lost.wait(), 3.1)

    simulate(scenario)


def test_no_cancellation_leaks_a_lease() -> None:
    async def scenario(store: VirtualStore, point: int) -> bool:
        client = store.client()

        async def hold() -> None:
            async with client.lease(60) as lease:
                await client.put("k", "v", lease=lease)

        was_canceled = await cancel_at(point, hold())
        await store.settle()
        assert await store.leases() == []
        return was_canceled

    assert sweep(scenario) > 6


@pytest.mark.parametrize("fate", [Fate.REQUEST_LOST, Fate.RESPONSE_LOST])
@pytest.mark.parametrize("failures", [1, 9])
def test_unknown_outcomes_leave_one_lease_inside_the_block_and_none_after_it(
    fate: Fate, failures: int
) -> None:
    async def scenario(store: VirtualStore) -> None:
        store.fate_of = lambda name, _: fate if store.counts[name] <= failures else Fate.SERVED
        async with store.client().lease(6) as lease:
            assert not await lease.wait_lost(20)
            assert await store.leases() == [lease.lease_id]
        assert await store.leases() == []

    simulate(scenario)


def test_a_lease_that_was_never_entered_cannot_be_used() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        with pytest.raises(RuntimeError, match=r"with client\.lease"):
            await client.put("k", "v", lease=client.lease(10).lease_id)
        with pytest.raises(RuntimeError, match="not been granted"):
            await client.put("k", "v", lease=client.lease(10))
        with pytest.raises(TypeError, match="plain function"):
            client.lease(10, on_lost=client.close)
        assert store.contents() == {}

    simulate(scenario)


def test_a_lease_object_stands_for_its_id() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        granted = await client.grant(60)
        async with client.lease(60) as lease:
            await client.put("a", "", lease=lease)
            assert await client.txn([LeaseOf("a") == lease], [Put("b", "", lease=granted)])
            assert (await client.time_to_live(granted, keys=True)).keys == (b"b",)
            assert await client.keep_alive_once(granted) == 60
            await client.revoke(granted)
        assert store.contents() == {}

    simulate(scenario)


def test_a_key_with_a_ttl_expires() -> None:
    async def scenario(store: VirtualStore) -> None:
        await store.client().namespace("n/").put("k", "v", ttl=5)
        await asyncio.sleep(4.5)
        assert store.contents() == {b"n/k": b"v"}
        await asyncio.sleep(2)
        assert (store.contents(), await store.leases()) == ({}, [])

    simulate(scenario)


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({"key": ""}, RequestRefused),
        ({"value": 5}, TypeError),
        ({"ttl": 1.5}, TypeError),
        ({"ttl": True}, TypeError),
        ({"ttl": 0}, ValueError),
        ({"lease": 7}, ValueError),
    ],
)
def test_a_failed_put_with_a_ttl_leaves_no_lease(arguments: Any, error: type[Exception]) -> None:
    async def scenario(store: VirtualStore) -> None:
        with pytest.raises(error):
            await store.client().put(**{"key": "k", "value": "v", "ttl": 60} | arguments)
        assert (store.contents(), await store.leases()) == ({}, [])

    simulate(scenario)


def test_a_put_with_a_ttl_and_an_unknown_outcome_is_not_undone() -> None:
    async def scenario(store: VirtualStore) -> None:
        store.fate_of = lambda name, _: Fate.RESPONSE_LOST if name == "Put" else Fate.SERVED
        with pytest.raises(OutcomeUnknown):
            await store.client().put("k", "v", ttl=60)
        assert store.contents() == {b"k": b"v"}

    simulate(scenario)
