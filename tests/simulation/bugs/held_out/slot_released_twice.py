"""A counter limits how many jobs run. A supervisor frees the slots of workers that seem dead.

A worker that was only slow frees its slot again. The twin does so only if it still has the claim.
Report: https://github.com/rails/solid_queue/pull/761
"""

import asyncio
import contextlib
from functools import partial

from kvstore.client import Delete, ModRevision, Put, RpcError, Version, prefix

SYMPTOM = "slots were created out of nothing"
PLAN = "0 pause_worker@1.4+1/60"
IS_BLOCKING = False

LIMIT = 2


async def release(client, claim, if_claimed):
    while True:
        free = await client.get("free")
        conditions = [ModRevision("free") == free.mod_revision]
        if if_claimed:
            if not await client.get(claim):
                return
            conditions.append(Version(claim) > 0)
        if await client.txn(conditions, [Put("free", str(int(free.value) + 1)), Delete(claim)]):
            return


async def work(client, is_fixed):
    with contextlib.suppress(RpcError):
        async with client.lease(30) as lease:
            alive, claim = f"workers/{lease.lease_id}", f"claims/{lease.lease_id}"
            await client.put(alive, "", lease=lease)
            free = await client.get("free")
            take = [Put("free", str(int(free.value) - 1)), Put(claim, alive)]
            is_unchanged = ModRevision("free") == free.mod_revision
            if int(free.value) > 0 and await client.txn([is_unchanged], take):
                await asyncio.sleep(10)
                await release(client, claim, if_claimed=is_fixed)


async def supervise(client):
    for _ in range(4):
        await asyncio.sleep(15)
        with contextlib.suppress(RpcError):
            for claim in await client.range(prefix("claims/")):
                if not await client.get(claim.value):
                    await release(client, claim.key, if_claimed=True)


async def scenario(world, is_fixed):
    await world.client().put("free", str(LIMIT))
    await world.run(partial(work, world.client(), is_fixed), partial(supervise, world.client()))
    assert int(world.contents()[b"free"]) + len(world.contents("claims/")) == LIMIT, SYMPTOM
