"""A database node restarts with an empty disk, and renews the leader key that still has its name.

It waits forever to copy the data from itself. The twin renews the key only if it has the data.
Report: https://github.com/patroni/patroni/issues/419
"""

import asyncio
from functools import partial

from kvstore.client import Put, RpcError, Version
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "there is no primary that has the data"
PLAN = "0 kill_worker@1.5+1/5"
IS_BLOCKING = False


async def run_cycle(client, name, nodes_with_data, is_fixed):
    leader = await client.get("leader")
    if leader is None:
        if name not in nodes_with_data:
            await asyncio.sleep(5)  # It restores a backup.
            nodes_with_data.add(name)
        lease = await client.grant(30)
        await client.txn([Version("leader") == 0], [Put("leader", name, lease=lease)])
        return
    if leader.value == name and (name in nodes_with_data or not is_fixed):
        await client.keep_alive_once(leader.lease)
    if name not in nodes_with_data and leader.value in nodes_with_data:
        await asyncio.sleep(5)  # It copies the primary.
        nodes_with_data.add(name)


async def run_node(client, name, nodes_with_data, is_fixed):
    try:
        while True:
            try:
                await run_cycle(client, name, nodes_with_data, is_fixed)
                await asyncio.sleep(10)
            except RpcError:
                await asyncio.sleep(1)
    finally:
        nodes_with_data.discard(name)  # The disk lasts only as long as the process.


async def scenario(world, is_fixed):
    nodes_with_data = set()
    for name in (b"db-0", b"db-1"):
        world.start(partial(run_node, world.client(), name, nodes_with_data, is_fixed))
        await asyncio.sleep(8)
    await asyncio.sleep(40)
    await world.heal()

    def has_primary():
        return world.contents("leader").get(b"leader") in nodes_with_data

    assert await eventually(has_primary, within_s=120), SYMPTOM
