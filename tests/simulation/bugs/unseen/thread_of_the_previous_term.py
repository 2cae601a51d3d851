"""A deposed leader tells its generator thread to stop, and starts another when it leads again.

The old thread can still be in the middle of a block. The twin joins it before it campaigns.
Report: https://github.com/chain/Core/issues/519
"""

import asyncio
import threading
import time
from functools import partial

from kvstore.client import Client, KvstoreError
from tests.simulation.bugs.unseen import retried_blocking

SYMPTOM = "two threads generated the same block"
PLAN = "0 disconnect_worker@1.0+7/20"
IS_BLOCKING = True


def generate(client, blocks, deposed):
    while not deposed.is_set():
        height = len(blocks)
        retried_blocking(client.put, f"proposals/{height}", "")
        time.sleep(4)  # It collects signatures.
        assert len(blocks) == height, SYMPTOM
        blocks.append(height)
        deposed.wait(6)


def run_node(endpoints, is_fixed):
    blocks, generator = [], None
    with Client(endpoints) as client:
        while True:
            try:
                with client.lock("leader", ttl=10) as lock:
                    deposed = threading.Event()
                    generator = threading.Thread(
                        target=generate, args=(client, blocks, deposed), daemon=True
                    )
                    generator.start()
                    lock.wait_lost(None)
                    deposed.set()
            except KvstoreError:
                time.sleep(1)
            if is_fixed and generator:
                generator.join()


async def scenario(world, is_fixed):
    world.start(partial(run_node, world.endpoints, is_fixed))
    await asyncio.sleep(45)
    await world.heal()
    await asyncio.sleep(30)
