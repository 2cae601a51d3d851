"""The shapes: each sends what a client sends for one purpose, and returns the responses."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from kvstore.wire.pb import rpc_pb2
from kvstore.wire.pb.rpc_pb2 import Compare, RangeRequest, TxnRequest, WatchCreateRequest
from kvstore_bench.drivers import LoadFailed
from kvstore_bench.shapes.dataset import Prefix
from kvstore_bench.shapes.session import (
    LARGE_KEY,
    LARGE_VALUE,
    LEASE_OF_KEYS,
    LEASE_OF_SESSION,
    TIMEOUT_S,
    Response,
    Session,
)

Responses = Sequence[Response]
OBJECTS = Prefix.OBJECTS
_SINGLE_KEYS, _WATCHERS, _PAGE_KEYS = 200, 2000, 500
_RECENT_REVISIONS = 12
_EVERYTHING = (Prefix.OBJECTS, Prefix.QUEUE, Prefix.LEASED)
_OLDEST: dict[str, Any] = {
    "sort_target": RangeRequest.CREATE,
    "sort_order": RangeRequest.ASCEND,
    "limit": 1,
}
_NEWEST: dict[str, Any] = {**_OLDEST, "sort_order": RangeRequest.DESCEND}


class Kind(Enum):
    """How a shape is measured."""

    IDLE = auto()
    READ = auto()
    """Repeated for some time."""
    WRITE = auto()
    """Repeated a fixed number of times, so that all servers stay at the same revision."""
    BULK_WRITE = auto()
    """Sent once, and measured until the next checkpoint is over."""


@dataclass(frozen=True, slots=True)
class Shape:
    """One row of the table."""

    title: str
    send: Callable[[Session], Responses]
    kind: Kind = Kind.READ
    goal: float = 1.0
    """The highest ratio of kvstore's CPU time to etcd's."""
    needs: tuple[Prefix, ...] = (OBJECTS,)


def _range(session: Session, prefix: bytes = OBJECTS.value, **fields: Any) -> Responses:
    request = session.under(prefix)
    request.MergeFrom(RangeRequest(**fields))
    return [session.kv.Range(request, TIMEOUT_S)]


def _get(session: Session, key: bytes) -> rpc_pb2.RangeResponse:
    return session.kv.Range(RangeRequest(key=key), TIMEOUT_S)


def _lock_predecessor(session: Session) -> Responses:
    return _range(session, max_create_revision=session.first_version_at - 1, **_NEWEST)


def _compare_prefix(session: Session) -> Responses:
    keys = session.under(OBJECTS.value)
    unchanged = Compare(key=keys.key, range_end=keys.range_end, target=Compare.MOD)
    unchanged.result, unchanged.mod_revision = Compare.LESS, session.filled_at
    return [session.kv.Txn(TxnRequest(compare=[unchanged]), TIMEOUT_S)]


def _watcher_of_objects(session: Session, start_revision: int) -> WatchCreateRequest:
    keys = session.under(OBJECTS.value)
    return WatchCreateRequest(key=keys.key, range_end=keys.range_end, start_revision=start_revision)


def _catch_up(session: Session, *, prev_kv: bool = False) -> Responses:
    watcher = _watcher_of_objects(session, session.created_at)
    watcher.prev_kv = prev_kv
    return session.watch([watcher], events=2 * session.dataset.keys)


def _catch_up_on_keys(session: Session) -> Responses:
    keys = [OBJECTS.key(n * session.dataset.keys // _SINGLE_KEYS) for n in range(_SINGLE_KEYS)]
    watchers = [WatchCreateRequest(key=key, start_revision=session.created_at) for key in keys]
    return session.watch(watchers, events=2 * _SINGLE_KEYS)


def _create_watchers(session: Session) -> Responses:
    watchers = [WatchCreateRequest(key=OBJECTS.key(number)) for number in range(_WATCHERS)]
    return session.watch(watchers, events=0)


def _metrics(session: Session) -> Responses:
    return [b"etcd_server_has_leader 1" in session.http("/metrics")]


def _hash(session: Session) -> Responses:
    response = session.maintenance.HashKV(rpc_pb2.HashKVRequest(), TIMEOUT_S)
    return [response]


def _snapshot(session: Session) -> Responses:
    """The formats differ, so only the presence of the values is compared."""
    parts = session.maintenance.Snapshot(rpc_pb2.SnapshotRequest(), TIMEOUT_S)
    size = sum(len(part.blob) for part in parts)
    return [size > session.dataset.keys * session.dataset.value_bytes]


def _kube_pages(session: Session) -> Responses:
    """A paginated list: each page begins after the last key, at the revision of the first."""
    request = session.under(OBJECTS.value)
    request.limit = _PAGE_KEYS
    pages = [session.kv.Range(request, TIMEOUT_S)]
    request.revision = pages[0].header.revision
    while pages[-1].more:
        request.key = pages[-1].kvs[-1].key + b"\0"
        pages.append(session.kv.Range(request, TIMEOUT_S))
    return pages


def _kube_update(session: Session) -> Responses:
    """Read an object, and replace it if it is unchanged."""
    key = b"/registry/updated"
    read = _get(session, key)
    revision = read.kvs[0].mod_revision if read.kvs else 0
    txn = TxnRequest(compare=[Compare(key=key, target=Compare.MOD, mod_revision=revision)])
    put = txn.success.add().request_put
    put.key, put.value = key, session.dataset.value(revision)
    txn.failure.add().request_range.key = key
    return [read, session.kv.Txn(txn, TIMEOUT_S)]


def _patroni_cluster(session: Session) -> Responses:
    request = session.under(OBJECTS.group(0))
    request.serializable = True
    return [session.http("/v3/kv/range", request)]


def _patroni_heartbeat(session: Session) -> Responses:
    """Renew the member's lease, and publish its state under that lease."""
    renewal = rpc_pb2.LeaseKeepAliveRequest(ID=LEASE_OF_SESSION)
    renewed = json.loads(session.http("/v3/lease/keepalive", renewal))["result"]
    state = rpc_pb2.PutRequest(key=b"/service/members/a", value=session.dataset.value(0))
    state.lease = LEASE_OF_SESSION
    return [renewed, session.http("/v3/kv/put", state)]


