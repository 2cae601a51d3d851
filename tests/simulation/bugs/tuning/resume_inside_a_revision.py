"""An indexer saves the revision of each event that it has handled, and resumes after that.

A transaction's events share a revision, so a restart between them skips the rest. The twin saves
its position after whole batches.
Report: https://github.com/kragniz/python-etcd3/issues/729
"""

import asyncio
from functools import partial

from kvstore.client import Compacted, Put, RpcError, prefix
from tests.simulation.bugs.waiting import eventually, retried

SYMPTOM = "an item was never indexed"
PLAN = "0 kill_worker@1.3/5"
IS_BLOCKING = False


async def index_changes(client, index, is_fixed):
    saved = await client.get("position")
    start = int(saved.value) + 1 if saved else 1
    try:
        async with client.watch(prefix("items/"), start_revision=start) as watch:
            async for batch in watch.batches():
                for event in batch.events:
                    index.add(event.kv.key)
                    if not is_fixed or event is batch.events[-1]:
                        await client.put("position", str(event.kv.mod_revision))
    except Compacted:
        listed = await client.range(prefix("items/"))
        index.update(kv.key for kv in listed)
        await client.put("position", str(listed.header.revision))


async def keep_indexing(client, index, is_fixed):
    while True:
        try:
            await index_changes(client, index, is_fixed)
        except RpcError:
            await asyncio.sleep(1)


async def place_orders(client):
    for order in range(2):
        await asyncio.sleep(10)
        await retried(client.txn, success=[Put(f"items/{order}/{item}", "") for item in "ab"])


async def scenario(world, is_fixed):
    index = set()
    world.start(partial(keep_indexing, world.client(), index, is_fixed))
    await world.run(partial(place_orders, world.client()))
    assert await eventually(lambda: index == world.contents("items/").keys()), SYMPTOM
