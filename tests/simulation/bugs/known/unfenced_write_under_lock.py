"""Two workers read, change and write a key under a lock.

One that stands still for longer than the TTL overwrites the other's change. The twin fences.
Report: https://github.com/etcd-io/etcd/issues/11457
"""

import time
from functools import partial

from kvstore.client import Client, LockLost, Put, RpcError
from tests.simulation.bugs.waiting import run_staggered

SYMPTOM = "an update was lost"
PLAN = "0 pause_worker@1.2+1/90"
IS_BLOCKING = True


def join(endpoints, name, is_fixed):
    with Client(endpoints) as client:
        while True:
            try:
                with client.lock("locks/team", ttl=60) as lock:
                    team = client.get("team")
                    time.sleep(2)
                    client.txn([lock.held] if is_fixed else [], [Put("team", team.value + name)])
            except (RpcError, LockLost):
                time.sleep(1)
            else:
                return


async def scenario(world, is_fixed):
    await world.client().put("team", "")
    jobs = (partial(join, world.endpoints, name, is_fixed) for name in (b"a", b"b"))
    await run_staggered(world, *jobs)
    _, *updates = world.history("team")
    assert all(each.kv.value[:-1] == each.previous.value for each in updates), SYMPTOM
