"""A simulated world of one member, for tests that choose each fault and count the costs.

    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        async with store.faults(Fate.RESPONSE_LOST):
            ...

    simulate(scenario)

Random faults on three members are in `tests/simulation/recipes`.
"""

import asyncio
import contextlib
import itertools
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from enum import Enum
from functools import partial
from random import Random
from typing import Any, TypeVar

from google.protobuf.message import Message

from kvstore import simulation
from kvstore.base.key_range import KeyRange
from kvstore.client import AsyncClient
from kvstore.rpc.call import StreamCall, StreamHandler, StreamMethod
from kvstore.simulation import Fault, PlannedFault, World
from kvstore.simulation.cluster import PORT, DetachedCall
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.simulator import DriftingClock
from kvstore.wire.pb import rpc_pb2

Result = TypeVar("Result")
_TIME_LIMIT_S = 3600.0


class Fate(Enum):
    """What happens to one unary request. With all but the first, its caller learns nothing."""

    SERVED = 0
    REQUEST_LOST = 1
    RESPONSE_LOST = 2
    APPLIED_LATE = 3
    """Applied `VirtualStore.late_s()` after the caller got a timeout."""
    APPLIED_SILENTLY = 4
    """Applied, while the caller waits for its own timeout."""


class VirtualStore:
    """A member, its clients, and the ground truth. Its own reads and writes suffer no faults."""

    def __init__(self, world: World) -> None:
        self.clock = DriftingClock(world.loop.sim)
        self.contents = world.contents
        self.counts: Counter[str] = Counter()
        """Requests by method name ("Txn", "Watch"), and these totals:

        requests        unary requests and opened streams
        events          watch events sent
        keys scanned    live keys in the ranges that requests read or compare, whatever their limit
        index scanned   the same with deleted keys, which etcd also visits until a compaction
        """
        self.fate_of: Callable[[str, bytes], Fate] = lambda method, request: Fate.SERVED
        """Decides by method name and encoded request, or raises a refusal. `faults` replaces it."""
        self.late_s: Callable[[], float] = lambda: 0.001 * 30_000 ** world.random.random()
        self._world = world
        self._loop = world.loop
        self._relays: dict[AsyncClient, Process] = {}
        """Owns the member's end of a client's connections, so that they can be cut separately."""
        self._live: set[bytes] = set()
        self._index: list[bytes] = []
        self._indexed_revision = 1
        self._late_until = 0.0
        world.injector.fate_of = self._observe
        methods = world.injector.cluster.machines[0].methods
        for path, method in methods.items():
            if isinstance(method, StreamMethod):
                methods[path] = StreamMethod(partial(self._open, path.rpartition("/")[2], method))

    def client(self, **options: Any) -> AsyncClient:
        """Return a client with an endpoint of its own. It is closed after the scenario."""
        host = f"host{len(self._relays)}.invalid"
        client = AsyncClient(f"{host}:1", **options)
        relay = self._relays[client] = Process(host, Random(0), is_user_code=False)

        def accept(process: Process) -> Any:
            accepted = self._loop.acceptors["m1", PORT](process)
            return None if accepted is None or relay.is_disconnected else (accepted[0], relay)

        self._loop.acceptors[host, 1] = accept
        return client

    # --- the ground truth

    @property
    def revision(self) -> int:
        return self._world.revision

    async def leases(self) -> list[int]:
        response = await self.call("Lease/LeaseLeases", rpc_pb2.LeaseLeasesRequest())
        assert isinstance(response, bytes), response
        return sorted(each.ID for each in rpc_pb2.LeaseLeasesResponse.FromString(response).leases)

    async def call(self, method: str, request: Message) -> bytes | tuple[int, str]:
        """Send a request such as "KV/Put"; return the encoded response or the status."""
        done = self._loop.create_future()
        call = DetachedCall(lambda result: done.done() or done.set_result(result), {})
        path, message = f"/etcdserverpb.{method}", request.SerializeToString()
        self._world.injector.cluster.send(path, message, call)
        return await done

    # --- faults

    async def compact(self) -> None:
        """Compact all history, unless that has been done."""
        await self.call("KV/Compact", rpc_pb2.CompactionRequest(revision=self.revision))

    async def revoke(self, lease_id: int) -> None:
        """End a lease behind its owner's back, unless it has ended."""
        await self.call("Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=lease_id))

    def reset_connections(self, *clients: AsyncClient) -> None:
        """Break the connections of `clients` or of all, at once on both sides."""
        for client in clients or self._relays:
            for socket in list(self._loop.sockets_of(self._relays[client])):
                for end in (socket.peer, socket):
                    end.lose(ConnectionResetError())

    def cut_off(self, client: AsyncClient) -> None:
        """Drop a client's traffic silently, and refuse its new connections, until `reconnect`."""
        self._relays[client].is_disconnected = True

    def reconnect(self, client: AsyncClient) -> None:
        self._relays[client].is_disconnected = False
        self.reset_connections(client)

    def hold_responses(self, client: AsyncClient, duration_s: float) -> None:
        """Deliver nothing on a client's open connections for a while."""
        for socket in self._loop.sockets_of(self._relays[client]):
            socket._last_arrival = self._loop.time() + duration_s

    @contextlib.asynccontextmanager
    async def faults(self, *fates: Fate) -> AsyncIterator[None]:
        """Give the block's first unary requests these fates. Afterwards, wait for late ones."""
        waiting, before = iter(fates), self.fate_of
        self.fate_of = lambda method, request: next(waiting, Fate.SERVED)
        try:
            yield
        finally:
            self.fate_of = before
        await self.settle()

    async def settle(self) -> None:
        """Wait until the requests in flight, including the late ones, have been applied."""
        await asyncio.sleep(max(self._late_until - self.clock.monotonic(), 0.0) + 0.1)

    # --- the member's side

    def _observe(self, method: str, request: bytes) -> PlannedFault | None:
        self._count(method, request)
        match self.fate_of(method, request):
            case Fate.SERVED:
                return None
            case Fate.REQUEST_LOST:
                kind, duration_s = Fault.LOSE_REQUEST, 0.0
            case Fate.RESPONSE_LOST:
                kind, duration_s = Fault.LOSE_RESPONSE, 0.0
            case Fate.APPLIED_SILENTLY:
                kind, duration_s = Fault.LOSE_RESPONSE, _TIME_LIMIT_S
            case Fate.APPLIED_LATE:
                kind, duration_s = Fault.DELAY_REQUEST, self.late_s()
                self._late_until = max(self._late_until, self.clock.monotonic() + duration_s)
        return PlannedFault(kind, 0, 0, duration_s=duration_s)

    def _open(self, name: str, method: StreamMethod, call: StreamCall) -> StreamHandler:
        self._count(name, b"")
        counted: Any = _EventCounter(call, self.counts) if name == "Watch" else call
        return method.open(counted)

    def _count(self, name: str, request: bytes) -> None:
        self.counts.update([name, "requests"])
        if name not in {"Range", "Txn"}:
            return
        history = self._world.injector.cluster.oracle.history
        for revision in range(self._indexed_revision + 1, self.revision + 1):
            for event in history[revision].events:
                at = bisect_left(self._index, event.key)
                if self._index[at : at + 1] != [event.key]:
                    insort(self._index, event.key)
                (self._live.remove if event.is_delete else self._live.add)(event.key)
        self._indexed_revision = self.revision
        for keys in _ranges(getattr(rpc_pb2, f"{name}Request").FromString(request)):
            end = len(self._index) if keys.end is None else bisect_left(self._index, keys.end)
            visited = self._index[bisect_left(self._index, keys.start) : end]
            self.counts["index scanned"] += len(visited)
            self.counts["keys scanned"] += sum(key in self._live for key in visited)

    async def _run(self, scenario: Callable[["VirtualStore"], Awaitable[Result]]) -> Result:
        try:
            result = await scenario(self)
        finally:
            for client in self._relays:
                await client.close()
        await asyncio.sleep(0.01)
        assert asyncio.all_tasks() == {asyncio.current_task()}, "a task was left running"
        return result


class _EventCounter:
    """A watch stream that counts the events sent on it."""

    def __init__(self, call: StreamCall, counts: Counter[str]) -> None:
        self._call = call
        self._counts = counts

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        for head in heads:
            self._counts["events"] += len(rpc_pb2.WatchResponse.FromString(head + body).events)
        self._call.send(*heads, body=body)


def _ranges(request: Any) -> Iterator[KeyRange]:
    """Yield the ranges that a range or a transaction may read, in either branch."""
    if not isinstance(request, rpc_pb2.TxnRequest):
        yield KeyRange.of(request.key, request.range_end)
        return
    for compare in request.compare:
        yield from _ranges(compare)
    for operation in (*request.success, *request.failure):
        if (kind := operation.WhichOneof("request")) in {"request_range", "request_txn"}:
            yield from _ranges(getattr(operation, kind))


def simulate(scenario: Callable[[VirtualStore], Awaitable[Result]]) -> Result:
    """Run `scenario` on a new store. It fails if it leaves a task running, or a callback raises."""
    results: list[Result] = []

    async def test(world: World) -> None:
        results.append(await VirtualStore(world)._run(scenario))

    run = simulation.simulate(test, members=1, time_limit=_TIME_LIMIT_S)
    if run.error is not None:
        raise run.error
    return results[0]


def sweep(scenario: Callable[[VirtualStore, int], Awaitable[bool]]) -> int:
    """Run `scenario`, which returns the result of `cancel_at`, at each point; count the points."""
    return next(
        point
        for point in itertools.count()
        if not simulate(lambda store, point=point: scenario(store, point))  # type: ignore[misc]
    )
