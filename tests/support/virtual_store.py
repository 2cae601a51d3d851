"""Real asyncio clients and a real member in one process, on virtual time, with injected faults.

    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        async with store.faults(plan):
            ...

    simulate(scenario, seed)

Only the sockets, the disk and the clock are fakes, and the seed determines the run.
"""

import asyncio
import contextlib
import itertools
import os
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any, TypeVar
from unittest import mock

from google.protobuf.message import Message
from hypothesis import strategies as st

from kvstore.base.errors import Code, RequestRefused
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import Limits
from kvstore.client import AsyncClient, KeyValue, decoding
from kvstore.rpc.call import Method, StreamCall, StreamHandler, StreamMethod, UnaryCall, UnaryMethod
from kvstore.server.net.listener import Connection, Listener
from kvstore.simulation.fakes.simulator import DriftingClock
from kvstore.wire.pb import kv_pb2, rpc_pb2
from tests.simulation.members.calls import CallResult, UnaryRequest, Wire
from tests.support.sim_member_lab import MemberLab
from tests.support.virtual_loop import Link, VirtualLoop

Result = TypeVar("Result")
_DELAY_S = (0.0002, 0.003)
_TIMED_OUT = (Code.UNAVAILABLE, "etcdserver: request timed out")


class Fate(Enum):
    """What happens to one unary request. With all but the first, its caller learns nothing."""

    SERVED = 0
    REQUEST_LOST = 1
    RESPONSE_LOST = 2
    APPLIED_LATE = 3
    """Applied between a millisecond and half a minute after the caller was told of a timeout."""
    APPLIED_SILENTLY = 4
    """Applied, while the caller waits for its own timeout."""


class Incident(Enum):
    CONNECTIONS_RESET = 0
    COMPACTION = 1
    LEASE_ENDS = 2
    CLIENT_CUT_OFF = 3
    """One client is unreachable for up to 15 seconds. A compaction precedes its return."""


@dataclass(frozen=True)
class Faults:
    fates: list[Fate] = field(default_factory=list)
    """The fates of the next unary requests, of any client. Later ones are served."""
    incidents: list[tuple[float, Incident]] = field(default_factory=list)
    """Each follows the previous one after the given seconds."""


def fault_plans(*incidents: Incident) -> st.SearchStrategy[Faults]:
    """Return a strategy for faults, with the given kinds of incidents or all."""
    fate = st.sampled_from([Fate.SERVED] * 6 + list(Fate))
    gap_s = st.sampled_from([0.003, 0.01, 0.03, 0.1, 0.5, 2.0])
    incident = st.tuples(gap_s, st.sampled_from(incidents or list(Incident)))
    return st.builds(
        Faults, st.lists(fate, min_size=20, max_size=80), st.lists(incident, max_size=6)
    )


seeds = st.integers(0, 2**32)
EXAMPLES = 1000 if os.environ.get("KVSTORE_FULL") == "1" else 20
"""How many plans a property tries. Each takes about a tenth of a second."""


