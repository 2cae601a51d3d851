"""The harness of the client's tests injects the faults that it claims to."""

import asyncio

import pytest

from kvstore.client import OutcomeUnknown, prefix
from tests.support.simulated.virtual_store import Fate, VirtualStore, simulate, sweep
from tests.unit.client.cancellation import cancel_at


@pytest.mark.parametrize(
    ("fate", "at_once", "in_the_end"),
    [
        (Fate.REQUEST_LOST, False, False),
        (Fate.RESPONSE_LOST, True, True),
        (Fate.APPLIED_LATE, False, True),
        (Fate.APPLIED_SILENTLY, True, True),
    ],
)
def test_each_fate_leaves_the_outcome_unknown(fate: Fate, at_once: bool, in_the_end: bool) -> None:
    async def scenario(store: VirtualStore) -> None:
        store.late_s = lambda: 5.0
        async with store.faults(fate):
            with pytest.raises(OutcomeUnknown):
                await store.client().put("k", "v")
            assert bool(store.contents()) == at_once
        assert bool(store.contents()) == in_the_end

    simulate(scenario)


def test_a_lease_expires_while_its_client_is_cut_off_and_the_costs_are_counted() -> None:
    async def scenario(store: VirtualStore) -> None:
        client, observer = store.client(), store.client()
        async with observer.watch("k") as watch, client.lease(5) as lease:
            await client.put("k", "v", lease=lease.lease_id)
            await asyncio.sleep(20)
            await client.range(prefix("k"), count_only=True)
            store.cut_off(client)
            async for event in watch:
                if event.is_delete:
                    break
            store.reconnect(client)
            await client.range(prefix("k"))
        assert [store.counts[n] for n in ("events", "keys scanned", "index scanned")] == [2, 1, 2]

    simulate(scenario)


def test_a_sweep_cancels_before_and_after_each_effect() -> None:
    seen = set()

    async def scenario(store: VirtualStore, point: int) -> bool:
        is_canceled = await cancel_at(point, store.client().put("k", "v"))
        await store.settle()
        seen.add((is_canceled, bool(store.contents())))
        return is_canceled

    sweep(scenario)
    assert seen == {(True, False), (True, True), (False, True)}
