"""Measures the shapes on one member of each server, for each dataset.

All members run at the same time, but only one has a request. The sides of a ratio are thus adjacent
in time, and the waits for checkpoints overlap.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path

import grpc

from kvstore.base.limits import Limits
from kvstore.testing.program import Program
from kvstore_bench import usage
from kvstore_bench.drivers import LoadFailed
from kvstore_bench.members import Members
from kvstore_bench.shapes.catalog import SHAPES, Kind, Shape
from kvstore_bench.shapes.dataset import Dataset
from kvstore_bench.shapes.meter import Memory, MemoryWatch, cpu_s_when_idle
from kvstore_bench.shapes.session import Session, digest

IDLE_S = 5.0
SETTLING_S = Limits().checkpoint_interval_s + 0.5
"""Within this time of a write, kvstore has begun the checkpoint that includes it."""
WRITES = 15
_QUOTA_BYTES = 2 * 1024**3
"""The default of both stores. Only datasets that would exceed it get a larger one."""
_STORED_PER_VALUE_BYTE = 12
"""Five versions of each key are written, and a page may be less than half full."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """What one shape cost one server."""

    shape: str
    dataset: Dataset
    server: str
    cpu_ms: float
    wall_ms: float
    """Until the client has the response, which includes the client's own work."""
    repetitions: int
    memory: Memory
    response: str
    """A hash of the responses to the first repetition."""


@dataclass(slots=True)
class _Server:
    name: str
    members: Members
    session: Session
    idle_cores: float = 0.0

    @property
    def pid(self) -> int:
        return self.members.pids[0]

    @contextmanager
    def blamed(self, what: str) -> Iterator[None]:
        """Report a failure with the server's name, and with its log if it has exited."""
        try:
            yield
        except (grpc.RpcError, HTTPException, OSError, LoadFailed) as error:
            exits = "".join(f"\nit exited:\n{log}" for log in self.members.exit_logs())
            place = f"{what} ({self.session.dataset.title})"
            raise LoadFailed(f"{self.name} failed in {place}: {error}{exits}") from error


def measure(
    names: Sequence[str],
    datasets: Sequence[Dataset],
    programs: Mapping[str, Program],
    *,
    directory: Path,
    seconds: float,
) -> Iterator[Cost]:
    """Yield the costs of the shapes, on fresh members. Each read is repeated for `seconds`.

    Raises:
        LoadFailed: a request failed, or two servers responded differently.
        MemberDidNotStart: a server exited at its start.
    """
    shapes = {name: shape for name, shape in SHAPES.items() if name in names}
    with ExitStack() as stack:
        servers = [
            stack.enter_context(_started(name, program, dataset, directory))
            for dataset in datasets
            for name, program in programs.items()
        ]
        waiting = stack.enter_context(ThreadPoolExecutor(len(servers)))
        for server in servers:
            with server.blamed("storing the keys"):
                server.session.fill({prefix for shape in shapes.values() for prefix in shape.needs})
        kinds = {shape.kind for shape in shapes.values()}
        time.sleep(SETTLING_S)
        idle = list(waiting.map(_idle, servers)) if kinds & {Kind.IDLE, Kind.BULK_WRITE} else []
        is_settled = True
        for name, shape in shapes.items():
            if shape.kind is Kind.IDLE:
                costs = idle
            elif shape.kind is Kind.BULK_WRITE:
                time.sleep(0 if is_settled else SETTLING_S)
                started = [_bulk_write(server, name, shape, waiting) for server in servers]
                costs = [cost.result() for cost in started]
            else:
                costs = [_repeated(server, name, shape, seconds) for server in servers]
            is_settled = shape.kind is not Kind.WRITE
            require_equal_responses(costs)
            yield from costs


def require_equal_responses(costs: Sequence[Cost]) -> None:
    """Check the costs of one shape.

    Raises:
        LoadFailed: two servers with the same dataset responded differently.
    """
    firsts: dict[Dataset, Cost] = {}
    for cost in costs:
        first = firsts.setdefault(cost.dataset, cost)
        if cost.response != first.response:
            raise LoadFailed(
                f"{first.server} and {cost.server} responded differently to {cost.shape} "
                f"({cost.dataset.title}, {cost.dataset.keys:,} keys)"
            )


@contextmanager
def _started(name: str, program: Program, dataset: Dataset, directory: Path) -> Iterator[_Server]:
    stored_bytes = _STORED_PER_VALUE_BYTE * dataset.keys * (dataset.value_bytes + 100)
    flags = [f"--quota-backend-bytes={stored_bytes}"] if stored_bytes > _QUOTA_BYTES else []
    with (
        Members(program, flags=flags, directory=directory) as members,
        closing(Session(members.endpoints[0], dataset)) as session,
    ):
        yield _Server(name, members, session)


def _idle(server: _Server) -> Cost:
    with server.blamed("idle"), MemoryWatch(server.pid) as watch:
        before = cpu_s_when_idle(server.pid)
        started = time.monotonic()
        time.sleep(IDLE_S)
        cpu_s = usage.exact_cpu_time_s(server.pid) - before
    server.idle_cores = cpu_s / (time.monotonic() - started)
    return _cost(server, "idle", _Sample(server.idle_cores * IDLE_S, IDLE_S, 1), watch.memory, "")


@dataclass(frozen=True, slots=True)
class _Sample:
    cpu_s: float
    wall_s: float
    repetitions: int


def _repeated(server: _Server, name: str, shape: Shape, seconds: float) -> Cost:
    """The first request is a warm-up: its page faults can cost ten times the rest."""
    with server.blamed(name), MemoryWatch(server.pid) as watch:
        started = time.monotonic()
        responses = shape.send(server.session)
        reads = max(1, round(seconds / (time.monotonic() - started)))
        sample = _sample(server, shape, WRITES if shape.kind is Kind.WRITE else reads)
    return _cost(server, name, sample, watch.memory, digest(responses))


def _sample(server: _Server, shape: Shape, repetitions: int) -> _Sample:
    before, started = cpu_s_when_idle(server.pid), time.monotonic()
    for _ in range(repetitions):
        shape.send(server.session)
    wall_s = time.monotonic() - started
    return _Sample(cpu_s_when_idle(server.pid) - before, wall_s, repetitions)


def _bulk_write(
    server: _Server, name: str, shape: Shape, waiting: ThreadPoolExecutor
) -> Future[Cost]:
    """Send the write; its cost is known after the checkpoint, and excludes that of waiting."""
    server.members.fetch_data()
    with server.blamed(name), MemoryWatch(server.pid) as watch:
        before, started = cpu_s_when_idle(server.pid), time.monotonic()
        responses = shape.send(server.session)
        wall_s = time.monotonic() - started
        at_once = cpu_s_when_idle(server.pid)
    idle_since = time.monotonic()

    def settled() -> Cost:
        with server.blamed(name):
            time.sleep(SETTLING_S)
            later_s = cpu_s_when_idle(server.pid) - at_once
        later_s -= server.idle_cores * (time.monotonic() - idle_since)
        sample = _Sample(at_once - before + max(later_s, 0.0), wall_s, 1)
        return _cost(server, name, sample, watch.memory, digest(responses))

    return waiting.submit(settled)


def _cost(server: _Server, name: str, sample: _Sample, memory: Memory, response: str) -> Cost:
    return Cost(
        shape=name,
        dataset=server.session.dataset,
        server=server.name,
        cpu_ms=1000 * sample.cpu_s / sample.repetitions,
        wall_ms=1000 * sample.wall_s / sample.repetitions,
        repetitions=sample.repetitions,
        memory=memory,
        response=response,
    )
