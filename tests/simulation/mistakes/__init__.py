"""Typical mistakes of an etcd client's users, which `@simulated` must find with its default faults.

Each has the mistaken code, the corrected code, and one test that is given either of them.
`make sim-mistakes` searches for each from scratch, and runs the corrected code for many seeds.
"""

from kvstore.simulation import World
from tests.simulation.mistakes import leases, reads, writes
from tests.simulation.mistakes.catalog import MISTAKES, Mistake

__all__ = ["MISTAKES", "Mistake", "any_of_them", "leases", "reads", "writes"]


async def any_of_them(world: World) -> None:
    """Run one of the corrected programs, chosen by the seed: a scenario for `make sim-replay`."""
    mistake = world.random.choice(list(MISTAKES.values()))
    await mistake.test(world, mistake.right)
