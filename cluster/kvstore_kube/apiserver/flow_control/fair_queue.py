"""A concurrency limit with round-robin queuing across flows."""

import asyncio
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Hashable
from contextlib import asynccontextmanager


class Rejected(Exception):
    """The request timed out waiting for a seat, or its flow's queue is full."""


class FairQueue:
    """Assigns seats to flows in round-robin order.

    A busy flow delays only itself: another flow's first request waits for at most one request of
    each waiting flow.
    """

    def __init__(
        self, seats: int, *, waiting_max: int, may_borrow: Callable[[], bool] = lambda: False
    ) -> None:
        """At most `waiting_max` requests of one flow may wait.

        `may_borrow` says whether one more seat can be had once all of `seats` are taken.
        """
        self._may_borrow = may_borrow
        self.seats = seats
        self.waiting_max = waiting_max
        self.taken = 0
        self._flows: OrderedDict[Hashable, deque[asyncio.Future[None]]] = OrderedDict()
        """The queued requests of each flow, in the order in which the flows will be served."""

    @asynccontextmanager
    async def seat(self, flow: Hashable, *, timeout_s: float) -> AsyncIterator[None]:
        """Hold a seat during the block.

        Raises:
            Rejected: no seat became free in time, or the flow's queue is full.
        """
        if not self._flows and self._has_seat():
            self.taken += 1
        else:
            await self._wait_for_seat(flow, timeout_s)
        try:
            yield
        finally:
            self.taken -= 1
            self.dispatch()

    async def _wait_for_seat(self, flow: Hashable, timeout_s: float) -> None:
        waiting = self._flows.get(flow)
        if len(waiting or ()) >= self.waiting_max:
            raise Rejected
        granted: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._flows.setdefault(flow, deque()).append(granted)
        try:
            async with asyncio.timeout(timeout_s):
                await granted
        except BaseException as problem:
            if (
                granted.done() and not granted.cancelled()
            ):  # it was granted a seat just as it timed out
                self.taken -= 1
                self.dispatch()
            else:
                self._forget(flow, granted)
            if isinstance(problem, TimeoutError):
                raise Rejected from None
            raise

    def _has_seat(self) -> bool:
        return self.taken < self.seats or self._may_borrow()

    def dispatch(self) -> None:
        """Grant free seats to queued requests, in round-robin order."""
        while self._flows and self._has_seat():
            flow, waiting = self._flows.popitem(last=False)
            granted = waiting.popleft()
            if waiting:
                self._flows[flow] = waiting  # the flow moves to the back
            if not granted.cancelled():  # its task may not have run since it was cancelled
                self.taken += 1
                granted.set_result(None)

    def _forget(self, flow: Hashable, granted: "asyncio.Future[None]") -> None:
        waiting = self._flows.get(flow)
        if waiting is not None and granted in waiting:
            waiting.remove(granted)
            if not waiting:
                del self._flows[flow]
