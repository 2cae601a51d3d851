"""A lock is a queue of keys with unique names, each on the lease of its worker's session.

After a timeout a worker queues again, behind its own first key, which its session keeps alive. The
twin gives up the session after an error.
Report: https://github.com/samuel/go-zookeeper/issues/229
"""

import asyncio
import contextlib
import time
import uuid
from functools import partial

from kvstore.client import Client, OutcomeUnknown, RpcError, prefix
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "the workers are deadlocked"
PLAN = "0 lose_response@1.2"
IS_BLOCKING = True


def enqueue(client, session, is_fixed):
    while True:
        key = f"lock/{uuid.uuid4()}".encode()
        try:
            client.put(key, "", lease=session)
        except OutcomeUnknown:
            if is_fixed:
                raise
        else:
            return key


def work(endpoints, is_fixed):
    with Client(endpoints) as client:
        while True:
            with contextlib.suppress(RpcError), client.lease(30) as session:
                key = enqueue(client, session, is_fixed)
                while key in (queue := keys_in_order(client)):
                    if queue[0] == key:
                        time.sleep(2)
                        return
                    time.sleep(3)
            time.sleep(1)


def keys_in_order(client):
    return [kv.key for kv in client.range(prefix("lock/"), sort_by="create")]


async def scenario(world, is_fixed):
    workers = [world.start(partial(work, world.endpoints, is_fixed)) for _ in range(2)]
    await asyncio.sleep(20)
    await world.heal()
    assert await eventually(lambda: all(worker.is_done for worker in workers), 120), SYMPTOM
