"""A leader reserves IDs a thousand at a time, and uses up its old block when it leads again.

Another leader has used a higher block meanwhile. The twin reserves a new block in each term.
Report: https://github.com/tikv/pd/issues/3303
"""

import asyncio
from collections import deque
from functools import partial

from kvstore.client import Get, KvstoreError, Put
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "an ID is lower than an earlier one"
PLAN = "0 pause_worker@1.0+7/20 kill_worker@2.0+35/5"
IS_BLOCKING = False
BLOCK_SIZE = 1000


async def lead(client, is_leader, unused):
    while True:
        if not unused:
            reserved = await client.txn([is_leader], [Put("blocks", ""), Get("blocks")])
            if not reserved:
                return
            first = reserved[-1][0].version * BLOCK_SIZE
            unused.extend(range(first, first + BLOCK_SIZE))
        if not await client.txn([is_leader], [Put("state", str(unused.popleft()))]):
            return
        await asyncio.sleep(5)


async def serve(client, is_fixed):
    unused = deque()
    while True:
        try:
            async with client.lock("leader", ttl=10) as lock:
                if is_fixed:
                    unused.clear()
                await lead(client, lock.held, unused)
        except KvstoreError:
            await asyncio.sleep(1)


async def scenario(world, is_fixed):
    for _ in range(2):
        world.start(partial(serve, world.client(), is_fixed))
        await asyncio.sleep(1)
    await asyncio.sleep(60)
    await world.heal()
    healed = world.revision
    assert await eventually(lambda: world.history("state", after=healed))
    ids = [int(event.kv.value) for event in world.history("state")]
    assert ids == sorted(ids), SYMPTOM
