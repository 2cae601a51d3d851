"""Adds to the timeline what no request shows: renewals, expiries, watch events and who holds what.

It only observes, so a plan runs the same with and without it.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from google.protobuf.message import DecodeError

from kvstore.apply.command import OperationKind, decode_entry
from kvstore.base.errors import RpcError
from kvstore.lease.lessor import TimeToLive
from kvstore.mvcc import Event
from kvstore.raft import consensus
from kvstore.rpc.call import Method, StreamCall, StreamHandler, StreamMethod, UnaryCall, UnaryMethod
from kvstore.simulation.holders import Holders
from kvstore.simulation.oracle import Oracle
from kvstore.simulation.timeline import Entry, Kind, events_text, quoted
from kvstore.wire.pb import kv_pb2, rpc_pb2


@dataclass(slots=True)
class _Lease:
    owner: str = ""
    """Who granted it; empty for a service such as an API server, whose leases are left out."""
    renewed_at_s: float | None = None
    renewals: Entry | None = None
    """The entry into which the next renewal is folded."""
    count: int = 0
    expiry: Entry | None = None


class Observer:
    """Follows the members' responses, and what the oracle sees them apply."""

    def __init__(
        self, oracle: Oracle, log: Callable[[str, str], Entry], now: Callable[[], float]
    ) -> None:
        self._log = log
        self._now = now
        self._leases: dict[int, _Lease] = {}
        self._holders = Holders()
        self._holds: dict[bytes, dict[tuple[bytes, str], Entry]] = {}
        """Those in progress: by name, and then by key and owner."""
        self._committed_index = 0
        oracle.before_apply = self._committed
        oracle.on_revision = self._applied

    def observed(self, client: str, methods: Mapping[str, Method]) -> dict[str, Method]:
        """Return a member's methods, with the responses to `client` recorded."""
        observed = dict(methods)
        for path, method in methods.items():
            name = path.rpartition("/")[2]
            if name == "LeaseGrant" and isinstance(method, UnaryMethod):
                observed[path] = UnaryMethod(partial(self._grant, client, method))
            elif name in {"Watch", "LeaseKeepAlive"} and isinstance(method, StreamMethod):
                sent = partial(self._watched if name == "Watch" else self._renewed, client)
                observed[path] = StreamMethod(partial(_open, method, sent))
        return observed

    def fault_began(self, fault: Entry) -> Callable[[], None]:
        """Return the function that records the fault's end. Renewals are not folded across it."""

        def end() -> None:
            fault.until_s = self._now()
            self._unfold()

        self._unfold()
        return end

    def renewed_unseen(self, lease_id: int, result: TimeToLive | RpcError) -> None:
        """Record a renewal whose response a fault keeps from the client."""
        if isinstance(result, TimeToLive) and result.remaining_s > 0:
            lease = self._lease(lease_id)
            lease.renewed_at_s, lease.renewals = self._now(), None
            self._add(Kind.RENEWAL, lease.owner, f"renews lease {lease_id:x} without a response")

    def _unfold(self) -> None:
        for lease in self._leases.values():
            lease.renewals = None

    def _add(self, kind: Kind, actor: str, text: str) -> Entry:
        entry = self._log(actor, text)
        entry.kind = kind
        return entry

    def _lease(self, lease_id: int) -> _Lease:
        return self._leases.setdefault(lease_id, _Lease())

    # --- responses

    def _grant(self, client: str, method: UnaryMethod, call: UnaryCall, request: bytes) -> None:
        def granted(response: bytes) -> None:
            self._leases[rpc_pb2.LeaseGrantResponse.FromString(response).ID] = _Lease(client)

        # If a delayed attempt has granted the lease, the client only sees its retry refused.
        with suppress(DecodeError):  # which the member reports to the client
            lease = self._lease(rpc_pb2.LeaseGrantRequest.FromString(request).ID)
            lease.owner = lease.owner or client
        tapped: Any = _Tapped(call, granted)
        method.handle(tapped, request)

    def _renewed(self, client: str, message: bytes) -> None:
        response = rpc_pb2.LeaseKeepAliveResponse.FromString(message)
        lease, text = self._lease(response.ID), f"renews lease {response.ID:x}"
        if response.TTL <= 0:
            self._add(Kind.RENEWAL, client, text).result = "it no longer exists"
            return
        lease.renewed_at_s = now = self._now()
        if lease.renewals is None or lease.renewals.actor != client:
            lease.renewals, lease.count = self._add(Kind.RENEWAL, client, text), 1
        else:
            lease.count += 1
            lease.renewals.text = f"{text} {lease.count} times, until {now:.3f}"
            lease.renewals.until_s = now

    def _watched(self, client: str, message: bytes) -> None:
        response = rpc_pb2.WatchResponse.FromString(message)
        if response.events:
            self._add(Kind.WATCH, client, f"is sent the event {events_text(response.events)}")
        elif response.compact_revision:
            text = f"loses a watch: compacted to revision {response.compact_revision}"
            self._add(Kind.WATCH, client, text)

    # --- the store

    def _committed(self, entries: Sequence[consensus.Entry]) -> None:
        for entry in entries:
            if entry.index > self._committed_index and entry.kind is consensus.EntryKind.COMMAND:
                self._committed_index = entry.index
                for lease_id in _expiries(entry.data):
                    self._expired(lease_id)

    def _expired(self, lease_id: int) -> None:
        lease = self._lease(lease_id)
        if lease.owner and lease.expiry is None:
            at_s = lease.renewed_at_s
            renewed = "never renewed" if at_s is None else f"last renewed at {at_s:.3f}"
            text = f"lease {lease_id:x} of {lease.owner} expires, {renewed}"
            lease.expiry = self._add(Kind.EXPIRY, "cluster", text)
            lease.expiry.is_background = True  # unless it turns out to have keys

    def _applied(self, revision: int, events: list[Event]) -> None:
        reasons: dict[bytes, str] = {}
        names: list[bytes] = []
        expired: list[tuple[Entry, bytes]] = []
        for event in events:
            kv = kv_pb2.KeyValue.FromString(event.key_value)
            before = self._holders.keys.get(event.key)
            reasons[event.key] = "deleted" if event.is_delete else "overwritten"
            if event.is_delete and before and (expiry := self._lease(before.lease).expiry):
                reasons[event.key] = "expired"
                expired.append((expiry, event.key))
            names += self._holders.change(event.key, kv.value, 0 if event.is_delete else kv.lease)
        if expired:
            expiry, key = expired[0]
            more = f" and {len(expired) - 1} more" if len(expired) > 1 else ""
            expiry.result = f"deletes {quoted(key)}{more} (revision {revision})"
            expiry.is_background = False
        for name in dict.fromkeys(names):
            self._update_holds(name, reasons)

    def _update_holds(self, name: bytes, reasons: Mapping[bytes, str]) -> None:
        holds = self._holds.setdefault(name, {})
        holders = [(each.key, self._lease(each.lease).owner) for each in self._holders.of(name)]
        for key, owner in [each for each in holds if each not in holders]:
            ended = holds.pop((key, owner))
            ended.until_s, ended.result = self._now(), reasons.get(key, "displaced")
        for key, owner in holders:
            if owner and (key, owner) not in holds:
                holds[key, owner] = self._add(Kind.HOLD, owner, f"holds {quoted(name)}")
                holds[key, owner].subject = quoted(name)


def _expiries(entry: bytes) -> Iterator[int]:
    for batch in decode_entry(entry):
        for kind, payloads in batch.operations:
            if kind == OperationKind.LEASE_EXPIRE:
                yield from (rpc_pb2.LeaseRevokeRequest.FromString(each).ID for each in payloads)


def _open(method: StreamMethod, sent: Callable[[bytes], None], call: StreamCall) -> StreamHandler:
    tapped: Any = _Tapped(call, sent)
    return method.open(tapped)


class _Tapped:
    """A call whose responses are also passed to `sent`."""

    def __init__(self, call: Any, sent: Callable[[bytes], None]) -> None:
        self._call = call
        self._sent = sent

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    def reply(self, message: bytes) -> None:
        self._sent(message)
        self._call.reply(message)

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        for head in heads:
            self._sent(head + body)
        self._call.send(*heads, body=body)
