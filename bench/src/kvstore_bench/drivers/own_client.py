"""The load generator of the workloads, for closed and open loops.

`connection` keeps calls in flight; this module starts, measures and stops the load. Requests are
encoded before measurement begins.
"""

import asyncio
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, count, islice
from threading import Event, Thread

import uvloop

from kvstore_bench.drivers import Call, Conversation, Endpoint, Load, LoadFailed, Loop
from kvstore_bench.drivers.connection import Connection, connected

STREAMS_PER_CONNECTION = 128
OPEN_LOOP_CONNECTIONS = 4
RESPONSE_TIMEOUT_S = 30.0
_DRAWN_PER_S = 150_000
_DRAWN_PER_S_AND_CALL = 6000
"""Requests to precompute per second and call in flight: a call takes at least 1/6 ms."""
_DRAWN_BYTES_MAX = 1 << 26

_STEP_S = 0.001
"""The resolution of the arrival clock; at higher rates several calls start together."""

Offer = Callable[[float, int], None]
"""Takes the time at which calls were due (`time.perf_counter`), and their number."""


class Arrivals(Thread):
    """The clock of an open loop: starts calls at a fixed rate, regardless of responses.

    Calls go to `offers` round-robin. This is a thread because sleep is accurate to 0.1 ms, but an
    event loop timer only to 1 ms. If the thread wakes late, latency still counts from when the
    calls were due.
    """

    def __init__(self, per_s: int, offers: Sequence[Offer]) -> None:
        super().__init__(daemon=True)
        self._together = max(1, round(per_s * _STEP_S))
        self._step_s = self._together / per_s
        self._offers = offers
        self._loop = asyncio.get_running_loop()
        self._is_over = Event()

    def run(self) -> None:
        """Offer calls on schedule until stopped."""
        first = time.perf_counter()
        for number in count():
            due = first + number * self._step_s
            time.sleep(max(0.0, due - time.perf_counter()))
            if self._is_over.is_set():
                return
            offer = self._offers[number % len(self._offers)]
            self._loop.call_soon_threadsafe(offer, due, self._together)

    def stop(self) -> None:
        """Stop the clock; no call is offered afterwards."""
        self._is_over.set()
        self.join()


async def _send_all(
    endpoint: Endpoint, calls: Iterator[Call], streams: int, timeout_s: float
) -> list[float]:
    connection, ended = await connected(endpoint, calls, streams)
    try:
        async with asyncio.timeout(timeout_s):
            await ended
    except TimeoutError as error:
        raise LoadFailed(f"{connection.in_flight} calls without a response") from error
    finally:
        connection.close()
    return connection.took_s


def send_all(
    endpoint: Endpoint,
    calls: Iterator[Call],
    streams: int,
    timeout_s: float = RESPONSE_TIMEOUT_S,
) -> list[float]:
    """Send all calls, at most `streams` concurrently; return their latencies in seconds.

    Raises:
        LoadFailed: a request failed, or not all completed within `timeout_s`.
    """
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(_send_all(endpoint, calls, streams, timeout_s))


class _Collector(Conversation):
    """Sends a fixed list of calls, and collects the responses."""

    def __init__(self, calls: Iterable[Call]) -> None:
        self.responses: list[bytes] = []
        self._calls = iter(calls)

    def __next__(self) -> Call:
        return next(self._calls)

    def handle_response(self, call: Call, response: bytes) -> None:
        self.responses.append(response)


def responses_to(endpoint: Endpoint, calls: Iterable[Call]) -> list[bytes]:
    """Send the calls sequentially, and return the response messages.

    Raises:
        LoadFailed: a request failed.
    """
    collector = _Collector(calls)
    send_all(endpoint, collector, 1)
    return collector.responses


def _precomputed(calls: Iterator[Call], loop: Loop) -> Iterator[Call]:
    """Precompute as many of the calls as the loop needs, within a memory limit."""
    if isinstance(calls, Conversation):
        return calls
    per_s = min(_DRAWN_PER_S, loop.arrivals_per_s or loop.in_flight * _DRAWN_PER_S_AND_CALL)
    drawn, size = [], 0
    for call in islice(calls, int(per_s * (loop.warm_up_s + loop.seconds))):
        drawn.append(call)
        size += len(call.body)
        if size > _DRAWN_BYTES_MAX:
            break
    return chain(drawn, calls)


async def _loop(endpoint: Endpoint, loop: Loop, calls: Iterator[Call]) -> Load:
    is_open = loop.arrivals_per_s > 0
    count = loop.connections or (
        OPEN_LOOP_CONNECTIONS if is_open else -(-loop.in_flight // STREAMS_PER_CONNECTION)
    )
    in_flight = 0 if is_open else loop.in_flight
    calls = _precomputed(calls, loop)
    opened = [
        await connected(endpoint, calls, len(range(start, in_flight, count)))
        for start in range(count)
    ]
    connections, endings = [client for client, _ in opened], [ended for _, ended in opened]
    try:
        await _pass(loop, connections, endings, loop.warm_up_s)
        for connection in connections:
            connection.took_s.clear()
        loop.on_start()
        started, cpu_started = time.perf_counter(), time.process_time()
        await _pass(loop, connections, endings, loop.seconds)
        took, cpu_took = time.perf_counter() - started, time.process_time() - cpu_started
        times_us = [int(1e6 * took_s) for client in connections for took_s in client.took_s]
    finally:
        for connection in connections:
            connection.close()
    return Load.of(
        times_us,
        seconds=took,
        driver="own",
        driver_cpu_s=cpu_took,
        status_check="every trailer read",
    )


async def _pass(
    loop: Loop, connections: list[Connection], endings: list["asyncio.Future[None]"], seconds: float
) -> None:
    """Run the loop for `seconds`; an open loop then waits for its pending calls."""
    if not loop.arrivals_per_s:
        await _none_ends_within(endings, seconds)
        return
    arrivals = Arrivals(loop.arrivals_per_s, [client.offer for client in connections])
    arrivals.start()
    try:
        await _none_ends_within(endings, seconds)
    finally:
        arrivals.stop()
    deadline = time.perf_counter() + RESPONSE_TIMEOUT_S
    while True:
        await _none_ends_within(endings, 0.001)  # lets the last offered calls start
        left = sum(client.in_flight for client in connections)
        if not left:
            return
        if time.perf_counter() > deadline:
            raise LoadFailed(f"{left} calls without a response after {RESPONSE_TIMEOUT_S} s")


async def _none_ends_within(endings: list["asyncio.Future[None]"], seconds: float) -> None:
    done, _ = await asyncio.wait(endings, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
    for ended in done:
        ended.result()
        raise LoadFailed("a connection closed early")


def run(endpoint: Endpoint, loop: Loop, calls: Iterator[Call]) -> Load:
    """Run a loop of the given calls.

    Raises:
        LoadFailed: a request failed, or a connection was lost.
    """
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(_loop(endpoint, loop, calls))
