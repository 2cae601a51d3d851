"""Root's requests: writes, reads and snapshots through every host, each checked as it returns."""

import asyncio
from collections.abc import Iterable, Sequence
from itertools import count
from pathlib import Path
from typing import NamedTuple

from google.protobuf.message import Message

from kvstore.apply import StateMachine
from kvstore.apply.backup_file import check_digest, chunks_of
from kvstore.apply.snapshot import SnapshotBuilder
from kvstore.backend.backend import Backend
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.errors import Code
from kvstore.base.key_range import KeyRange, prefix_end
from kvstore.mvcc import RangeQuery
from kvstore.wire.pb import kv_pb2, rpc_pb2
from tests.simulation.everything.histories import History, State
from tests.simulation.everything.hosts import Host
from tests.simulation.members.calls import ROOT, CallResult, Status, StreamRequest, UnaryRequest

PREFIX = b"secret/"
CONFIDENTIAL = b"confidential"
"""Every value under `PREFIX` begins with this."""
TIMEOUT_S = 4.0
DEPUTY = "deputy"
"""A second user with the role root, who sends some of the writes."""
_KEYS = tuple(PREFIX + b"%d" % number for number in range(3))
_EVERYTHING = {"key": PREFIX, "range_end": prefix_end(PREFIX)}


class Snapshot(NamedTuple):
    """A file that `snapshot save` would have kept."""

    path: Path
    history: History
    revision: int


