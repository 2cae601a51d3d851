"""A lock starts a thread to renew it unless it has one, and forgets that only at a clean unlock.

After one lost lock, no later one is renewed. The twin forgets the thread at any unlock.
Report: https://github.com/redisson/redisson/issues/3194
"""

import asyncio
import threading
import time
from functools import partial

from kvstore.client import Client, Put, RpcError, Version
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "a lock expired on a healthy cluster"
PLAN = "0 disconnect_worker@1.2+5/20"
IS_BLOCKING = True


class RenewedLock:
    def __init__(self, client, is_fixed):
        self.client = client
        self.is_fixed = is_fixed
        self.lease_id = 0
        self.stop_watchdog = None

    def try_acquire(self):
        try:
            self.lease_id = self.client.grant(30).lease_id
            if not self.client.txn([Version("lock") == 0], [Put("lock", "", lease=self.lease_id)]):
                return False
        except RpcError:
            return False
        if self.stop_watchdog is None:
            self.stop_watchdog = threading.Event()
            threading.Thread(target=self.renew, args=(self.stop_watchdog,), daemon=True).start()
        return True

    def renew(self, stop):
        while not stop.wait(10):
            try:
                if not self.client.keep_alive_once(self.lease_id):
                    return
            except RpcError:
                return

    def release(self):
        """Return whether the lock is known to have lasted until now."""
        try:
            self.client.revoke(self.lease_id)
            was_held = True
        except RpcError:
            was_held = False
        if was_held or self.is_fixed:
            self.stop_watchdog.set()
            self.stop_watchdog = None
        return was_held


def run_jobs(endpoints, outcomes, is_fixed):
    with Client(endpoints) as client:
        lock = RenewedLock(client, is_fixed)
        while True:
            if lock.try_acquire():
                time.sleep(45)
                outcomes.append(lock.release())
            time.sleep(3)


async def scenario(world, is_fixed):
    outcomes = []
    world.start(partial(run_jobs, world.endpoints, outcomes, is_fixed))
    await asyncio.sleep(60)
    await world.heal()
    outcomes.clear()
    # The first job may have begun during a fault.
    assert await eventually(lambda: len(outcomes) >= 2, within_s=240)
    assert outcomes[1], SYMPTOM
