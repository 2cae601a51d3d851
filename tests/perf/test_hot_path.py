"""Bounds the cost of an operation, mostly in a batch of 64, by counting instead of timing.

System calls, tasks, futures and socket writes have exact limits. Function calls and allocated
memory have some slack above the recorded value, so that a refactoring does not fail here. Lower a
value when a change reduces it.
"""

import asyncio
import gc
import os
import sys
import tempfile
import tracemalloc
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from types import FrameType

import pytest

from kvstore.wire.http2 import connection, fast
from kvstore.wire.http2.stream import Stream
from kvstore.wire.pb import rpc_pb2
from tests.support.features import needs_fallocate
from tests.support.rpc.hot_path import HotPath

BATCH = 64
ROUNDS = 6
CALLS_SLACK = 1.15
MEMORY_SLACK = 1.3
"""Larger, because the sizes of objects differ between versions of Python."""
DURABLE_WRITE = 1 if hasattr(os, "RWF_DSYNC") else 2
"""The system calls that write and sync a batch. conda-forge's Pythons lack the flag."""
SYSTEM_MODULES = ("posix", "_socket", "select", "time", "fcntl")
NO_SYSTEM_CALLS = ("monotonic", "fspath")
"""These functions do not enter the kernel."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """The cost of one operation: the cheapest of several rounds, divided by the batch size."""

    calls: float
    """Python functions entered and C functions called."""
    allocated_bytes: float
    """The peak memory that Python allocates during a round."""
    system_calls: float
    tasks: float
    futures: float
    writes: float
    """Writes to the client's socket."""


@dataclass(frozen=True, slots=True)
class Shape:
    """A hot-path request, and its cost limits per operation."""

    path: str
    message: bytes
    calls: float
    allocated_bytes: float
    system_calls_max: float
    batch: int = BATCH
    """The number of requests that arrive together."""


PUT = Shape(
    "/etcdserverpb.KV/Put",
    rpc_pb2.PutRequest(key=b"guard/key", value=b"x" * 128).SerializeToString(),
    calls=44.7,
    allocated_bytes=1380,
    system_calls_max=DURABLE_WRITE / BATCH,  # one fsync for the whole batch
)
ALONE = Shape(
    PUT.path,
    PUT.message,
    calls=885,
    allocated_bytes=9350,
    system_calls_max=DURABLE_WRITE,
    batch=1,
)
"""A put with a log entry of its own."""
RANGE = Shape(
    "/etcdserverpb.KV/Range",
    rpc_pb2.RangeRequest(key=b"guard/key").SerializeToString(),
    calls=13.6,
    allocated_bytes=710,
    system_calls_max=0.0,
)
RANGE_ALONE = Shape(
    RANGE.path,
    RANGE.message,
    calls=286,
    allocated_bytes=3500,
    system_calls_max=0.0,
    batch=1,
)
"""A linearizable read with a ReadIndex round of its own."""


def txn(keys: int, *, or_else_puts: bool) -> bytes:
    """Return a transaction that puts the keys if they exist, and otherwise puts or reads them."""
    request = rpc_pb2.TxnRequest()
    for number in range(keys):
        put = rpc_pb2.PutRequest(key=b"guard/key%d" % number, value=b"x" * 128)
        request.compare.add(
            key=put.key, target=rpc_pb2.Compare.VERSION, result=rpc_pb2.Compare.GREATER, version=0
        )
        request.success.add().request_put.CopyFrom(put)
        if or_else_puts:
            request.failure.add().request_put.CopyFrom(put)
        else:
            request.failure.add().request_range.key = put.key
    return request.SerializeToString()


TXN = Shape(
    "/etcdserverpb.KV/Txn",
    txn(1, or_else_puts=False),
    calls=137.1,
    allocated_bytes=2350,
    system_calls_max=DURABLE_WRITE / BATCH,
)
TXN_PUTS = Shape(
    TXN.path,
    txn(1, or_else_puts=True),
    calls=166.8,
    allocated_bytes=3200,
    system_calls_max=DURABLE_WRITE / BATCH,
)
TXN_THREE = Shape(
    TXN.path,
    txn(3, or_else_puts=False),
    calls=269.2,
    allocated_bytes=4460,
    system_calls_max=DURABLE_WRITE / BATCH,
)


class Counter:
    """Counts the work of one round, using the profiling hook and the event loop's factories."""

    def __init__(self, loop: asyncio.AbstractEventLoop, monkeypatch: pytest.MonkeyPatch) -> None:
        self.calls = self.system_calls = self.tasks = self.futures = 0
        create_future, create_task = loop.create_future, loop.create_task

        def counted_future() -> "asyncio.Future[object]":
            self.futures += 1
            return create_future()

        def counted_task(*arguments: object, **named: object) -> object:
            self.tasks += 1
            return create_task(*arguments, **named)  # type: ignore[arg-type]

        monkeypatch.setattr(loop, "create_future", counted_future)
        monkeypatch.setattr(loop, "create_task", counted_task)

    async def of(self, round_: Awaitable[object]) -> "tuple[int, int, int, int]":
        """Return (calls, system calls, tasks, futures) of one round."""
        self.calls = self.system_calls = self.tasks = self.futures = 0
        gc.disable()  # once imported, Hypothesis reads the clock at every collection
        sys.setprofile(self._count)
        try:
            await round_
        finally:
            sys.setprofile(None)
            gc.enable()
        return self.calls, self.system_calls, self.tasks, self.futures

    def _count(self, _frame: FrameType, event: str, what: object) -> None:
        if event == "call":
            self.calls += 1
        elif event == "c_call":
            self.calls += 1
            if (
                getattr(what, "__module__", None) in SYSTEM_MODULES
                and getattr(what, "__name__", "") not in NO_SYSTEM_CALLS
            ):
                self.system_calls += 1


