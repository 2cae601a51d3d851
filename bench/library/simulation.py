"""Seeds per CPU-second of a small `@simulated` test: `python -m bench simulation`.

Two workers increment a counter twice each under a lock, on three members with the default faults.
"""

import argparse
import contextlib
import os
import time
from collections.abc import Sequence
from functools import partial

from kvstore.client import AsyncClient, LockLost, OutcomeUnknown, Put, Unavailable
from kvstore.simulation import World, simulated

SEEDS = 100
GOAL = 3.0


async def increment_twice(client: AsyncClient) -> None:
    for _ in range(2):
        with contextlib.suppress(LockLost, OutcomeUnknown, Unavailable):
            async with client.lock("lock", ttl=5) as lock:
                counter = await client.get("n")
                value = int(counter.value) if counter else 0
                await client.txn([lock.held], [Put("n", str(value + 1))])


@simulated(seeds=SEEDS)
async def no_increment_is_lost(world: World) -> None:
    await world.run(*(partial(increment_twice, world.client()) for _ in range(2)))
    assert all(int(event.kv.value) == event.kv.version for event in world.history("n"))


def main(arguments: Sequence[str] | None = None) -> int:
    """Time the whole test, including its two runs without faults and Hypothesis' own work."""
    parser = argparse.ArgumentParser(prog="python -m bench simulation", description=__doc__)
    parser.parse_args(arguments)
    os.environ["KVSTORE_SEEDS"] = str(SEEDS)
    began = time.process_time()
    no_increment_is_lost()
    rate = SEEDS / (time.process_time() - began)
    print(f"{rate:.1f} seeds per CPU-second; the goal is {GOAL:g}")
    return int(rate < GOAL)


if __name__ == "__main__":
    raise SystemExit(main())