class VirtualStore:
    """A member, its clients, and the ground truth. Its own reads and writes suffer no faults."""

    def __init__(self, lab: MemberLab, loop: VirtualLoop) -> None:
        self.rng = lab.sim.rng
        self.clock = DriftingClock(lab.sim)
        self.counts: Counter[str] = Counter()
        """Requests by method name ("Txn", "Watch"), and these totals:

        requests        unary requests and opened streams
        events          watch events sent
        keys scanned    live keys in the ranges that requests read or compare, whatever their limit
        index scanned   the same with deleted keys, which etcd also visits until a compaction
        """
        self.fate_of: Callable[[str, bytes], Fate] = lambda method, request: Fate.SERVED
        """Decides by method name and encoded request, or raises a refusal. `faults` replaces it."""
        self.late_s: Callable[[], float] = lambda: 0.001 * 30_000 ** self.rng.random()
        self._lab = lab
        self._loop = loop
        self._machine = lab.machines[0]
        self._links: dict[AsyncClient, list[Link]] = {}
        self._cut_off: set[AsyncClient] = set()
        self._live: dict[bytes, KeyValue] = {}
        self._index: list[bytes] = []
        self._indexed_revision = 1
        self._late_until = 0.0
        methods = {path: self._observed(path, each) for path, each in self._machine.methods.items()}
        self._listener = Listener(methods, mock.Mock(), limits=Limits(), clock=self.clock)

    def client(self, **options: Any) -> AsyncClient:
        """Return a client with a connection of its own. It is closed after the scenario."""
        host = f"host{len(self._links)}.invalid"
        client = AsyncClient(f"{host}:1", clock=self.clock, **options)
        self._links[client] = []
        self._loop.hosts[host] = partial(self._accept, client)
        return client

    # --- the ground truth

    @property
    def revision(self) -> int:
        return self._lab.oracle.last_revision

    def history(self, start: int = 2) -> Iterator[tuple[int, dict[bytes, KeyValue | None]]]:
        """Yield each revision and what it wrote, compacted or not. None is a deletion."""
        for revision in range(start, self.revision + 1):
            events = self._lab.oracle.history[revision].events
            yield revision, {e.key: None if e.is_delete else _decoded(e.key_value) for e in events}

    def contents(self, prefix: bytes = b"", revision: int | None = None) -> dict[bytes, bytes]:
        """Return the keys under `prefix` with their values, now or at `revision`."""
        state: dict[bytes, KeyValue | None] = {}
        for at, writes in self.history():
            if revision is None or at <= revision:
                state |= writes
        return {key: kv.value for key, kv in state.items() if kv and key.startswith(prefix)}

    async def leases(self) -> list[int]:
        response = await self.call("Lease/LeaseLeases", rpc_pb2.LeaseLeasesRequest())
        assert isinstance(response, bytes), response
        return sorted(each.ID for each in rpc_pb2.LeaseLeasesResponse.FromString(response).leases)

    async def call(self, method: str, request: Message) -> CallResult:
        """Send a request such as "KV/Put"; return the encoded response or the status."""
        done = self._loop.create_future()
        path, message = f"/etcdserverpb.{method}", request.SerializeToString()
        self._send(path, message, lambda result: done.done() or done.set_result(result))
        return await done

    # --- faults

    async def compact(self) -> None:
        """Compact all history, unless that has been done."""
        await self.call("KV/Compact", rpc_pb2.CompactionRequest(revision=self.revision))

    async def revoke(self, lease_id: int) -> None:
        """End a lease behind its owner's back, unless it has ended."""
        await self.call("Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=lease_id))

    def reset_connections(self) -> None:
        """Break all connections, with their watches and the requests in flight."""
        for links in self._links.values():
            while links:
                links.pop().reset()

    def cut_off(self, client: AsyncClient) -> None:
        """Drop a client's traffic silently, and refuse its new connections, until `reconnect`."""
        self._cut_off.add(client)
        for link in self._links[client]:
            link.is_silent = True

    def reconnect(self, client: AsyncClient) -> None:
        self._cut_off.discard(client)
        while self._links[client]:
            self._links[client].pop().reset()

    @contextlib.asynccontextmanager
    async def faults(self, plan: Faults) -> AsyncIterator[None]:
        """Inject `plan` during the block. Afterwards, wait for the requests that are late."""
        fates, before = iter(plan.fates), self.fate_of
        self.fate_of = lambda method, request: next(fates, Fate.SERVED)
        incidents = self._loop.create_task(self._cause(plan.incidents))
        try:
            yield
        finally:
            self.fate_of = before
            incidents.cancel()
            await asyncio.wait([incidents])
        assert incidents.cancelled() or incidents.result() is None
        await self.settle()

    async def settle(self) -> None:
        """Wait until the requests in flight, including the late ones, have been applied."""
        await asyncio.sleep(max(self._late_until - self.clock.monotonic(), 0.0) + 0.1)

    async def _cause(self, incidents: list[tuple[float, Incident]]) -> None:
        for gap_s, incident in incidents:
            await asyncio.sleep(gap_s)
            if incident is Incident.CONNECTIONS_RESET:
                self.reset_connections()
            elif incident is Incident.COMPACTION:
                await self.compact()
            elif incident is Incident.LEASE_ENDS:
                if leases := await self.leases():
                    await self.revoke(self.rng.choice(leases))
            elif self._links:
                client = self.rng.choice(list(self._links))
                self.cut_off(client)
                try:
                    await asyncio.sleep(15 * self.rng.random() ** 2)
                    await self.compact()
                finally:
                    self.reconnect(client)

    # --- the member's side

    def _accept(self, client: AsyncClient) -> Link:
        if client in self._cut_off:
            raise ConnectionRefusedError
        link = Link(self._lab.sim, partial(self.rng.uniform, *_DELAY_S))
        link.server.attach(Connection(self._listener))
        self._links[client].append(link)
        return link

    def _observed(self, path: str, method: Method) -> Method:
        name = path.rpartition("/")[2]

        def handle(call: UnaryCall, request: bytes) -> None:
            assert isinstance(method, UnaryMethod)
            self._count(name, request)
            try:
                fate = self.fate_of(name, request)
            except RequestRefused as refusal:
                call.fail(refusal.code, refusal.message)
                return
            if fate is Fate.SERVED:
                method.handle(call, request)
            elif fate is Fate.RESPONSE_LOST:
                self._send(path, request, lambda _: call.fail(*_TIMED_OUT))
            elif fate is Fate.APPLIED_SILENTLY:
                self._send(path, request)
            else:
                call.fail(*_TIMED_OUT)
            if fate is Fate.APPLIED_LATE:
                instant = self.clock.monotonic() + self.late_s()
                self._late_until = max(self._late_until, instant)
                self._lab.sim.at(instant, self._send, path, request)

        def open_stream(call: StreamCall) -> StreamHandler:
            assert isinstance(method, StreamMethod)
            self._count(name, b"")
            counted: Any = _EventCounter(call, self.counts) if name == "Watch" else call
            return method.open(counted)

        return UnaryMethod(handle) if isinstance(method, UnaryMethod) else StreamMethod(open_stream)

    def _send(
        self, path: str, request: bytes, done: Callable[[CallResult], Any] = lambda _: None
    ) -> None:
        wire = Wire(self._lab.sim, (0.0, 0.0))
        UnaryRequest(wire, self._machine, path, request, done, timeout_s=10.0)

    def _count(self, name: str, request: bytes) -> None:
        self.counts.update([name, "requests"])
        if name not in {"Range", "Txn"}:
            return
        for self._indexed_revision, writes in self.history(self._indexed_revision + 1):  # noqa: B020
            for key, kv in writes.items():
                at = bisect_left(self._index, key)
                if self._index[at : at + 1] != [key]:
                    insort(self._index, key)
                if kv is None:
                    del self._live[key]
                else:
                    self._live[key] = kv
        for keys in _ranges(getattr(rpc_pb2, f"{name}Request").FromString(request)):
            end = len(self._index) if keys.end is None else bisect_left(self._index, keys.end)
            visited = self._index[bisect_left(self._index, keys.start) : end]
            self.counts["index scanned"] += len(visited)
            self.counts["keys scanned"] += sum(key in self._live for key in visited)

    async def _run(self, scenario: Callable[["VirtualStore"], Awaitable[Result]]) -> Result:
        try:
            result = await scenario(self)
        finally:
            for client in self._links:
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


def _decoded(key_value: bytes) -> KeyValue:
    return decoding.key_value(kv_pb2.KeyValue.FromString(key_value))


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


def simulate(scenario: Callable[[VirtualStore], Awaitable[Result]], seed: int = 0) -> Result:
    """Run `scenario` on a new store. It fails if it leaves a task running, or a callback raises."""
    lab = MemberLab(1, Limits(wal_segment_bytes=64 * 1024), seed=seed)
    lab.leader()
    loop = VirtualLoop(lab.sim)
    unhandled: list[Mapping[str, Any]] = []
    loop.set_exception_handler(lambda _, context: unhandled.append(context))

    async def main() -> Result:
        return await VirtualStore(lab, loop)._run(scenario)

    # The client draws lease IDs and jitter from `SystemEntropy.bits`.
    seeded = mock.patch("secrets.randbits", lab.sim.rng.getrandbits)
    with seeded, asyncio.Runner(loop_factory=lambda: loop) as runner:
        result = runner.run(main())
    assert not unhandled, unhandled
    return result


def sweep(scenario: Callable[[VirtualStore, int], Awaitable[bool]], seed: int = 0) -> int:
    """Run `scenario`, which returns the result of `cancel_at`, at each point; count the points."""
    return next(
        point
        for point in itertools.count()
        if not simulate(lambda store, point=point: scenario(store, point), seed)  # type: ignore[misc]
    )
