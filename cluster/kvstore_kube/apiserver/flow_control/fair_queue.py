"""A concurrency limit with round-robin queuing across flows."""

import asyncio
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager


class Refused(Exception):
    """The request timed out waiting for a seat, or its flow's queue is full."""


class FairQueue:
    """Assigns seats to flows in round-robin order.

    A busy flow delays only itself: another flow's first request waits for at most one request of
    each waiting flow.
    """

    def __init__(self, places: int, *, waiting_max: int) -> None:
        """At most `waiting_max` requests of one flow may wait."""
        self.places = places
        self.waiting_max = waiting_max
        self._taken = 0
        self._flows: OrderedDict[Hashable, deque[asyncio.Future[None]]] = OrderedDict()
        """The queued requests of each flow, in the order in which the flows will be served."""

    @asynccontextmanager
    async def place(self, flow: Hashable, *, timeout_s: float) -> AsyncIterator[None]:
        """Hold a seat during the block.

        Raises:
            Rejected: no seat became free in time, or the flow's queue is full.
        """
        if self._taken < self.places and not self._flows:
            self._taken += 1
        else:
            await self._turn(flow, timeout_s)
        try:
            yield
        finally:
            self._taken -= 1
            self._go_on()

    async def _turn(self, flow: Hashable, timeout_s: float) -> None:
        waiting = self._flows.get(flow)
        if len(waiting or ()) >= self.waiting_max:
            raise Refused
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._flows.setdefault(flow, deque()).append(turn)
        try:
            async with asyncio.timeout(timeout_s):
                await turn
        except BaseException as problem:
            if turn.done() and not turn.cancelled():  # it was granted a seat just as it timed out
                self._taken -= 1
                self._go_on()
            else:
                self._forget(flow, turn)
            if isinstance(problem, TimeoutError):
                raise Refused from None
            raise

    def _go_on(self) -> None:
        """Grant free seats to queued requests, in round-robin order."""
        while self._flows and self._taken < self.places:
            flow, waiting = self._flows.popitem(last=False)
            turn = waiting.popleft()
            if waiting:
                self._flows[flow] = waiting  # the flow moves to the back
            if not turn.cancelled():  # its task may not have run since it was cancelled
                self._taken += 1
                turn.set_result(None)

    def _forget(self, flow: Hashable, turn: "asyncio.Future[None]") -> None:
        waiting = self._flows.get(flow)
        if waiting is not None and turn in waiting:
            waiting.remove(turn)
            if not waiting:
                del self._flows[flow]
