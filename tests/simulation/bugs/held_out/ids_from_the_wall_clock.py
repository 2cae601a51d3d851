"""A writer names the entries of a log by the time, and readers rely on their order.

It guards against a clock that goes back, but only in memory, so not across a restart. The twin
keeps the last ID in the store.
Report: https://github.com/hazelcast/hazelcast/issues/17975
"""

import contextlib
import time
from functools import partial

from kvstore.client import Client, ModRevision, Put, RpcError

SYMPTOM = "a later entry has a lower ID"
PLAN = "0 clock_behind@1.2+1/60 kill_worker@1.2+2/1"
IS_BLOCKING = True


def append_entries(endpoints, is_fixed):
    with Client(endpoints) as client:
        last_id = 0
        for _ in range(3):
            with contextlib.suppress(RpcError):
                head = client.get("head")
                if is_fixed:
                    last_id = int(head.value)
                last_id = max(time.time_ns() // 1_000_000, last_id + 1)
                writes = [Put(f"log/{last_id:015}", ""), Put("head", str(last_id))]
                client.txn([ModRevision("head") == head.mod_revision], writes)
            time.sleep(5)


async def scenario(world, is_fixed):
    await world.client().put("head", "0")
    await world.run(partial(append_entries, world.endpoints, is_fixed))
    keys = [event.kv.key for event in world.history("log/")]
    assert keys == sorted(set(keys)), SYMPTOM
