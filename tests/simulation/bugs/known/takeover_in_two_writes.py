"""A worker returns a dead worker's job to the queue with a delete and then a put.

If it dies between them, the job is gone. The twin moves the job in one transaction.
Reports: https://github.com/Scopeo/draftnrun/pull/689 recovers jobs in such steps, and
https://github.com/llm-d/llm-d-batch-gateway/issues/562 describes the loss in a two-step move.
"""

import asyncio
from functools import partial

from kvstore.client import Delete, ModRevision, Put, RpcError, Version
from tests.simulation.bugs.waiting import retried, run_staggered

SYMPTOM = "the job was lost"
PLAN = "0 kill_worker@1.4+1/60 kill_worker@2.19/1"
IS_BLOCKING = False


async def work(client, is_fixed):
    while True:
        try:
            async with client.lease(15) as lease:
                alive = f"workers/{lease.lease_id}"
                await client.put(alive, "", lease=lease)
                for _ in range(8):
                    if await client.get("done/report"):
                        return
                    await run_job(client, alive)
                    await recover_job(client, is_fixed)
                    await asyncio.sleep(5)
                return
        except RpcError:
            await asyncio.sleep(1)


async def run_job(client, alive):
    take = [Delete("queued/report"), Put("running/report", alive)]
    if taken := await client.txn([Version("queued/report") > 0], take):
        await asyncio.sleep(3)
        is_mine = ModRevision("running/report") == taken.header.revision
        await client.txn([is_mine], [Delete("running/report"), Put("done/report", "")])


async def recover_job(client, is_fixed):
    job = await client.get("running/report")
    if job is None or await client.get(job.value):
        return
    is_unchanged = ModRevision(job.key) == job.mod_revision
    if is_fixed:
        await client.txn([is_unchanged], [Delete(job.key), Put("queued/report", "")])
    elif await client.txn([is_unchanged], [Delete(job.key)]):
        await retried(client.put, "queued/report", "")


async def scenario(world, is_fixed):
    await world.client().put("queued/report", "")
    await run_staggered(world, *(partial(work, world.client(), is_fixed) for _ in range(2)))
    assert any(key.endswith(b"/report") for key in world.contents()), SYMPTOM
