"""An agent polls its desired state with serializable reads, which any member answers by itself.

After a failover to a member that is cut off, it goes back to a state that was replaced long ago.
The twin reads linearizably.
Reports: https://github.com/kubernetes/kubernetes/pull/60478 and
https://github.com/patroni/patroni/pull/3318
"""

import asyncio
import contextlib
from functools import partial

from kvstore.client import Put, RpcError, Value
from tests.simulation.bugs.waiting import retried

SYMPTOM = "the agent went back to an older release"
PLAN = "0 partition@2.1+1/60 kill_member@1.7+1/10"
IS_BLOCKING = False


async def follow(client, installed, is_fixed):
    for _ in range(9):
        with contextlib.suppress(RpcError):
            release = await client.get("release", serializable=not is_fixed)
            installed.append(int(release.value))
        await asyncio.sleep(5)


async def roll_out(client):
    for release in (1, 2, 3):
        is_next = Value("release") == str(release - 1)
        await retried(client.txn, [is_next], [Put("release", str(release))])
        await asyncio.sleep(10)


async def scenario(world, is_fixed):
    installed, client = [], world.client()
    await client.put("release", "0")
    await asyncio.sleep(1)
    await world.run(partial(follow, client, installed, is_fixed), partial(roll_out, world.client()))
    assert installed == sorted(installed), SYMPTOM
