"""Mistakes with leases and locks: they can end without their holder's knowledge."""

import asyncio
import contextlib
from functools import partial

from kvstore.client import Compacted, LeaseNotFound, LockLost, Put
from tests.simulation.mistakes.catalog import mistake, retried

# --- a lock does not stop its former holder


@retried
async def join(client, name):
    with contextlib.suppress(LockLost):
        async with client.lock("locks/team", ttl=5):
            team = await client.get("team")
            await client.put("team", team.value + name)


@retried
async def join_fenced(client, name):
    with contextlib.suppress(LockLost):
        async with client.lock("locks/team", ttl=5) as lock:
            team = await client.get("team")
            await client.txn([lock.held], [Put("team", team.value + name)])


@mistake(join, join_fenced, "an update was lost", "195617 pause_worker@2.3/9.5")
async def lock_without_fencing(world, join):
    await world.client().put("team", "")
    await world.run(join(world.client(), b"a"), join(world.client(), b"b"))
    _, *updates = world.history("team")
    assert all(each.kv.value[:-1] == each.previous.value for each in updates), "an update was lost"


# --- a lease that has expired stays expired


@retried
async def register(client, name):
    while True:
        with contextlib.suppress(LeaseNotFound):
            async with client.lease(5) as lease:
                await client.put(name, "up", lease=lease)
                await asyncio.Event().wait()


@retried
async def stay_registered(client, name):
    while True:
        with contextlib.suppress(LeaseNotFound, Compacted):
            async with client.lease(5) as lease:
                put = await client.put(name, "up", lease=lease)
                # Watching the lease is not enough: a late put of a killed predecessor moves the
                # key to that one's lease.
                after = put.header.revision + 1
                async with client.watch(name, start_revision=after, no_puts=True) as deletions:
                    await anext(deletions)


@mistake(register, stay_registered, "a running service is not registered", "0 pause_worker@1.2/9.5")
async def expired_lease_never_replaced(world, register):
    world.start(partial(register, world.client(), "services/web"))
    await asyncio.sleep(15)
    await world.heal()
    await asyncio.sleep(15)
    assert world.contents("services/"), "a running service is not registered"
