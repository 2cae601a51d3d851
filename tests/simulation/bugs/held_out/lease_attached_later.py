"""A lock's key is written again once it is acquired, and that write leaves out the lease.

If its holder dies before the next refresh, the lock stays. The twin always passes the lease.
Report: https://github.com/hashicorp/vault/pull/2526
"""

import contextlib
import time
from functools import partial

from kvstore.client import Client, CreateRevision, Delete, Put, RpcError, Version
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "the lock outlives its holder"
PLAN = "0 kill_worker@1.3+1/5"
IS_BLOCKING = True


def lead(endpoints, is_fixed):
    with Client(endpoints) as client:
        for _ in range(3):
            with contextlib.suppress(RpcError), client.lease(15) as lease:
                if taken := client.txn([Version("lock") == 0], [Put("lock", "", lease=lease)]):
                    is_mine = [CreateRevision("lock") == taken.header.revision]
                    client.txn(is_mine, [Put("lock", "10.0.0.1", lease=lease if is_fixed else 0)])
                    time.sleep(5)
                    client.txn(is_mine, [Put("lock", "10.0.0.1", lease=lease)])
                    time.sleep(5)
                    client.txn(is_mine, [Delete("lock")])
                    return
            time.sleep(10)


async def scenario(world, is_fixed):
    await world.run(partial(lead, world.endpoints, is_fixed))
    assert await eventually(lambda: not world.contents("lock")), SYMPTOM
