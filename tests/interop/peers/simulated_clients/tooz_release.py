"""tooz 9.2.0: if `release()` fails, the heartbeat renews the lock for good."""

import contextlib
import time

import tooz.drivers.etcd3gw
from etcd3gw.exceptions import Etcd3Exception
from tooz import coordination


def test_a_lock_ends_after_its_block(world):
    def service():
        url = f"etcd3+http://{world.endpoints[0]}?api_version=v3"
        coordinator = coordination.get_coordinator(url, b"service")
        with contextlib.suppress(tooz.ToozError, Etcd3Exception):
            coordinator.start(start_heart=True)
            with coordinator.get_lock(b"report"):
                time.sleep(1)
        time.sleep(600)  # the service goes on with other work

    world.start(service)
    time.sleep(5)
    world.heal()
    time.sleep(120)  # four times the lock's TTL
    assert not world.contents("/tooz/locks"), "the lock is still held"