async def allocated_bytes_of(round_: Awaitable[object]) -> int:
    """Return the peak of the memory that one round allocates."""
    gc.disable()  # a collection would lower the peak by chance
    tracemalloc.start()
    try:
        await round_
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
        gc.enable()


async def applied_round(member: HotPath, requests: bytes) -> None:
    """Run a round, including the apply of any deferred entries."""
    await member.round(requests)
    assert member.member.keyspace.applied_index


Measure = Callable[[Shape], Cost]


@pytest.fixture
def measure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Measure:
    async def cost(shape: Shape) -> Cost:
        member = HotPath(Path(tempfile.mkdtemp(dir=tmp_path)))
        await member.start()
        counter = Counter(asyncio.get_running_loop(), monkeypatch)
        # After two back-to-back puts, each append carries the previous commit index, so no round
        # needs a timer to announce it.
        puts = [member.requests(PUT.path, [PUT.message]) for _ in range(2)]
        for put in puts:
            await member.round(put)
        member.services.readiness.tick()  # a slow start leaves it in doubt about its followers
        rounds, writes = [], member.socket.writes
        for _ in range(ROUNDS):
            requests = member.requests(shape.path, [shape.message] * shape.batch)
            rounds.append(await counter.of(applied_round(member, requests)))
        writes = member.socket.writes - writes
        peaks = []
        for _ in range(ROUNDS):
            requests = member.requests(shape.path, [shape.message] * shape.batch)
            peaks.append(await allocated_bytes_of(applied_round(member, requests)))
        await member.close()
        # The cheapest round has no listener timer and no new WAL segment.
        calls, system_calls, tasks, futures = (
            min(column) / shape.batch for column in zip(*rounds, strict=True)
        )
        return Cost(
            calls=calls,
            allocated_bytes=min(peaks) / shape.batch,
            system_calls=system_calls,
            tasks=tasks,
            futures=futures,
            writes=writes / ROUNDS / shape.batch,
        )

    def measure(shape: Shape) -> Cost:
        return asyncio.run(cost(shape))

    return measure


@pytest.mark.parametrize(
    "shape",
    [PUT, ALONE, RANGE, RANGE_ALONE, TXN, TXN_PUTS, TXN_THREE],
    ids=["put", "put-alone", "range", "range-alone", "txn", "txn-puts", "txn-three"],
)
@needs_fallocate  # without it, each batch asks twice for the free space
def test_an_operation_stays_within_its_cost_limits(shape: Shape, measure: Measure) -> None:
    check(measure(shape), shape)


def check(cost: Cost, shape: Shape) -> None:
    assert cost.system_calls <= shape.system_calls_max, f"system calls: {cost}"
    assert cost.tasks == 0, f"tasks: {cost}"
    assert cost.futures == 0, f"futures: {cost}"
    assert cost.writes == 1 / shape.batch, f"writes: {cost}"
    assert cost.allocated_bytes <= shape.allocated_bytes * MEMORY_SLACK, f"allocations: {cost}"
    assert cost.calls <= shape.calls * CALLS_SLACK, f"calls: {cost}"


def one_more_call() -> None:
    """An empty function, to add one call."""


def many_more_calls() -> None:
    for _ in range(round(PUT.calls / 4)):
        one_more_call()


def one_more_system_call() -> None:
    os.getppid()


def one_more_future() -> None:
    _ = asyncio.get_running_loop().create_future()


def inject(work: Callable[[], object], monkeypatch: pytest.MonkeyPatch) -> None:
    """Add `work` to every request."""

    def slower_stream(stream_id: int, window: int, *, is_remote_closed: bool = False) -> Stream:
        work()
        return Stream(stream_id, window, is_remote_closed=is_remote_closed)

    for module in (connection, fast):
        monkeypatch.setattr(module, "Stream", slower_stream)


@pytest.mark.parametrize(
    ("work", "limit"),
    [
        (many_more_calls, "^calls"),
        (one_more_system_call, "^system calls"),
        (one_more_future, "^futures"),
    ],
)
@needs_fallocate
def test_extra_work_per_put_is_detected(
    work: Callable[[], None], limit: str, measure: Measure, monkeypatch: pytest.MonkeyPatch
) -> None:
    inject(work, monkeypatch)

    with pytest.raises(AssertionError, match=limit):
        check(measure(PUT), PUT)


@needs_fallocate
def test_an_extra_kilobyte_per_put_is_detected(
    measure: Measure, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept: list[bytes] = []
    inject(lambda: kept.append(bytes(1024)), monkeypatch)

    with pytest.raises(AssertionError, match=r"^allocations"):
        check(measure(PUT), PUT)
