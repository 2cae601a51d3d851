"""A pool of threads counts requests with compare-and-swap, and starts over after a timeout.

The first attempt may have counted. The twin writes the request's ID in the same transaction.
Reports: https://github.com/spinframework/spin/issues/3563 and
https://github.com/instacount/appengine-counter/issues/15
"""

import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from kvstore.client import Client, ModRevision, Put, RpcError, Version

SYMPTOM = "more requests were counted than made"
PLAN = "0 lose_response@1.3 lose_response@1.4"
IS_BLOCKING = True


def count(client, is_fixed, request):
    marker = f"counted/{request}"
    while True:
        try:
            if is_fixed and client.get(marker):
                return
            total = client.get("total")
            conditions = [ModRevision("total") == total.mod_revision]
            writes = [Put("total", str(int(total.value) + 1))]
            if is_fixed:
                conditions.append(Version(marker) == 0)
                writes.append(Put(marker, ""))
            if client.txn(conditions, writes):
                return
        except RpcError:
            time.sleep(1)


def serve(endpoints, requests, is_fixed):
    batch = [uuid.uuid4() for _ in range(3)]
    requests.extend(batch)
    with Client(endpoints) as client, ThreadPoolExecutor(2) as pool:
        list(pool.map(partial(count, client, is_fixed), batch))


async def scenario(world, is_fixed):
    requests = []
    await world.client().put("total", "0")
    await world.run(partial(serve, world.endpoints, requests, is_fixed))
    assert int(world.contents()[b"total"]) <= len(requests), SYMPTOM
