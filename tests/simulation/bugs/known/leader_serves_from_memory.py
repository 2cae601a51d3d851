"""A leader hands out timestamps from memory for as long as a flag says that it leads.

A callback clears the flag, but after a pause a request can come first. The twin asks the lease.
Report: https://github.com/tikv/pd/pull/1676
"""

import asyncio
from functools import partial

from kvstore.client import LockLost, RpcError
from tests.simulation.bugs.waiting import run_staggered

SYMPTOM = "timestamps went backwards"
PLAN = "0 pause_worker@1.2+3/50"
IS_BLOCKING = False


async def serve(client, issued, is_fixed):
    while True:
        deposed = asyncio.Event()
        try:
            async with client.election("oracle", ttl=30, on_lost=deposed.set) as election:
                await election.campaign("me")
                for count in range(10):
                    timestamp = (election.token, count)
                    if not election.is_leader if is_fixed else deposed.is_set():
                        break
                    issued.append(timestamp)
                    await asyncio.sleep(1)
                else:
                    return
        except (RpcError, LockLost):
            await asyncio.sleep(1)


async def scenario(world, is_fixed):
    issued = []
    await run_staggered(
        world, *(partial(serve, world.client(), issued, is_fixed) for _ in range(2))
    )
    assert issued == sorted(issued), SYMPTOM
