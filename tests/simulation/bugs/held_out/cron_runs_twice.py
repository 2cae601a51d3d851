"""Each node starts a job at the full minute, unless another one holds the job's lock.

A node that is late finds the lock released. The twin also records which minute has been taken.
Reports: https://github.com/go-co-op/gocron/issues/841 and
https://github.com/lukas-krecan/ShedLock/issues/6
"""

import contextlib
import time
from datetime import UTC, datetime, timedelta
from functools import partial

from kvstore.client import Client, Put, RpcError, Version

SYMPTOM = "the job ran twice for one minute"
PLAN = "0 pause_worker@1.1/8"
IS_BLOCKING = True


def schedule(endpoints, runs, is_fixed):
    with Client(endpoints) as client:
        now = datetime.now(UTC)
        due = now.replace(second=0, microsecond=0) + timedelta(minutes=1)
        time.sleep((due - now).total_seconds())
        with contextlib.suppress(RpcError), client.lease(60) as lease:
            conditions, writes = [Version("lock") == 0], [Put("lock", "", lease=lease)]
            if is_fixed:
                conditions.append(Version(f"runs/{due:%H:%M}") == 0)
                writes.append(Put(f"runs/{due:%H:%M}", ""))
            if client.txn(conditions, writes):
                runs.append(due)
                time.sleep(5)


async def scenario(world, is_fixed):
    runs = []
    node = partial(schedule, world.endpoints, runs, is_fixed)
    await world.run(node, node)
    assert len(runs) == len(set(runs)), SYMPTOM
