"""The order in which queued requests get a seat."""

import asyncio

import pytest

from kvstore_kube.apiserver.flow_control.fair_queue import FairQueue, Rejected


async def settled() -> None:
    for _ in range(5):
        await asyncio.sleep(0)


class Client:
    """Sends requests that each hold their seat until `finish`."""

    def __init__(self, queue: FairQueue) -> None:
        self.queue = queue
        self.served: list[str] = []
        self.refused: list[str] = []
        self._running: list[asyncio.Event] = []
        self.tasks: list[asyncio.Task[None]] = []

    async def send(self, flow: str, *, times: int = 1, timeout_s: float = 30) -> None:
        self.tasks += [asyncio.ensure_future(self._send(flow, timeout_s)) for _ in range(times)]
        await settled()

    async def _send(self, flow: str, timeout_s: float) -> None:
        done = asyncio.Event()
        try:
            async with self.queue.seat(flow, timeout_s=timeout_s):
                self.served.append(flow)
                self._running.append(done)
                await done.wait()
        except Rejected:
            self.refused.append(flow)

    async def finish(self) -> None:
        """Complete the oldest running request."""
        self._running.pop(0).set()
        await settled()

    async def end(self) -> None:
        while self._running:
            await self.finish()
        await asyncio.gather(*self.tasks)


async def test_a_light_flow_does_not_wait_behind_a_heavy_flow() -> None:
    client = Client(FairQueue(2, waiting_max=100))
    await client.send("noisy", times=50)
    await client.send("a")
    await client.send("b", times=2)
    assert client.served == ["noisy"] * 2
    for _ in range(6):
        await client.finish()
    assert client.served[2:8] == ["noisy", "a", "b", "noisy", "b", "noisy"]
    await client.end()
    assert len(client.served) == 53


async def test_only_the_flow_with_a_full_queue_is_rejected() -> None:
    client = Client(FairQueue(1, waiting_max=3))
    await client.send("noisy", times=6)
    await client.send("a")
    assert client.refused == ["noisy"] * 2
    await client.end()
    assert client.served.count("a") == 1


async def test_without_a_queue_excess_requests_are_rejected_immediately() -> None:
    client = Client(FairQueue(1, waiting_max=0))
    await client.send("a", times=2)
    assert client.refused == ["a"]
    await client.finish()
    await client.send("a")
    assert client.served == ["a", "a"]
    await client.end()


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_an_abandoned_request_leaves_its_seat_to_the_next(*, is_cancelled: bool) -> None:
    client = Client(FairQueue(1, waiting_max=9))
    await client.send("a")
    await client.send("impatient", timeout_s=30 if is_cancelled else 0.001)
    await client.send("b")
    if is_cancelled:
        client.tasks.pop(1).cancel()
        await client.finish()  # in the same loop iteration
    else:
        await client.tasks[1]
        assert client.refused == ["impatient"]
        await client.finish()
    assert client.served == ["a", "b"]
    await client.end()
    await client.send("c")
    assert client.served == ["a", "b", "c"]
    await client.end()
