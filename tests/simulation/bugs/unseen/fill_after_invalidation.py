"""One thread fills a cache after a miss, while another evicts the keys that a watch reports.

An eviction between the read and the fill is lost. The twin leaves a placeholder before it reads,
and fills the cache only if that is still there.
Report: https://github.com/redis/lettuce/issues/3481
"""

import threading
import time
from functools import partial

from kvstore.client import Client, KvstoreError, Put, Value, prefix
from tests.simulation.bugs.unseen import retried_blocking
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "the cache serves an old price forever"
PLAN = "5 pause_worker@1.3/12"  # The seed decides which thread is first after the pause.
IS_BLOCKING = True
KEY = b"prices/tea"


class ReadThroughCache:
    def __init__(self, client, is_fixed):
        self.client = client
        self.is_fixed = is_fixed
        self.values = {}
        self.mutex = threading.Lock()

    def get(self, key):
        with self.mutex:
            if (value := self.values.get(key)) is not None:
                return value
            if self.is_fixed:
                self.values[key] = None
        value = retried_blocking(self.client.get, key).value
        with self.mutex:
            if key in self.values or not self.is_fixed:
                self.values[key] = value
        return value

    def evict_changes(self):
        while True:
            try:
                with self.client.watch(prefix("prices/")) as watch:
                    with self.mutex:
                        self.values.clear()
                    for event in watch:
                        with self.mutex:
                            self.values.pop(event.kv.key, None)
            except KvstoreError:
                time.sleep(1)


def serve(endpoints, served, is_fixed):
    with Client(endpoints) as client:
        cache = ReadThroughCache(client, is_fixed)
        threading.Thread(target=cache.evict_changes, daemon=True).start()
        while True:
            time.sleep(3)
            served.append(cache.get(KEY))


def raise_prices(endpoints):
    with Client(endpoints) as client:
        for old, new in (("1", "2"), ("2", "3")):
            time.sleep(10)
            retried_blocking(client.txn, [Value(KEY) == old], [Put(KEY, new)])


async def scenario(world, is_fixed):
    served = []
    await world.client().put(KEY, "1")
    world.start(partial(serve, world.endpoints, served, is_fixed))
    await world.run(partial(raise_prices, world.endpoints))
    assert await eventually(lambda: served[-1:] == [b"3"]), SYMPTOM
