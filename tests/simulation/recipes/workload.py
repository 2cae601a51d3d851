"""What the workloads of all recipes have in common, and how they run in a world."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from random import Random

from kvstore.client import AsyncClient, KeyValue
from kvstore.simulation import World

TTL = 3
Writes = dict[bytes, KeyValue | None]
"""What one revision wrote. None is a deletion."""


class Workload:
    """Uses one recipe in a namespace, and checks it. It outlives the workers that are killed."""

    name: str

    def __init__(self, world: World, turns: int) -> None:
        self.world = world
        self.rng = Random(world.random.getrandbits(64))
        self.prefix = f"{self.name}/".encode()
        self.turns = turns
        self.counts: Counter[str] = Counter()
        self.busy: list[tuple[str, float, float]] = []
        """For each turn, its worker, start and end."""
        self._begun: Counter[int] = Counter()
        self._history: dict[int, Writes] = {}
        self._read_up_to = 1

    async def prepare(self, client: AsyncClient) -> None:
        """Run before the workers."""

    async def turn(self, client: AsyncClient, worker: int) -> None:
        """Use the recipe once."""
        raise NotImplementedError

    async def finish(self, client: AsyncClient) -> None:
        """Check that the recipe still works, after the faults and the workers have ended."""
        raise NotImplementedError

    async def work(self, client: AsyncClient, worker: int) -> None:
        """Take the turns that this worker has left. One that was killed is not repeated."""
        while self._begun[worker] < self.turns:
            self._begun[worker] += 1
            began = self.world.now
            try:
                await self.turn(client, worker)
            finally:
                self.busy.append((self.world.loop.current_process.name, began, self.world.now))

    def history(self) -> dict[int, Writes]:
        """Return the revisions that wrote to the namespace, with keys as its clients see them."""
        if self._read_up_to < self.world.revision:
            for event in self.world.history(self.prefix):
                kv = event.kv
                if kv.mod_revision > self._read_up_to:
                    key = kv.key.removeprefix(self.prefix)
                    own = KeyValue(
                        key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease
                    )
                    writes = self._history.setdefault(kv.mod_revision, {})
                    writes[key] = None if event.is_delete else own
            self._read_up_to = self.world.revision
        return self._history

    def states(self, prefix: bytes) -> Iterator[tuple[int, dict[bytes, KeyValue]]]:
        """Yield the revisions of `history`, after an empty start, and the keys under `prefix`."""
        live: Writes = {}
        yield 0, {}
        for revision, writes in self.history().items():
            live |= writes
            yield revision, {key: kv for key, kv in live.items() if kv and key.startswith(prefix)}

    def contents(self, prefix: bytes, revision: int | None = None) -> dict[bytes, bytes]:
        """Return the keys under `prefix` with their values, now or at `revision`."""
        *_, state = (keys for at, keys in self.states(prefix) if revision is None or at <= revision)
        return {key: kv.value for key, kv in state.items()}


async def play(world: World, workloads: Sequence[Workload], workers: int) -> None:
    """Run the workloads together, let the leases of dead workers expire, and check the results."""
    own = world.client()

    async def work(number: int) -> None:
        async with world.client() as client, asyncio.TaskGroup() as group:
            for each in workloads:
                group.create_task(each.work(client.namespace(each.prefix), number))
        await asyncio.sleep(0.01)
        running = [task for task in world.loop.current_process.tasks if not task.done()]
        assert running == [asyncio.current_task()], "a task was left running"

    for each in workloads:
        await each.prepare(own.namespace(each.prefix))
    await world.run(*(partial(work, number + 1) for number in range(workers)))
    # An election extends all leases, and a delayed request may have granted one just now.
    async with asyncio.timeout(3 * TTL):
        while await _short_leases(own):  # noqa: ASYNC110
            await asyncio.sleep(TTL / 2)
    async with asyncio.timeout(60):
        await asyncio.gather(*(each.finish(own.namespace(each.prefix)) for each in workloads))


async def _short_leases(client: AsyncClient) -> bool:
    """Whether there is a lease other than those of the transactions' markers."""
    for lease in await client.leases():
        if (await client.time_to_live(lease)).granted_ttl_s <= TTL:
            return True
    return False
