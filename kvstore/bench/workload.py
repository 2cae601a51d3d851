"""Workloads as data: the requests, how many at once, and the question that they answer."""

import tomllib
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from dataclasses import fields as dataclass_fields
from enum import Enum
from functools import cache
from itertools import count, repeat
from pathlib import Path
from random import Random
from typing import Any

from google.protobuf.message import Message

from kvstore.bench import records
from kvstore.bench.drivers import Call
from kvstore.bench.drivers.frames import MESSAGE_HEAD_BYTES
from kvstore.wire.pb import rpc_pb2

_KEY_DIGITS = 8
LEVELLED = ("in_flight", "arrivals_per_s", "connections", "watchers", "keys", "value_bytes")
"""Fields for which a workload file may have a list of levels."""
WORKLOADS = Path(__file__).parent / "workloads"
_METHODS: dict[type[Message], str] = {
    rpc_pb2.PutRequest: "/etcdserverpb.KV/Put",
    rpc_pb2.TxnRequest: "/etcdserverpb.KV/Txn",
    rpc_pb2.RangeRequest: "/etcdserverpb.KV/Range",
    rpc_pb2.DeleteRangeRequest: "/etcdserverpb.KV/DeleteRange",
    rpc_pb2.LeaseGrantRequest: "/etcdserverpb.Lease/LeaseGrant",
}


class Shape(Enum):
    """The request that is repeated."""

    PUT = "put"
    RANGE = "range"
    SERIALIZABLE_RANGE = "serializable-range"
    TXN = "compare-and-put"
    UPDATE = "update"
    """As Kubernetes writes: put a key if its mod revision is the one last read, else read it again;
    `together` keys in one transaction."""
    CREATE_OR_GET = "create-or-get"
    LIST = "list"
    """All keys of the workload, by their prefix; `list_fields` says more."""
    PAGES = "pages"
    """The whole list in pages, as `list_fields` says; the rate counts pages."""
    READS_AND_PUTS = "reads-and-puts"
    """Nine ranges to one put."""
    DELETE = "delete"
    """Delete one key, which may not exist."""
    LEASE_GRANT = "lease-grant"
    RESTART = "restart"
    """Kill and start the only member, and wait until it answers a linearizable range."""


class Driver(Enum):
    """The program that generates the load."""

    H2LOAD = "h2load"
    """One fixed body; compiled, nearly free."""
    OWN = "own"
    """A body per request from random keys; its CPU time is reported beside the servers'."""
    ETCD_BENCHMARK = "etcd-benchmark"
    """etcd's own benchmark program, if it is installed; `words` are its command."""


