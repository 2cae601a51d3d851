"""A consumer handles messages in a pool of threads, and commits the highest offset that is done.

A restart skips the lower ones that were still running. The twin commits only up to the first gap.
Report: https://github.com/bsm/sarama-cluster/issues/148
"""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from kvstore.client import Client, prefix
from tests.simulation.bugs.unseen import retried_blocking

SYMPTOM = "a message was never handled"
PLAN = "0 kill_worker@1.0+4.5/2"
IS_BLOCKING = True
DURATIONS_S = (1, 2, 5, 2, 3, 2)


def consume(endpoints, is_fixed):
    with Client(endpoints) as client, ThreadPoolExecutor(2) as pool:
        first = int(retried_blocking(client.get, "offset").value)
        messages = retried_blocking(client.range, prefix("messages/"))
        offsets = range(first, len(messages))
        done, mutex = set(), threading.Lock()

        def handle(offset):
            time.sleep(int(messages[offset].value))
            retried_blocking(client.put, f"results/{offset}", "")
            with mutex:
                done.add(offset)
                first_gap = min(set(offsets) - done, default=len(messages))
                resume_at = first_gap if is_fixed else max(done) + 1
                retried_blocking(client.put, "offset", str(resume_at))

        list(pool.map(handle, offsets))


async def scenario(world, is_fixed):
    client = world.client()
    await client.put("offset", "0")
    for offset, duration_s in enumerate(DURATIONS_S):
        await client.put(f"messages/{offset}", str(duration_s))
    await world.run(partial(consume, world.endpoints, is_fixed))
    assert len(world.contents("results/")) == len(DURATIONS_S), SYMPTOM
