"""python-etcd3 0.12.0: a lock's waiter misses a release before its watch (python-etcd3#1107)."""

import time

import etcd3


def test_a_waiter_gets_the_lock(world):
    def work():
        lock = etcd3.client(*world.endpoints[0].split(":")).lock("report")
        lock.acquire(timeout=None)
        time.sleep(1)
        lock.release()

    workers = [world.start(work), world.start(work)]
    time.sleep(10)
    world.heal()
    time.sleep(150)
    assert all(each.is_done for each in workers), "it waits for a free lock"
