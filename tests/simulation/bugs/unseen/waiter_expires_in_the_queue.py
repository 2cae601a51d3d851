"""A lock's waiter takes its turn once no older entry is left, although its own may have expired.

The twin looks for its own entry in the same read, and queues again if that is gone.
Report: https://github.com/etcd-io/etcd/issues/11456
"""

import asyncio
from functools import partial

from kvstore.client import RpcError, prefix
from tests.simulation.bugs.waiting import retried, run_staggered

SYMPTOM = "the lock was granted to a waiter that had left the queue"
PLAN = "0 disconnect_worker@2.3+1/25"
IS_BLOCKING = False


async def acquire(client, key, lease, is_fixed):
    """Return the revision at which the lock was granted, or `None`."""
    queued = (await client.put(key, "", lease=lease)).header.revision
    while True:
        entries = await retried(client.range, prefix("lock/"))
        if is_fixed and all(entry.key != key for entry in entries):
            return None
        if all(entry.create_revision >= queued for entry in entries):
            return entries.header.revision
        await asyncio.sleep(3)


async def work(client, grants, is_fixed):
    while True:
        try:
            async with client.lease(15) as lease:
                key = b"lock/%x" % lease.lease_id
                if revision := await acquire(client, key, lease, is_fixed):
                    grants.append((key, revision))
                    await asyncio.sleep(12)
                    return
        except RpcError:
            await asyncio.sleep(1)


async def scenario(world, is_fixed):
    grants = []
    job = partial(work, world.client(), grants, is_fixed)
    await run_staggered(world, job, job)
    for key, revision in grants:
        assert key in world.contents("lock/", revision=revision), SYMPTOM
