"""What the programs share: retries, waiting for a condition, and starting workers."""

import asyncio

from kvstore.client import OutcomeUnknown, Unavailable


async def retried(call, *args, **options):
    """Repeat a call until the store responds."""
    while True:
        try:
            return await call(*args, **options)
        except (Unavailable, OutcomeUnknown):
            await asyncio.sleep(1)


async def eventually(condition, within_s=90):
    """Return whether `condition()` becomes true in time."""
    for _ in range(within_s):
        if condition():
            return True
        await asyncio.sleep(1)
    return False


async def run_staggered(world, *jobs):
    """As `world.run`, but start the jobs a second apart, so that the first one gets ahead."""
    workers = []
    for job in jobs:
        workers.append(world.start(job))
        await asyncio.sleep(1)
    for worker in workers:
        await worker
    await world.heal()
