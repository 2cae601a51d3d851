"""An agent opens a port for each new pod, closes it for a deleted one, and ignores updates.

A pod that is replaced under its name between two lists looks like an update. The twin compares the
pods' unique IDs.
Report: https://github.com/openshift/ovn-kubernetes/pull/1360
"""

import asyncio
from functools import partial

from kvstore.client import Delete, KvstoreError, Put, Value, Version, prefix
from tests.simulation.bugs.waiting import eventually, retried

SYMPTOM = "a port belongs to a pod that is gone"
PLAN = "0 disconnect_worker@1.2+5/25 compact@1.2+20/5"
IS_BLOCKING = False


def on_pod(ports, pod, is_fixed):
    if pod.key not in ports or (is_fixed and ports[pod.key] != pod.value):
        ports[pod.key] = pod.value


async def list_and_watch(client, ports, is_fixed):
    pods = await client.range(prefix("pods/"))
    for name in ports.keys() - {pod.key for pod in pods}:
        del ports[name]
    for pod in pods:
        on_pod(ports, pod, is_fixed)
    async with client.watch(prefix("pods/"), start_revision=pods.header.revision + 1) as watch:
        async for event in watch:
            if event.is_delete:
                del ports[event.kv.key]
            else:
                on_pod(ports, event.kv, is_fixed)


async def run_agent(client, ports, is_fixed):
    ports.clear()
    while True:
        try:
            await list_and_watch(client, ports, is_fixed)
        except KvstoreError:
            await asyncio.sleep(1)


async def replace_pod(client):
    await asyncio.sleep(10)
    await retried(client.txn, [Value("pods/db-0") == "uid-1"], [Delete("pods/db-0")])
    await asyncio.sleep(5)
    await retried(client.txn, [Version("pods/db-0") == 0], [Put("pods/db-0", "uid-2")])


async def scenario(world, is_fixed):
    client, ports = world.client(), {}
    await client.put("pods/db-0", "uid-1")
    world.start(partial(run_agent, client, ports, is_fixed))
    await world.start(partial(replace_pod, client))
    await asyncio.sleep(20)
    await world.heal()
    assert await eventually(lambda: ports == {b"pods/db-0": b"uid-2"}), SYMPTOM
