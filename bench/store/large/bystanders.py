"""A reader and a writer that show what other clients notice of an operation.

They have a process of their own, so that they never wait for the benchmark's GIL.
"""

import asyncio
import multiprocessing
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from itertools import takewhile
from multiprocessing.connection import Connection as Pipe
from pathlib import Path

import uvloop

from bench.store.large.dataset import RANGE, Dataset
from kvstore.wire.pb import rpc_pb2
from kvstore_bench.drivers import Call, Conversation, Endpoint
from kvstore_bench.drivers.connection import connected
from kvstore_bench.drivers.frames import framed
from kvstore_bench.drivers.own_client import Arrivals
from kvstore_bench.usage import anonymous_mib

PUTS_PER_S = 1000
_READ = Call(RANGE, framed(rpc_pb2.RangeRequest(key=b"-", serializable=True)))
_PAUSE_S = 0.002
_POLL_S = 0.05


@dataclass(frozen=True, slots=True)
class Writer:
    """Puts of random keys: `PUTS_PER_S`, or with `in_flight` as many as the store takes."""

    dataset: Dataset
    in_flight: int = 0


@dataclass
class Noticed:
    """What the bystanders saw."""

    wait_s: float = 0.0
    """The longest latency of a read."""
    stall_s: float = 0.0
    """The most CPU time that the member's main thread used during one read."""
    anonymous_mib: float = 0.0
    puts_s: list[float] = field(default_factory=list)
    """The latency of each put."""
    failed_puts: int = 0
    """Includes those that were in flight beside a failed one."""


@contextmanager
def bystanders(endpoint: str, pid: int, writer: Writer | None) -> Iterator[Noticed]:
    """Read, and optionally write, during the block. The result is filled in when it ends."""
    context = multiprocessing.get_context("spawn")
    near, far = context.Pipe()
    process = context.Process(target=_main, args=(far, endpoint, pid, writer))
    with far:
        process.start()
    try:
        near.recv()
        noticed = Noticed()
        yield noticed
        near.send("stop")
        vars(noticed).update(vars(near.recv()))
    finally:
        near.close()
        process.kill()
        process.join()


class _Reads(Conversation):
    """Times one read at a time."""

    def __init__(self, pid: int, noticed: Noticed) -> None:
        self._statistics = Path(f"/proc/{pid}/task/{pid}/schedstat")
        self._noticed = noticed
        self._sent = self._cpu_s = 0.0

    def __next__(self) -> Call:
        self._cpu_s, self._sent = self._main_thread_cpu_s(), time.perf_counter()
        return _READ

    def handle_response(self, call: Call, response: bytes) -> None:
        noticed, wait_s = self._noticed, time.perf_counter() - self._sent
        noticed.wait_s = max(noticed.wait_s, wait_s)
        if wait_s > noticed.stall_s:
            stall_s = min(wait_s, self._main_thread_cpu_s() - self._cpu_s)
            noticed.stall_s = max(noticed.stall_s, stall_s)

    def _main_thread_cpu_s(self) -> float:
        return int(self._statistics.read_bytes().split()[0]) / 1e9


async def _read(endpoint: Endpoint, reads: _Reads, stop: asyncio.Event) -> None:
    connection, ended = await connected(endpoint, reads, 0)
    with closing(connection):
        while not ended.done() and (connection.in_flight or not stop.is_set()):
            if not connection.in_flight:
                connection.offer(time.perf_counter(), 1)
            await asyncio.sleep(_PAUSE_S)
    ended.result()


async def _write(endpoint: Endpoint, writer: Writer, noticed: Noticed, stop: asyncio.Event) -> None:
    while not stop.is_set():  # a failure ends the connection
        puts = takewhile(lambda _: not stop.is_set(), writer.dataset.puts())
        connection, ended = await connected(endpoint, puts, writer.in_flight)
        arrivals = None if writer.in_flight else Arrivals(PUTS_PER_S, [connection.offer])
        if arrivals:
            arrivals.start()
        await asyncio.wait([ended])
        if arrivals:
            arrivals.stop()
        connection.close()
        noticed.puts_s += connection.took_s
        if ended.exception():
            noticed.failed_puts += max(connection.in_flight, 1)


async def _observe(pipe: Pipe, endpoint: Endpoint, pid: int, writer: Writer | None) -> None:
    noticed, stop = Noticed(), asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        if writer is not None:
            next(writer.dataset.puts())  # the first one generates the data of all
            tasks.create_task(_write(endpoint, writer, noticed, stop))
        tasks.create_task(_read(endpoint, _Reads(pid, noticed), stop))
        await asyncio.sleep(_POLL_S)
        pipe.send("started")
        while not stop.is_set():
            await asyncio.sleep(_POLL_S)
            noticed.anonymous_mib = max(noticed.anonymous_mib, anonymous_mib(pid))
            if pipe.poll():
                stop.set()
    pipe.send(noticed)


def _main(pipe: Pipe, endpoint: str, pid: int, writer: Writer | None) -> None:
    uvloop.run(_observe(pipe, Endpoint(endpoint), pid, writer))
