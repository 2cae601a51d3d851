"""A service registers on a lease when it starts, and never again.

After an outage longer than the TTL it runs on, but nobody can find it. The twin checks its key.
Report: https://github.com/smallnest/rpcx/issues/420
"""

import asyncio
from functools import partial

from kvstore.client import RpcError
from tests.simulation.bugs.waiting import eventually, retried

SYMPTOM = "a running service is not registered"
PLAN = "0 disconnect_worker@1.2+5/80"
IS_BLOCKING = False


async def serve(client, is_fixed):
    while True:
        try:
            async with client.lease(60) as lease:
                await client.put("services/web", "10.0.0.1:80", lease=lease)
                while True:
                    await asyncio.sleep(20)
                    if is_fixed and not await retried(client.get, "services/web"):
                        break
        except RpcError:
            await asyncio.sleep(1)


async def scenario(world, is_fixed):
    world.start(partial(serve, world.client(), is_fixed))
    await asyncio.sleep(120)
    await world.heal()
    assert await eventually(lambda: world.contents("services/")), SYMPTOM
