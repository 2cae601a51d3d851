"""Workload definitions: which requests to send, and at what concurrency."""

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

from kvstore.wire.pb import rpc_pb2
from kvstore_bench import records
from kvstore_bench.drivers import Call
from kvstore_bench.drivers.frames import MESSAGE_PREFIX_BYTES, framed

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
    """The kind of request that a workload repeats."""

    PUT = "put"
    RANGE = "range"
    SERIALIZABLE_RANGE = "serializable-range"
    TXN = "compare-and-put"
    UPDATE = "update"
    """Kubernetes-style compare-and-swap on the mod revisions of `together` keys, else get."""
    CREATE_OR_GET = "create-or-get"
    CREATE_OR_PUT = "create-or-put"
    LIST = "list"
    """A prefix range over all keys of the workload, with the options in `list_fields`."""
    PAGES = "pages"
    """The whole list in pages, with the limit in `list_fields`; one operation is one page."""
    READS_AND_PUTS = "reads-and-puts"
    """90% ranges and 10% puts."""
    DELETE = "delete"
    """Delete one key, which may not exist."""
    LEASE_GRANT = "lease-grant"
    RESTART = "restart"
    """Kill and restart the only member, and wait until it serves a linearizable range."""


class Driver(Enum):
    """The load generator."""

    OWN = "own"
    """Random keys; the generator's CPU time is reported along with the servers'."""
    ETCD_BENCHMARK = "etcd-benchmark"
    """etcd's own `benchmark` tool, if it is installed, called with `arguments`."""


class To(Enum):
    """The member that receives the requests."""

    LEADER = "leader"
    FOLLOWER = "follower"


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """The contents of one workload file."""

    name: str
    title: str = ""
    """What the workload does; it labels the rows of the published tables."""
    shape: Shape
    driver: Driver = Driver.OWN
    arguments: tuple[str, ...] = ()
    to: To = To.LEADER
    keys: int = 1
    value_bytes: int = 128
    keys_of: str = ""
    """The workload whose keys this one uses; empty for its own."""
    has_many_lengths: bool = False
    """Use the keys and values of `records`, which all such workloads share."""
    first_key: int = 0
    """The number of the first key, to keep it apart from other workloads."""
    new_keys: float = 0.0
    """The fraction of requests for keys that do not exist yet."""
    together: int = 1
    """The number of keys that an `UPDATE` compares and writes."""
    members: int = 3
    """The cluster size."""
    list_fields: dict[str, int] = field(default_factory=dict)
    """Options of a list's RangeRequest: `limit`, `keys_only`, `count_only`."""
    at_one_revision: bool = False
    """Whether all `PAGES` are read at the revision of the first one, rather than the newest."""
    in_flight: int = 1
    """Concurrent requests in a closed loop: a new one starts when one completes."""
    arrivals_per_s: int = 0
    """Requests started per second in an open loop, which does not wait for responses."""
    connections: int | None = None
    """Number of connections that share the requests; None picks a small number."""
    against: str = "in_flight"
    """The field that varies between cells, which is a list in the workload file."""
    levels: tuple[int, ...] = (1, 64, 256, 1000)
    """The values of that field."""
    default_levels: tuple[int, ...] = ()
    """The levels that a default run measures; if empty, it skips the workload."""
    rounds_max: int = 100
    """Limits the rounds of a slow workload, unless it is close to a goal."""
    warm_up_s: float = 0.0
    """The minimum warm-up time; some kernels reclaim an idle member's pages."""
    watchers: int = 0
    """The number of watchers, spread over all keys."""
    watch_streams: int = 1
    """The number of watch connections, each with one stream."""
    is_secured: bool = False
    """Whether clients and peers use mTLS."""
    has_auth: bool = False
    """Whether authentication is enabled; requests carry the token of a non-root user."""
    beside: str = ""
    """A background workload that runs concurrently, with `beside_in_flight` requests."""
    beside_in_flight: int = 1
    goals: dict[int, float] = field(default_factory=dict)
    """By level, the minimum ratio of kvstore's throughput to etcd's."""
    latency_goals: dict[int, float] = field(default_factory=dict)
    """By level, the minimum ratio of etcd's p99 to kvstore's; 1 wherever `goals` is set."""
    memory_goals: dict[int, float] = field(default_factory=dict)
    """By level, the minimum ratio of etcd's anonymous memory to kvstore's."""

    def at(self, level: int) -> "Workload":
        """Return the workload at one level."""
        changed: dict[str, Any] = {self.against: level}
        return replace(self, **changed)

    @property
    def has_latencies(self) -> bool:
        """Whether its p99 is meaningful; workloads that run to completion have only a rate."""
        return self.shape not in (Shape.RESTART, Shape.PAGES)

    def key(self, number: int) -> bytes:
        """Return the key for a number."""
        if self.has_many_lengths:
            return records.key(self.first_key + number)
        return b"bench/%s/%0*d" % ((self.keys_of or self.name).encode(), _KEY_DIGITS, number)

    def value(self, sequence: int) -> bytes:
        """Return the value that the request with this sequence number writes."""
        return records.value(sequence) if self.has_many_lengths else b"x" * self.value_bytes

    def request(self, number: int, sequence: int = 0) -> Message:  # noqa: PLR0911  # one per shape
        """Return the request for key `number`; the value written depends on `sequence`."""
        key = self.key(number)
        match self.shape:
            case Shape.PUT:
                return rpc_pb2.PutRequest(key=key, value=self.value(sequence))
            case Shape.READS_AND_PUTS if sequence % 10 == 0:
                return rpc_pb2.PutRequest(key=key, value=self.value(sequence))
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
            case Shape.TXN | Shape.CREATE_OR_GET | Shape.CREATE_OR_PUT | Shape.UPDATE:
                return self._transaction(number, sequence)

    def _transaction(self, number: int, sequence: int) -> rpc_pb2.TxnRequest:
        """Return a compare-and-put, with what the shape does if the comparison fails."""
        request = rpc_pb2.TxnRequest()
        for index in range(number, number + self.together):
            key = self.key(index)
            match self.shape:
                case Shape.CREATE_OR_GET | Shape.CREATE_OR_PUT:
                    request.compare.add(key=key, target=_CREATE, result=_EQUAL, create_revision=0)
                case Shape.UPDATE:
                    request.compare.add(key=key, target=_MOD, result=_EQUAL, mod_revision=0)
                case _:
                    request.compare.add(key=key, target=_VERSION, result=_GREATER, version=0)
            put = rpc_pb2.PutRequest(key=key, value=self.value(sequence + index))
            request.success.add().request_put.CopyFrom(put)
            if self.shape is Shape.CREATE_OR_PUT:
                request.failure.add().request_put.CopyFrom(put)
            elif self.shape is not Shape.TXN:
                request.failure.add().request_range.key = key
        return request

    def call(self, number: int = 0, sequence: int = 0) -> Call:
        """Return the encoded request."""
        return call_of(self.request(number, sequence), number)

    def calls(self, seed: int) -> Iterator[Call]:
        """Yield an endless series of calls for random keys."""
        draw = Random(seed).random
        if not self.has_many_lengths:
            first, key = self.call(), self.key(0)
            if self.keys == 1:
                yield from repeat(first)
            while True:  # all keys have the same length, so only their bytes change
                body = first.body.replace(key, self.key(int(draw() * self.keys)))
                yield Call(first.path, body)
        for sequence in count():
            if draw() < self.new_keys:
                number = records.FIRST_NEW + int(draw() * (records.END - records.FIRST_NEW))
                yield self.call(number - self.first_key, sequence)
            else:
                yield self.call(int(draw() * self.keys), sequence)


