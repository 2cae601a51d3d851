"""A thread announces its machine every 15 s, and ends at the first error. The process runs on.

The twin's thread tries again.
Reports: https://github.com/projectcalico/felix/issues/330 and
https://github.com/coreos/fleet/issues/116
"""

import asyncio
import threading
import time
from functools import partial

from kvstore.client import Client, RpcError
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "a running machine has no heartbeat"
PLAN = "0 disconnect_worker@1.2+1/30"
IS_BLOCKING = True


def beat(client, is_fixed):
    while True:
        try:
            client.put("machines/a", "up", ttl=30)
        except RpcError:
            if not is_fixed:
                return
        time.sleep(15)


def run_agent(endpoints, is_fixed):
    with Client(endpoints) as client:
        threading.Thread(target=beat, args=(client, is_fixed), daemon=True).start()
        while True:
            time.sleep(60)


async def scenario(world, is_fixed):
    world.start(partial(run_agent, world.endpoints, is_fixed))
    await asyncio.sleep(45)
    await world.heal()
    await asyncio.sleep(40)
    assert await eventually(lambda: world.contents("machines/")), SYMPTOM
