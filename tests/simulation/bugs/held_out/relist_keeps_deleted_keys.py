"""A cache whose watch has failed lists the keys again, and adds them to what it has.

Keys that were deleted in the meantime stay. The twin empties the cache first.
Report: https://github.com/eBay/go-ovn/issues/147
"""

import contextlib
import time
from functools import partial

from kvstore.client import Client, Delete, Put, RpcError, prefix
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "the cache has a port that was deleted"
PLAN = "0 disconnect_worker@1.2+1/40 compact@1.2+1/40"
IS_BLOCKING = True


def mirror(endpoints, cache, is_fixed):
    with Client(endpoints) as client:
        while True:
            with contextlib.suppress(RpcError):
                listed = client.range(prefix("ports/"))
                if is_fixed:
                    cache.clear()
                cache.update(kv.key for kv in listed)
                start = listed.header.revision + 1
                with client.watch(prefix("ports/"), start_revision=start) as watch:
                    for event in watch:
                        (cache.discard if event.is_delete else cache.add)(event.kv.key)
            time.sleep(1)


def replace_ports(endpoints):
    with Client(endpoints) as client:
        for port in range(2):
            time.sleep(5)
            with contextlib.suppress(RpcError):
                client.txn(success=[Delete(f"ports/{port}"), Put(f"ports/{port + 1}", "")])
            time.sleep(5)


async def scenario(world, is_fixed):
    caches = []

    def run_mirror():
        caches.append(set())  # a restarted process has lost its memory
        mirror(world.endpoints, caches[-1], is_fixed)

    await world.client().put("ports/0", "")
    world.start(run_mirror)
    await world.run(partial(replace_ports, world.endpoints))
    assert await eventually(lambda: caches[-1] == world.contents("ports/").keys()), SYMPTOM