_VERSION, _CREATE, _MOD = rpc_pb2.Compare.VERSION, rpc_pb2.Compare.CREATE, rpc_pb2.Compare.MOD
_EQUAL, _GREATER = rpc_pb2.Compare.EQUAL, rpc_pb2.Compare.GREATER


def call_of(message: Message, number: int = 0) -> Call:
    """Encode a request as a call."""
    return Call(_METHODS[type(message)], framed(message), number)


def request_of(call: Call) -> Message:
    """Decode the request of a call."""
    kind = next(kind for kind, path in _METHODS.items() if path == call.path)
    return kind.FromString(call.body[MESSAGE_PREFIX_BYTES:])


@cache
def load_workloads() -> dict[str, Workload]:
    """Return all workloads by name."""
    return {path.stem: _load(path) for path in sorted(WORKLOADS.glob("*.toml"))}


def _goals(table: dict[str, float]) -> dict[int, float]:
    return {int(count): float(ratio) for count, ratio in table.items()}


def _load(path: Path) -> Workload:
    fields = tomllib.loads(path.read_text())
    if unknown := fields.keys() - {field.name for field in dataclass_fields(Workload)}:
        raise ValueError(f"{path}: unknown names {sorted(unknown)}")
    lists = {name for name in LEVELLED if isinstance(fields.get(name), list)}
    if len(lists) > 1:
        raise ValueError(f"{path}: only one of {sorted(lists)} can be a list")
    if not lists and "in_flight" in fields:
        fields["levels"] = (fields["in_flight"],)
    for name in lists:
        fields |= {"against": name, "levels": tuple(fields.pop(name))}
    for name in ("default_levels", "arguments"):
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
