"""A controller counts the pods in its cache, and creates another one while there are too few.

The cache can lack the controller's own writes. The twin creates a pod only if the cache has seen
the last creation.
Report: https://github.com/ray-project/kuberay/issues/715
"""

import asyncio
import uuid
from functools import partial

from kvstore.client import KvstoreError, ModRevision, Put
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "there are more pods than replicas"
PLAN = "0 delay_request@1.5/15"
IS_BLOCKING = False
REPLICAS = 3


async def reconcile(client, pods, is_fixed):
    if len(pods) < REPLICAS:
        name = f"pods/{uuid.uuid4().hex}"
        is_current = [ModRevision("newest") <= pods.revision] if is_fixed else []
        await client.txn(is_current, [Put(name, ""), Put("newest", name)])


async def control(client, is_fixed):
    while True:
        try:
            async with client.cache("pods/") as cache:
                while True:
                    await reconcile(client, cache.snapshot(), is_fixed)
                    await asyncio.sleep(2)
        except KvstoreError:
            await asyncio.sleep(2)


async def scenario(world, is_fixed):
    world.start(partial(control, world.client(), is_fixed))
    await asyncio.sleep(45)
    await world.heal()
    assert await eventually(lambda: len(world.contents("pods/")) >= REPLICAS)
    assert len(world.contents("pods/")) == REPLICAS, SYMPTOM
