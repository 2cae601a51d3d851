"""A lock's waiter finds it taken, and then watches it from now on.

It misses a release between the two, and waits for ever. The twin watches from the revision it read.
Report: https://github.com/kragniz/python-etcd3/issues/1107
"""

import asyncio
from functools import partial

from kvstore.client import Put, RpcError, Version
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "a worker waits for a lock that is free"
PLAN = "0 pause_worker@2.2/10"
IS_BLOCKING = False


async def migrate(client, is_fixed):
    while True:
        try:
            async with client.lease(60) as lease:
                take = [Put("lock", "", lease=lease)]
                while not (result := await client.txn([Version("lock") == 0], take)):
                    start = result.header.revision + 1 if is_fixed else 0
                    async with client.watch("lock", start_revision=start, no_puts=True) as watch:
                        await anext(watch)
                await asyncio.sleep(5)
                return
        except RpcError:
            await asyncio.sleep(1)


async def scenario(world, is_fixed):
    first = world.start(partial(migrate, world.client(), is_fixed))
    await asyncio.sleep(1)
    second = world.start(partial(migrate, world.client(), is_fixed))
    await asyncio.sleep(30)
    await world.heal()
    assert await eventually(lambda: first.is_done and second.is_done, 180), SYMPTOM
