"""Programs on unmodified clients from PyPI. Each asserts what its library promises.

Without faults, those that are explored return whether they got their work done.
"""

import asyncio
import contextlib
import threading
import time
import uuid
from functools import partial

import aetcd
import etcd
import etcd3gw
import httpx
import tooz
import tooz.drivers.etcd3gw
from patroni.dcs.etcd3 import Etcd3
from patroni.exceptions import DCSError
from patroni.postgresql.mpp import get_mpp
from tooz import coordination

PATRONI = {"scope": "db", "ttl": 30, "loop_wait": 10, "retry_timeout": 10}
WATCHDOG_S = 25
"""Patroni's watchdog stops a primary 5 s before its TTL."""


def assert_none_lost(world, added):
    assert set(added) <= set(world.contents("set")[b"set"].split()), "a lost update"


def leads(store, name):
    try:
        state = store.get_cluster()
        if state.leader is None:
            if not store.attempt_to_acquire_leader():
                return False
            state = store.get_cluster()
        return state.leader and state.leader.name == name and store.update_leader(state, None)
    except DCSError:
        return False


def patroni(world):
    """Two nodes run Patroni's loop in outline. They are never both primaries."""
    promotions = []

    def node(name):
        try:
            store = Etcd3({**PATRONI, "name": name, "hosts": list(world.endpoints)}, get_mpp({}))
        except etcd.EtcdConnectionFailed:  # see `patroni_starts`
            return
        leads_until = 0

        def database():
            while True:
                assert time.monotonic() >= leads_until or promotions[-1] == name, "two primaries"
                time.sleep(1)

        threading.Thread(target=database, daemon=True).start()
        for _ in range(5):
            began = time.monotonic()
            leads_until = began + WATCHDOG_S if leads(store, name) else 0
            if leads_until > time.monotonic() and promotions[-1:] != [name]:
                promotions.append(name)
                world.log("is promoted")
            store.touch_member({"role": "primary" if leads_until else "replica"})
            time.sleep(PATRONI["loop_wait"])

    world.run(partial(node, "a"), partial(node, "b"))
    return bool(promotions)


def patroni_starts(world):
    """The constructor waits for an unreachable store, as it does for the member list."""
    world.run(lambda: Etcd3({**PATRONI, "name": "a", "hosts": list(world.endpoints)}, get_mpp({})))


@contextlib.contextmanager
def coordinator(endpoint):
    member = coordination.get_coordinator(
        f"etcd3+http://{endpoint}?api_version=v3", uuid.uuid4().hex[:6].encode()
    )
    member.start(start_heart=True)
    yield member
    member.stop()


def tooz_lock(world):
    """Two workers append to a key under tooz's lock. A pause can outlast it, so they compare."""
    added = []

    def append(endpoint):
        item = uuid.uuid4().hex[:6].encode()
        errors = (tooz.ToozError, etcd3gw.exceptions.Etcd3Exception)
        with (
            contextlib.suppress(*errors),
            coordinator(endpoint) as member,
            member.get_lock(b"lock"),
        ):
            old = member.client.get("set")[0]
            time.sleep(0.5)
            if member.client.replace("set", old, old + b" " + item):
                added.append(item)

    world.blocking_client().put("set", "-")
    world.run(*(partial(append, endpoint) for endpoint in world.endpoints[:2]))
    assert_none_lost(world, added)
    return len(added) == 2


def tooz_translates_errors(world):
    """A coordinator that cannot start raises a `ToozError`, whatever its driver."""

    def start():
        with contextlib.suppress(tooz.ToozError), coordinator(world.endpoints[0]):
            pass

    world.run(start)


def aetcd_client(endpoint):
    host, _, port = endpoint.partition(":")
    return aetcd.Client(host, int(port), timeout=10)


async def aetcd_lock(world):
    """The same with aetcd's lock, which waits with a watch."""
    added = []

    async def append(endpoint):
        item = uuid.uuid4().hex[:6].encode()
        with contextlib.suppress(aetcd.ClientError):
            async with aetcd_client(endpoint) as client:
                lock = client.lock(b"lock", ttl=30)
                if not await lock.acquire(timeout=60):
                    return
                old = (await client.get(b"set")).value
                await asyncio.sleep(0.5)
                await lock.refresh()
                if await client.replace(b"set", old, old + b" " + item):
                    added.append(item)
                await lock.release()

    await world.client().put("set", "-")
    await world.run(*(partial(append, endpoint) for endpoint in world.endpoints[:2]))
    assert_none_lost(world, added)
    return len(added) == 2


async def aetcd_excludes(world):
    """`async with client.lock(...)` enters its block only with the lock."""

    async def work(endpoint):
        with contextlib.suppress(aetcd.ClientError):
            async with aetcd_client(endpoint) as client, client.lock(b"lock", ttl=60) as lock:
                assert await lock.is_acquired(), "inside the block without the lock"

    await world.run(*(partial(work, endpoint) for endpoint in world.endpoints[:2]))


async def async_httpx(world):
    """Two workers write through the JSON gateway, with several requests at a time."""

    async def write(endpoint):
        async with httpx.AsyncClient(base_url=f"http://{endpoint}") as client:
            puts = (client.post("/v3/kv/put", json={"key": key}) for key in ("YQ==", "Yg=="))
            for response in await asyncio.gather(*puts):
                response.raise_for_status()

    jobs = (partial(write, endpoint) for endpoint in world.endpoints[:2])
    for worker in [world.start(job, restart=True) for job in jobs]:
        await worker
    assert list(world.contents()) == [b"a", b"b"]
    return True


PINNED_BUGS = [
    (aetcd_excludes, "498466 lose_request@1.4", "inside the block without the lock"),
    (tooz_translates_errors, "0 lose_request@1.1/45", "ConnectionTimeoutError"),
    (patroni_starts, "0 power_cut@1.2/12", "EtcdConnectionFailed"),
]
"""Programs that pass without faults, each with a plan that shows a bug in its library."""