class To(Enum):
    """The member that is asked."""

    LEADER = "leader"
    FOLLOWER = "follower"


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """One workload file."""

    name: str
    question: str
    shape: Shape
    driver: Driver = Driver.H2LOAD
    words: tuple[str, ...] = ()
    to: To = To.LEADER
    keys: int = 1
    value_bytes: int = 128
    keys_of: str = ""
    """The workload whose keys it uses; empty: its own."""
    has_many_lengths: bool = False
    """Use the keys and values of `records`, which all such workloads share."""
    first_key: int = 0
    """The number of its first key, if it shares its keys with no other workload."""
    new_keys: float = 0.0
    """The share of requests on keys that do not exist yet."""
    together: int = 1
    """How many keys an `UPDATE` compares and writes."""
    members: int = 3
    """The size of the clusters that are compared."""
    list_fields: dict[str, int] = field(default_factory=dict)
    """More fields of a list's RangeRequest: a limit, keys only, count only."""
    at_one_revision: bool = False
    """Whether all `PAGES` are read at the revision of the first one, rather than the newest."""
    in_flight: int = 1
    """Requests always in flight: a closed loop, in which a new one begins when one ends."""
    arrivals_per_s: int = 0
    """Requests that begin each second: an open loop, which does not wait for answers."""
    connections: int | None = None
    """The connections that share the requests; None: few, as a busy client has."""
    against: str = "in_flight"
    """The field that differs from cell to cell: it has a list in the workload file."""
    levels: tuple[int, ...] = (1, 64, 256, 1000)
    """Its values."""
    default_levels: tuple[int, ...] = ()
    """The levels measured by default; empty: the workload is not measured by default."""
    rounds_max: int = 100
    """The most rounds that measure it, unless it is close to a goal; for those that take long."""
    warm_up_s: float = 0.0
    """The least time to warm up: some machines take an idle member's pages from it."""
    watchers: int = 0
    """Watchers that see the puts, spread over all keys."""
    watch_streams: int = 1
    """Connections of the watchers, each with one stream."""
    is_secured: bool = False
    """Whether clients and peers speak TLS, both sides with certificates."""
    beside: str = ""
    """Another workload that runs at the same time, with `beside_in_flight` requests."""
    beside_in_flight: int = 1
    goals: dict[int, float] = field(default_factory=dict)
    """Level → least ratio to etcd's rate."""
    latency_goals: dict[int, float] = field(default_factory=dict)
    """Level → least ratio of etcd's p99 to ours; by default 1 for each level with a goal for the
    rate."""
    memory_goals: dict[int, float] = field(default_factory=dict)
    """Level → least ratio of etcd's anonymous memory to ours."""

    def at(self, level: int) -> "Workload":
        """One cell of it."""
        changed: dict[str, Any] = {self.against: level}
        return replace(self, **changed)

    @property
    def has_latencies(self) -> bool:
        """Whether its p99 is judged; workloads that end by themselves have only a rate."""
        return self.shape not in (Shape.RESTART, Shape.PAGES)

    @property
    def takes_h2load(self) -> bool:
        """Whether h2load can generate it: one request, a closed loop, no client certificate."""
        is_fixed = self.driver is Driver.H2LOAD and not self.has_many_lengths
        return is_fixed and not self.is_secured and not self.arrivals_per_s

    def key(self, number: int) -> bytes:
        """The key of this number."""
        if self.has_many_lengths:
            return records.key(self.first_key + number)
        return b"bench/%s/%0*d" % ((self.keys_of or self.name).encode(), _KEY_DIGITS, number)

    def value(self, turn: int) -> bytes:
        """The value that this turn writes."""
        return records.value(turn) if self.has_many_lengths else b"x" * self.value_bytes

    def request(self, number: int, turn: int = 0) -> Message:  # noqa: PLR0911 - a case a shape
        """The request on the key of this number; what it writes depends on the turn."""
        key = self.key(number)
        match self.shape:
            case Shape.PUT:
                return rpc_pb2.PutRequest(key=key, value=self.value(turn))
            case Shape.READS_AND_PUTS if turn % 10 == 0:
                return rpc_pb2.PutRequest(key=key, value=self.value(turn))
            case Shape.RANGE | Shape.RESTART | Shape.READS_AND_PUTS:
                return rpc_pb2.RangeRequest(key=key)
            case Shape.SERIALIZABLE_RANGE:
                return rpc_pb2.RangeRequest(key=key, serializable=True)
            case Shape.LIST | Shape.PAGES:
                prefix = self.key(0)[:-_KEY_DIGITS]
                end = prefix[:-1] + bytes((prefix[-1] + 1,))
                return rpc_pb2.RangeRequest(
                    key=prefix,
                    range_end=end,
                    limit=self.list_fields.get("limit", 0),
                    keys_only=bool(self.list_fields.get("keys_only")),
                    count_only=bool(self.list_fields.get("count_only")),
                )
            case Shape.DELETE:
                return rpc_pb2.DeleteRangeRequest(key=key)
            case Shape.LEASE_GRANT:
                return rpc_pb2.LeaseGrantRequest(TTL=600)
            case Shape.TXN | Shape.CREATE_OR_GET | Shape.UPDATE:
                return self._transaction(number, turn)

    def _transaction(self, number: int, turn: int) -> rpc_pb2.TxnRequest:
        """Compare and put; if the comparison fails, all shapes but `TXN` read."""
        request = rpc_pb2.TxnRequest()
        for one in range(number, number + self.together):
            key = self.key(one)
            match self.shape:
                case Shape.CREATE_OR_GET:
                    request.compare.add(key=key, target=_CREATE, result=_EQUAL, create_revision=0)
                case Shape.UPDATE:
                    request.compare.add(key=key, target=_MOD, result=_EQUAL, mod_revision=0)
                case _:
                    request.compare.add(key=key, target=_VERSION, result=_GREATER, version=0)
            put = rpc_pb2.PutRequest(key=key, value=self.value(turn + one))
            request.success.add().request_put.CopyFrom(put)
            if self.shape is not Shape.TXN:
                request.failure.add().request_range.key = key
        return request

    def call(self, number: int = 0, turn: int = 0) -> Call:
        """The request as it is sent."""
        return call_of(self.request(number, turn), number)

    def calls(self, seed: int) -> Iterator[Call]:
        """Yield calls on random keys, without end."""
        draw = Random(seed).random
        if not self.has_many_lengths:
            first, key = self.call(), self.key(0)
            if self.keys == 1:
                yield from repeat(first)
            while True:  # all keys have the same length, so only their bytes change
                body = first.body.replace(key, self.key(int(draw() * self.keys)))
                yield Call(first.path, body)
        for turn in count():
            if draw() < self.new_keys:
                number = records.FIRST_NEW + int(draw() * (records.END - records.FIRST_NEW))
                yield self.call(number - self.first_key, turn)
            else:
                yield self.call(int(draw() * self.keys), turn)


