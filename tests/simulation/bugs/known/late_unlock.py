"""An unlock deletes the lock's key if it is on the holder's lease, and is retried after a timeout.

The first attempt can arrive after the same session has locked again. The twin compares the revision
at which the key was created.
Report: https://github.com/etcd-io/etcd/issues/22082
"""

import asyncio
from functools import partial

from kvstore.client import CreateRevision, Delete, Get, LeaseOf, Put, RpcError, Version
from tests.simulation.bugs.waiting import retried

SYMPTOM = "the lock was gone while its lease was alive"
PLAN = "0 delay_request@1.3/3"
IS_BLOCKING = False


async def acquire(client, lease):
    while True:
        create = [Put("lock", "", lease=lease), Get("lock")]
        result = await retried(client.txn, [Version("lock") == 0], create, [Get("lock")])
        if (holder := result[-1][0]).lease == lease.lease_id:
            return holder.create_revision
        await asyncio.sleep(5)


async def work(client, under_lock, is_fixed):
    while True:
        try:
            async with client.lease(60) as lease:
                for _ in range(2):
                    created = await acquire(client, lease)
                    await asyncio.sleep(5)
                    if not lease.is_lost:
                        under_lock()
                    is_mine = (
                        CreateRevision("lock") == created if is_fixed else LeaseOf("lock") == lease
                    )
                    await retried(client.txn, [is_mine], [Delete("lock")])
                return
        except RpcError:
            await asyncio.sleep(1)


async def scenario(world, is_fixed):
    locks = []

    def under_lock():
        locks.append(world.contents("lock"))

    await world.run(partial(work, world.client(), under_lock, is_fixed))
    assert all(locks), SYMPTOM