def _apisix_resume(session: Session) -> Responses:
    """Watch a prefix through the gateway, from the revision at which a connection was lost."""
    last = session.second_version_at
    start = max(session.created_at, last - _RECENT_REVISIONS + 1)
    request = rpc_pb2.WatchRequest(create_request=_watcher_of_objects(session, start))
    events: list[dict[str, Any]] = []
    for line in session.http_lines("/v3/watch", request):
        events += json.loads(line)["result"].get("events", [])
        if events and int(events[-1]["kv"]["mod_revision"]) == last:
            return events
    raise LoadFailed(f"the watch ended after {len(events)} events")


def _coredns_name(session: Session) -> Responses:
    """A name is first looked up as a directory of records, and then as a single one."""
    key = OBJECTS.key(0)
    return [*_range(session, key + b"/"), _get(session, key)]


def _vault_lock(session: Session) -> Responses:
    """Take and release a free mutex of etcd's Go client."""
    key = b"/vault/core/lock/%x" % LEASE_OF_SESSION
    owner = session.under(b"/vault/core/lock/")
    owner.MergeFrom(RangeRequest(sort_target=RangeRequest.CREATE, limit=1))
    owner.sort_order = RangeRequest.ASCEND
    txn = TxnRequest(compare=[Compare(key=key, target=Compare.CREATE, create_revision=0)])
    txn.success.add(request_put=rpc_pb2.PutRequest(key=key, lease=LEASE_OF_SESSION))
    txn.failure.add(request_range=RangeRequest(key=key))
    for branch in (txn.success, txn.failure):
        branch.add(request_range=owner)
    taken = session.kv.Txn(txn, TIMEOUT_S)
    return [taken, session.kv.DeleteRange(rpc_pb2.DeleteRangeRequest(key=key), TIMEOUT_S)]


def _json_put(session: Session) -> Responses:
    put = rpc_pb2.PutRequest(key=b"/json", value=session.dataset.value(0))
    return [session.http("/v3/kv/put", put)]


def _put_large(session: Session) -> Responses:
    return [session.kv.Put(rpc_pb2.PutRequest(key=LARGE_KEY, value=LARGE_VALUE), TIMEOUT_S)]


def _revoke(session: Session, lease: int) -> Responses:
    return [session.leases.LeaseRevoke(rpc_pb2.LeaseRevokeRequest(ID=lease), TIMEOUT_S)]


def _grant_and_revoke(session: Session) -> Responses:
    granted = session.leases.LeaseGrant(rpc_pb2.LeaseGrantRequest(ID=100, TTL=60), TIMEOUT_S)
    return [granted, *_revoke(session, granted.ID)]


def _compact(session: Session) -> Responses:
    request = rpc_pb2.CompactionRequest(revision=session.filled_at, physical=True)
    return [session.kv.Compact(request, TIMEOUT_S)]


def _defragment(session: Session) -> Responses:
    session.maintenance.Defragment(rpc_pb2.DefragmentRequest(), TIMEOUT_S)
    return []


