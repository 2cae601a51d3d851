"""An asyncio event loop on the virtual time of a `Simulator`, with connections in memory."""

import asyncio
from collections.abc import Callable, Coroutine, Generator
from typing import Any

from kvstore.simulation.fakes.simulator import START, Simulator

_TIME_MAX_S = 3600.0


class VirtualLoop(asyncio.BaseEventLoop):
    """Runs the simulator's events whenever no task can run, and never sleeps."""

    def __init__(self, sim: Simulator) -> None:
        super().__init__()
        self.hosts: dict[str, Callable[[], Link]] = {}
        """Accepts a connection to a host name, or raises OSError. No other host is reachable."""
        self._sim = sim
        self._selector = self

    def time(self) -> float:
        return self._sim.now

    def select(self, timeout_s: float | None) -> list[Any]:
        """Advance time to the simulator's next event, but by at most `timeout_s`."""
        sim = self._sim
        assert sim.now < START + _TIME_MAX_S, "the scenario does not end"
        until = sim.now + (_TIME_MAX_S if timeout_s is None else timeout_s)
        sim.run(min(until, sim._heap[0][0]) if sim._heap else until)
        return []

    def _process_events(self, events: list[Any]) -> None:
        pass

    def _write_to_self(self) -> None:
        pass

    async def create_connection(  # type: ignore[override]
        self, factory: Callable[[], asyncio.Protocol], host: str, port: int, **options: Any
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        link, protocol = self.hosts[host](), factory()
        link.client.attach(protocol)
        return link.client, protocol


class Link:
    """A connection that delivers bytes in order, each write after `delay_s()`."""

    def __init__(self, sim: Simulator, delay_s: Callable[[], float]) -> None:
        self.client = _End(self, sim, delay_s)
        self.server = _End(self, sim, delay_s)
        self.client.peer, self.server.peer = self.server, self.client
        self.is_silent = False
        """Whether everything sent from now on is dropped, including the end of the connection."""

    def reset(self) -> None:
        """End the connection on both sides, and lose the bytes in flight."""
        self.client.abort()
        self.server.abort()


class _End(asyncio.Transport):
    peer: "_End"

    def __init__(self, link: Link, sim: Simulator, delay_s: Callable[[], float]) -> None:
        super().__init__()
        self._link = link
        self._sim = sim
        self._delay_s = delay_s
        self._last_arrival = 0.0
        self._is_closed = False

    def attach(self, protocol: asyncio.Protocol) -> None:
        self._protocol = protocol
        protocol.connection_made(self)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._send(self.peer._receive, bytes(data))

    def is_closing(self) -> bool:
        return self._is_closed

    def abort(self) -> None:
        if not self._is_closed:
            self._send(self.peer.abort)
            self._is_closed = True
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)

    close = abort

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def pause_reading(self) -> None:
        pass

    def resume_reading(self) -> None:
        pass

    def _send(self, action: Callable[..., None], *arguments: object) -> None:
        if not (self._is_closed or self._link.is_silent):
            self._last_arrival = max(self._last_arrival, self._sim.now + self._delay_s())
            self._sim.at(self._last_arrival, action, *arguments)

    def _receive(self, data: bytes) -> None:
        if not self._is_closed:
            self._protocol.data_received(data)


async def cancel_at(point: int, coroutine: Coroutine[Any, Any, object]) -> bool:
    """Run `coroutine` in a task, and cancel it at one point. Return False if it ends earlier.

    Its n-th suspension has the points 2n, when it starts to wait, and 2n + 1, when the result has
    arrived but the task has not seen it. A cancellation must not be swallowed.
    """
    stepper = _Stepper(coroutine, point)

    async def run() -> None:
        await stepper

    task = asyncio.get_running_loop().create_task(run())
    await asyncio.wait([task])
    if not task.cancelled():
        task.result()
    assert task.cancelled() == stepper.has_canceled, f"cancellation at point {point} was swallowed"
    return stepper.has_canceled


class _Stepper:
    def __init__(self, coroutine: Coroutine[Any, Any, object], point: int) -> None:
        self.has_canceled = False
        self._coroutine = coroutine
        self._suspension, self._is_late = divmod(point, 2)

    def __await__(self) -> Generator[Any, None, None]:
        task = asyncio.current_task()
        assert task is not None

        def cancel(_: object = None) -> None:
            self.has_canceled = task.cancel()

        error: BaseException | None = None
        while True:
            try:
                awaited = self._coroutine.throw(error) if error else self._coroutine.send(None)
            except StopIteration:
                return
            if self._suspension == 0 and self._is_late and awaited is not None:
                awaited.add_done_callback(cancel)  # runs before the task's own callback
            elif self._suspension == 0:
                task.get_loop().call_soon(cancel)
            self._suspension -= 1
            try:
                error = yield awaited
            except BaseException as thrown:  # passed on to the coroutine
                error = thrown
