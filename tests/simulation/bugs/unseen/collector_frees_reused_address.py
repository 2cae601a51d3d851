"""A collector finds an address whose pod is gone, and releases it without naming the allocation.

By then the address can belong to the next pod. The twin compares the revision that it has read.
Report: https://github.com/projectcalico/calico/pull/5613
"""

import asyncio
import uuid
from functools import partial

from kvstore.client import Delete, ModRevision, Put, RpcError, Value, Version, prefix

SYMPTOM = "the address of a running pod was released"
PLAN = "0 delay_request@2.6/5"
IS_BLOCKING = False
ADDRESS = "addresses/10.0.0.1"


async def replace_pod(client):
    for pod in await client.range(prefix("pods/")):
        await client.delete(pod.key)
        await asyncio.sleep(4)  # Its network is taken down.
        await client.txn([Value(ADDRESS) == pod.key], [Delete(ADDRESS)])
    name = f"pods/{uuid.uuid4().hex}"
    await client.txn([Version(ADDRESS) == 0], [Put(ADDRESS, name), Put(name, ADDRESS)])


async def collect(client, is_fixed):
    for address in await client.range(prefix("addresses/")):
        if await client.get(address.value) is None:
            is_same = [ModRevision(address.key) == address.mod_revision] if is_fixed else []
            await client.txn(is_same, [Delete(address.key)])


async def every(interval_s, step, *args):
    while True:
        try:
            await step(*args)
            await asyncio.sleep(interval_s)
        except RpcError:
            await asyncio.sleep(1)


async def scenario(world, is_fixed):
    world.start(partial(every, 18, replace_pod, world.client()))
    world.start(partial(every, 10, collect, world.client(), is_fixed))
    await asyncio.sleep(60)
    await world.heal()
    for event in world.history(ADDRESS):
        if event.is_delete:
            assert not world.contents("pods/", revision=event.kv.mod_revision), SYMPTOM