_VERSION, _CREATE, _MOD = rpc_pb2.Compare.VERSION, rpc_pb2.Compare.CREATE, rpc_pb2.Compare.MOD
_EQUAL, _GREATER = rpc_pb2.Compare.EQUAL, rpc_pb2.Compare.GREATER


def call_of(message: Message, number: int = 0) -> Call:
    """Return the call of a request."""
    return Call(_METHODS[type(message)], framed(message), number)


def request_of(call: Call) -> Message:
    """Return the request of a call."""
    kind = next(kind for kind, path in _METHODS.items() if path == call.path)
    return kind.FromString(call.body[MESSAGE_HEAD_BYTES:])


def framed(message: Message) -> bytes:
    """The message as gRPC sends it."""
    return packed(message.SerializeToString())


def packed(data: bytes) -> bytes:
    """A serialized message as gRPC sends it: not compressed, length, bytes."""
    return b"\0" + len(data).to_bytes(4, "big") + data


@cache
def load_workloads() -> dict[str, Workload]:
    """Every workload file by its name."""
    return {path.stem: _load(path) for path in sorted(WORKLOADS.glob("*.toml"))}


def _goals(table: dict[str, float]) -> dict[int, float]:
    return {int(count): float(ratio) for count, ratio in table.items()}


def _load(path: Path) -> Workload:
    fields = tomllib.loads(path.read_text())
    if unknown := fields.keys() - {one.name for one in dataclass_fields(Workload)}:
        raise ValueError(f"{path}: unknown names {sorted(unknown)}")
    lists = {name for name in LEVELLED if isinstance(fields.get(name), list)}
    if len(lists) > 1:
        raise ValueError(f"{path}: only one of {sorted(lists)} can differ from cell to cell")
    if not lists and "in_flight" in fields:
        fields["levels"] = (fields["in_flight"],)
    for name in lists:
        fields |= {"against": name, "levels": tuple(fields.pop(name))}
    for name in ("default_levels", "words"):
        fields[name] = tuple(fields.get(name, ()))
    for name, kind in (("shape", Shape), ("driver", Driver), ("to", To)):
        if name in fields:
            fields[name] = kind(fields[name])
    for name in ("goals", "latency_goals", "memory_goals"):
        fields[name] = _goals(fields.get(name, {}))
    workload = Workload(name=path.stem, **fields)
    if not workload.has_latencies:
        return workload
    latency_goals = dict.fromkeys(workload.goals, 1.0) | workload.latency_goals
    return replace(workload, latency_goals=latency_goals)
