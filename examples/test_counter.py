"""A property-based consistency test. It fails, because `increment` has a bug."""

from contextlib import suppress

from kvstore.client import AsyncClient, OutcomeUnknown, Put, Unavailable, Value
from kvstore.simulation import Fault, World, simulated


async def increment(client: AsyncClient) -> None:
    while True:
        with suppress(OutcomeUnknown, Unavailable):  # retry after a timeout
            old = (await client.range("n"))[0].value
            if await client.txn([Value("n") == old], [Put("n", str(int(old) + 1))]):
                return


@simulated(faults=Fault.REQUESTS, max_faults=1)
async def test_an_increment_adds_one(world: World) -> None:
    await world.client().put("n", "0")
    await world.run(increment(world.client()))
    assert int(world.contents()[b"n"]) == 1