def _delete_prefix(session: Session) -> Responses:
    keys = session.under(OBJECTS.value)
    request = rpc_pb2.DeleteRangeRequest(key=keys.key, range_end=keys.range_end)
    return [session.kv.DeleteRange(request, TIMEOUT_S)]


SHAPES = {
    "idle": Shape("idle for 5 s", lambda _: [], Kind.IDLE),
    "lock-owner": Shape(
        "lock owner: first by create revision", lambda s: _range(s, **_OLDEST), goal=0.5
    ),
    "lock-predecessor": Shape(
        "lock predecessor: last below a create revision", _lock_predecessor, goal=0.5
    ),
    "last-key": Shape(
        "sequence: last key",
        lambda s: _range(s, sort_order=RangeRequest.DESCEND, limit=1),
        goal=0.5,
    ),
    "first-key": Shape(
        "queue head: first key, sorted",
        lambda s: _range(s, sort_order=RangeRequest.ASCEND, limit=1),
        goal=0.5,
    ),
    "behind-deleted": Shape(
        "queue head behind deleted keys",
        lambda s: _range(s, Prefix.QUEUE.value, sort_order=RangeRequest.ASCEND, limit=1),
        goal=0.5,
        needs=(Prefix.QUEUE,),
    ),
    "changed-since": Shape(
        "changed since a revision", lambda s: _range(s, min_mod_revision=s.filled_at), goal=0.5
    ),
    "count": Shape("count", lambda s: _range(s, count_only=True)),
    "keys-only": Shape("keys only", lambda s: _range(s, keys_only=True)),
    "list": Shape("list", _range, goal=0.5),
    "list-past": Shape(
        "list at a past revision", lambda s: _range(s, revision=s.first_version_at), goal=0.5
    ),
    "compare-prefix": Shape("compare over a prefix", _compare_prefix),
    "catch-up": Shape("watch catch-up, prefix", _catch_up, goal=0.5),
    "catch-up-prev-kv": Shape(
        "watch catch-up with prev_kv", lambda s: _catch_up(s, prev_kv=True), goal=0.5
    ),
    "catch-up-keys": Shape("watch catch-up, 200 single keys", _catch_up_on_keys),
    "watchers": Shape("create and cancel 2,000 watchers", _create_watchers),
    "json-list": Shape("JSON list", lambda s: [s.http("/v3/kv/range", s.under(OBJECTS.value))]),
    "metrics": Shape("metrics", _metrics),
    "get-large": Shape("get 1 MB", lambda s: [_get(s, LARGE_KEY)], needs=()),
    "kube-pages": Shape("kube-apiserver: list in pages of 500", _kube_pages, goal=0.5),
    "patroni-cluster": Shape("Patroni: JSON list of 10 keys", _patroni_cluster),
    "apisix-resume": Shape("APISIX: JSON watch, 1,000 events behind", _apisix_resume),
    "coredns-service": Shape(
        "CoreDNS: name with 10 records", lambda s: _range(s, OBJECTS.group(0))
    ),
    "coredns-name": Shape("CoreDNS: name with one record", _coredns_name),
    "vault-list": Shape(
        "Vault: keys of a directory of 100",
        lambda s: _range(s, OBJECTS.directory(0), keys_only=True),
    ),
    "hash": Shape("HashKV", _hash, needs=_EVERYTHING),
    "snapshot": Shape("snapshot", _snapshot, needs=_EVERYTHING),
    "kube-update": Shape("kube-apiserver: get and update", _kube_update, Kind.WRITE),
    "patroni-heartbeat": Shape("Patroni: JSON keep-alive and put", _patroni_heartbeat, Kind.WRITE),
    "vault-lock": Shape("Vault: lock and unlock", _vault_lock, Kind.WRITE),
    "json-put": Shape("JSON put", _json_put, Kind.WRITE),
    "grant-revoke": Shape("grant and revoke", _grant_and_revoke, Kind.WRITE),
    "put-large": Shape("put 1 MB", _put_large, Kind.WRITE),
    "load": Shape(
        "load in Txns of 100 puts",
        lambda s: s.write(s.dataset.writes(Prefix.LOADED)),
        Kind.BULK_WRITE,
        needs=(),
    ),
    "compact": Shape("compaction", _compact, Kind.BULK_WRITE, needs=_EVERYTHING),
    "defragment": Shape("defragmentation", _defragment, Kind.BULK_WRITE, needs=_EVERYTHING),
    "delete-prefix": Shape("delete a prefix", _delete_prefix, Kind.BULK_WRITE),
    "revoke": Shape(
        "revoke a lease with all keys",
        lambda s: _revoke(s, LEASE_OF_KEYS),
        Kind.BULK_WRITE,
        needs=(Prefix.LEASED,),
    ),
}
"""By name, in the order of measurement: no shape removes what a later one needs."""
