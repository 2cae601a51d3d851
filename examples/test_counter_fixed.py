"""The correction of test_counter.py. It passes, with two workers and more kinds of faults."""

from contextlib import suppress

from kvstore.client import AsyncClient, Get, OutcomeUnknown, Put, Unavailable, Value, Version
from kvstore.simulation import Fault, World, simulated


async def increment(client: AsyncClient, receipt: str) -> None:
    """Write a receipt with the increment, so that a retry can tell whether it has been applied."""
    while True:
        with suppress(OutcomeUnknown, Unavailable):
            old = (await client.range("n"))[0].value
            result = await client.txn(
                compare=[Value("n") == old, Version(receipt) == 0],
                success=[Put("n", str(int(old) + 1)), Put(receipt, "")],
                failure=[Get(receipt)],
            )
            if result.succeeded or result[0]:
                return


@simulated(faults=Fault.ALL & ~Fault.KILL_WORKER)  # a killed worker may never increment
async def test_two_increments_add_two(world: World) -> None:
    await world.client().put("n", "0")
    await world.run(increment(world.client(), "ann"), increment(world.client(), "bob"))
    assert world.contents()[b"n"] == b"2"
