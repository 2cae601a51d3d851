"""A watcher that has fallen behind a compaction resumes at the oldest revision that is left.

The changes before that revision never reach it. The twin lists the keys again.
Report: https://github.com/cilium/cilium/pull/3011
"""

import asyncio
from functools import partial

from kvstore.client import Compacted, RpcError, prefix
from tests.simulation.bugs.waiting import eventually, retried

SYMPTOM = "the routing table is out of date"
PLAN = "0 disconnect_worker@1.2+1/40 compact@1.2+1/40"
IS_BLOCKING = False


async def follow(client, routes, is_fixed):
    start = None
    while True:
        try:
            if start is None:
                listed = await client.range(prefix("routes/"))
                routes.clear()
                routes.update((kv.key, kv.value) for kv in listed)
                start = listed.header.revision + 1
            async with client.watch(prefix("routes/"), start_revision=start) as watch:
                async for event in watch:
                    routes[event.kv.key] = event.kv.value
                    start = event.kv.mod_revision + 1
        except Compacted as error:
            start = None if is_fixed else error.compact_revision
        except RpcError:
            await asyncio.sleep(1)


async def deploy(client):
    for name in ("web", "api", "db"):
        await asyncio.sleep(5)
        await retried(client.put, f"routes/{name}", "up")


async def scenario(world, is_fixed):
    routes = {}
    world.start(partial(follow, world.client(), routes, is_fixed))
    await world.run(partial(deploy, world.client()))
    assert await eventually(lambda: routes == world.contents("routes/")), SYMPTOM
