"""Whatever fails, each order gets one invoice, and each number is used once.

Remove `term.held` from billing.py, and the search finds a former leader that writes an invoice.
"""

import asyncio
import json

import billing
import pytest

from kvstore.simulation import World, simulated

ITEMS = ["coffee", "milk", "tea"]


@pytest.mark.parametrize("is_async", [False, True], ids=["threads", "asyncio"])
@simulated
async def test_each_order_gets_one_invoice(world: World, *, is_async: bool) -> None:
    def worker() -> None:
        client = world.blocking_client()
        billing.schedule(client, client.election(billing.ELECTION), config={})

    async def async_worker() -> None:
        await billing.schedule_async(world.client(), config={})

    for item in ITEMS:
        await world.client().put(f"orders/{item}", json.dumps(item))
    _workers = [world.start(async_worker if is_async else worker) for _ in range(2)]
    while world.contents("orders/"):  # noqa: ASYNC110  # virtual time
        await asyncio.sleep(1)
    await world.heal()
    await asyncio.sleep(5)  # for a former leader to try its next write

    written = [event.kv for event in world.history("invoices/")]
    assert [int(kv.key.removeprefix(b"invoices/")) for kv in written] == [1, 2, 3]
    assert [json.loads(kv.value)["order"] for kv in written] == ITEMS
