"""A restarted node finds its own address registered, and takes that for success.

The key is on its predecessor's lease, and soon expires. The twin waits until it can create the key.
Reports: https://github.com/hseeberger/constructr/issues/42 and
https://github.com/apache/dolphinscheduler/pull/18645
"""

import asyncio
import contextlib
import time
from functools import partial

from kvstore.client import Client, Put, RpcError, Version
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "a running node is not registered"
PLAN = "0 kill_worker@1.2+5/2"
IS_BLOCKING = True


def run_node(endpoints, is_fixed):
    with Client(endpoints) as client:
        while True:
            with contextlib.suppress(RpcError), client.lease(30) as lease:
                register = Put("nodes/10.0.0.1", "", lease=lease)
                is_new = client.txn([Version("nodes/10.0.0.1") == 0], [register])
                if is_new or not is_fixed:
                    lease.wait_lost()
            time.sleep(5)


async def scenario(world, is_fixed):
    world.start(partial(run_node, world.endpoints, is_fixed))
    await asyncio.sleep(30)
    await world.heal()
    await asyncio.sleep(40)
    assert await eventually(lambda: world.contents("nodes/")), SYMPTOM