class Root:
    """A client with root's certificate."""

    def __init__(self, site) -> None:
        self._site = site
        self._sim = site.sim
        self._oracle = site.oracle
        self._numbers = count()
        self.snapshots: list[Snapshot] = []
        self.senders: dict[bytes, str] = {}
        """The user who sent each value, since authentication is on."""

    def begin(self, per_s: float = 4.0, weights: Sequence[int] = (8, 4, 20, 1)) -> None:
        """Send writes, reads, peeks and saves in the background from now on."""
        site, rng = self._site, self._site.rng
        self._sim.after(rng.expovariate(per_s), self.begin, per_s, weights)
        if listening := [host for host in site.hosts if host.is_alive]:
            (send,) = rng.choices((self.write, self.read, self.peek, self.save), weights)
            send(rng.choice(listening))

    def call(self, host: Host, rpc: str, request: Message) -> "asyncio.Future[CallResult]":
        """Send a request such as "KV/Put", or one with its full path."""
        result = self._site.loop.create_future()
        self._send(host, rpc, request, result.set_result)
        return result

    def write(self, host: Host) -> "asyncio.Future[bool]":
        """Put a new value, and read all keys in the same transaction."""
        value = b"%b %d" % (CONFIDENTIAL, next(self._numbers))
        request = rpc_pb2.TxnRequest()
        request.success.add().request_put.MergeFrom(
            rpc_pb2.PutRequest(key=self._site.rng.choice(_KEYS), value=value)
        )
        request.success.add().request_range.MergeFrom(rpc_pb2.RangeRequest(**_EVERYTHING))
        if self._site.has_users:
            self.senders[value] = self._site.rng.choice((ROOT, DEPUTY))
        user = self.senders.get(value, ROOT)
        return self._observe(host, "KV/Txn", request, is_linearizable=True, user=user)

    def read(self, host: Host) -> "asyncio.Future[bool]":
        request = rpc_pb2.RangeRequest(**_EVERYTHING)
        return self._observe(host, "KV/Range", request, is_linearizable=True)

    def peek(self, host: Host) -> "asyncio.Future[bool]":
        request = rpc_pb2.RangeRequest(**_EVERYTHING, serializable=True)
        return self._observe(host, "KV/Range", request, is_linearizable=False)

    def save(self, host: Host) -> "asyncio.Future[bool]":
        """Stream a snapshot, and check it if the stream ends without an error."""
        site, endpoint, metrics = self._site, host.endpoint, host.process.node.member.metrics
        history, served, unconfirmed = (
            endpoint.history,
            endpoint.revision,
            metrics.unconfirmed_reads,
        )
        acknowledged, result = history.acknowledged, site.loop.create_future()

        def saved(content: bytes | None) -> None:
            result.set_result(content is not None)
            if content is None:
                return
            path = site.directory / f"snapshot-{next(self._numbers)}.db"
            path.write_bytes(content)
            had_quorum = metrics.unconfirmed_reads == unconfirmed
            least = acknowledged if had_quorum else min(served, endpoint.revision)
            revision = self.check_backup(_loaded(path), history, least, f"{host}'s snapshot")
            self.snapshots.append(Snapshot(path, history, revision))
            self._oracle.record("snapshot saved")

        path = "/etcdserverpb.Maintenance/Snapshot"
        StreamRequest(site.wire, host, path, _Download(saved), message_s=0.01).request(b"")
        return result

    def check_backup(self, backend: Backend, history: History, least: int, what: str) -> int:
        """Check that a keyspace has the users, and a state since `least`; return its revision."""
        machine, state = StateMachine(backend), stored_state(backend)
        revision = machine.store.revision
        if revision < least or not machine.auth.is_enabled:
            users = "with" if machine.auth.is_enabled else "without"
            detail = f"{what} has revision {revision} {users} users; {least} was acknowledged"
            self._oracle.fail("a_backup_is_complete", detail)
        history.observe(revision, state, what)
        return revision

    def _send(self, host: Host, rpc: str, request: Message, done, user: str = ROOT) -> None:
        path = rpc if rpc.startswith("/") else f"/etcdserverpb.{rpc}"
        message = request.SerializeToString()
        call = UnaryRequest(self._site.wire, host, path, message, done, timeout_s=TIMEOUT_S)
        call.client_name = user

    def _observe(
        self, host: Host, rpc: str, request: Message, *, is_linearizable: bool, user: str = ROOT
    ):
        endpoint, began, oracle = host.endpoint, self._sim.now, self._oracle
        history, result = endpoint.history, self._site.loop.create_future()
        served, acknowledged = endpoint.revision, history.acknowledged

        def done(reply: CallResult) -> None:
            result.set_result(isinstance(reply, bytes))
            if isinstance(reply, Status):
                self._sim.log(rpc, "through", host, "fails:", reply.text)
                return
            if rpc == "KV/Txn":
                response = rpc_pb2.TxnResponse.FromString(reply)
                kvs = response.responses[1].response_range.kvs
            else:
                response = rpc_pb2.RangeResponse.FromString(reply)
                kvs = response.kvs
            revision = response.header.revision
            self._sim.log(rpc, "through", host, "at", revision)
            oracle.record("operation ok")
            if is_linearizable and began > history.retired_at:
                oracle.fail("a_stray_member_has_no_quorum", f"{host} serves {rpc} at {revision}")
            if is_linearizable and revision < acknowledged:
                oracle.fail("linearizability", f"{host} is at {revision}, after {acknowledged}")
            if revision < min(served, endpoint.revision):
                oracle.fail("no_endpoint_goes_back", f"{host} is at {revision}, after {served}")
            endpoint.revision = max(endpoint.revision, revision)
            history.observe(revision, _state(kvs), host)

        self._send(host, rpc, request, done, user)
        return result


class _Download:
    def __init__(self, done) -> None:
        self._done = done
        self._content = b""

    def received(self, message: bytes, sent_state: int) -> None:
        self._content += rpc_pb2.SnapshotResponse.FromString(message).blob

    def ended(self, status: Status) -> None:
        self._done(self._content if status.code is Code.OK else None)


def stored_state(backend: Backend) -> State:
    """Return the keys in a keyspace that no member has open."""
    view = StateMachine(backend).store.view()
    try:
        found = view.range(RangeQuery(keys=KeyRange(PREFIX, prefix_end(PREFIX)))).kvs
        return _state(map(kv_pb2.KeyValue.FromString, found))
    finally:
        view.close()


def _state(kvs: Iterable[kv_pb2.KeyValue]) -> State:
    return {kv.key: (kv.mod_revision, kv.value) for kv in kvs}


def _loaded(snapshot: Path) -> Backend:
    check_digest(snapshot, lambda _: None)
    builder = SnapshotBuilder(backend := MemoryBackend(), None)
    for chunk in chunks_of(snapshot):
        builder.add(chunk)
    builder.require_complete()
    return backend
