"""Describes each unary call as a value: its request, its decoder, and whether it is idempotent.

Both clients send these, so neither builds requests or decodes responses itself. Only the
bodies of functions use `operations` and `values`, which kvstorectl loads lazily.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from functools import partial
from typing import Generic, TypeVar

from google.protobuf.message import Message

from kvstore.client import compatibility, decoding, operations, values
from kvstore.client.keys import Keys, Text, on_the_wire
from kvstore.client.namespacing import add_prefix
from kvstore.wire.pb import request_ids_pb2, rpc_pb2, versions_pb2
from kvstore.wire.request_id import TICKET_METHOD

Reply = TypeVar("Reply", bound=Message)
Result_co = TypeVar("Result_co", covariant=True)

WATCH_METHOD = "/etcdserverpb.Watch/Watch"
REQUIRE_LEADER = ("hasleader", "true")
"""Metadata that makes a member without a leader reject a call, or end a stream."""
_NEED_LEADER = (
    "/etcdserverpb.KV/",
    "/etcdserverpb.Auth/",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Cluster/",
    TICKET_METHOD,
)


class Effect(Enum):
    """Whether a call is safe to retry."""

    NONE = 1
    """A read or a lease renewal: retried when an endpoint fails."""
    ONCE = 2
    """A non-idempotent write: never retried once sent, because it may have been applied."""
    IDEMPOTENT = 3
    """A write that is retried like a read. If it never gets a response, its outcome is unknown."""
    DEDUPLICATED = 4
    """A write with a request ID. It is retried like a read, and the cluster applies it once."""


@dataclass(frozen=True, slots=True)
class Call(Generic[Reply, Result_co]):
    method: str
    """The gRPC method path."""
    request: Message
    reply_type: type[Reply]
    decode: Callable[[Reply], Result_co]
    effect: Effect = Effect.NONE
    is_stream: bool = False
    """The method is a bidirectional stream, used for one request and one response."""
    is_in_parts: bool = False
    """The response is streamed as several messages that have to be merged."""
    endpoint: str = ""
    """Send the call to this endpoint only, instead of failing over between the client's."""
    metadata: tuple[tuple[str, str], ...] = ()
    """Additional gRPC metadata."""
    request_id: bytes = b""
    """Set by the connection, with `Effect.DEDUPLICATED`."""
    is_copy: bool = False
    """Whether the write with this ID may have been sent before."""

    @property
    def needs_leader(self) -> bool:
        """Whether a member that has no leader is unable to serve the call."""
        return self.method.startswith(_NEED_LEADER) and not _is_local(self.request)


def _is_local(request: Message) -> bool:
    """Whether `request` asks for a member's local state."""
    match request:
        case rpc_pb2.RangeRequest():
            return request.serializable
        case rpc_pb2.MemberListRequest():
            return not request.linearizable
        case rpc_pb2.TxnRequest():
            both = (*request.success, *request.failure)
            return all(operation.request_range.serializable for operation in both)
        case _:
            return False


def prefixed(call: Call[Reply, Result_co], prefix: bytes) -> Call[Reply, Result_co]:
    """Return a copy of `call` that addresses the keys under `prefix`."""
    request = type(call.request)()
    request.CopyFrom(call.request)
    add_prefix(request, prefix)
    return replace(call, request=request)


def idempotent(call: Call[Reply, Result_co]) -> Call[Reply, Result_co]:
    """Return `call` marked as safe to send again, even if it has been applied."""
    return replace(call, effect=Effect.IDEMPOTENT) if call.effect is Effect.ONCE else call


def with_id(call: Call[Reply, Result_co], request_id: bytes) -> Call[Reply, Result_co]:
    """Return a unary write with a request ID. `replace` would take twice as long."""
    return Call(
        call.method,
        call.request,
        call.reply_type,
        call.decode,
        Effect.DEDUPLICATED,
        metadata=call.metadata,
        request_id=request_id,
    )


def ticket() -> Call[request_ids_pb2.TicketResponse, bytes]:
    request = request_ids_pb2.TicketRequest()
    return Call(TICKET_METHOD, request, request_ids_pb2.TicketResponse, lambda reply: reply.ticket)


def get(
    keys: Keys, *, revision: int, serializable: bool
) -> Call[rpc_pb2.RangeResponse, values.KeyValue | None]:
    key, range_end = on_the_wire(keys)
    request = rpc_pb2.RangeRequest(key=key)
    if range_end or compatibility.is_simulated():  # a limit would miss the server's fast path
        request.range_end, request.limit = range_end, 1
    if number := operations.integer(revision, "revision"):
        request.revision = number
    request.serializable = serializable
    return Call("/etcdserverpb.KV/Range", request, rpc_pb2.RangeResponse, decoding.first)


def range_call(request: rpc_pb2.RangeRequest) -> Call[rpc_pb2.RangeResponse, values.RangeResult]:
    decode = partial(decoding.range_result, is_count_only=request.count_only)
    return Call("/etcdserverpb.KV/Range", request, rpc_pb2.RangeResponse, decode)


def range_stream(
    request: rpc_pb2.RangeRequest,
) -> Call[rpc_pb2.RangeStreamResponse, values.RangeResult]:
    return Call(
        "/etcdserverpb.KV/RangeStream",
        request,
        rpc_pb2.RangeStreamResponse,
        lambda reply: decoding.range_result(reply.range_response, is_count_only=request.count_only),
        is_in_parts=True,
    )


def range_request(
    get: operations.Get,
    *,
    serializable: bool = False,
    sort_by: operations.SortTarget | None = None,
    descending: bool = False,
) -> rpc_pb2.RangeRequest:
    if sort_by is not None or descending:
        get = replace(get, sort_by=sort_by, descending=descending)
    request = operations.get_request(get)
    request.serializable = serializable
    return request


def put(
    key: Text, value: Text, *, lease: operations.LeaseId, previous: bool
) -> Call[rpc_pb2.PutResponse, values.PutResult]:
    return put_call(
        operations.put_request(operations.Put(key, value, lease=lease, previous=previous))
    )


def put_call(request: rpc_pb2.PutRequest) -> Call[rpc_pb2.PutResponse, values.PutResult]:
    return Call(
        "/etcdserverpb.KV/Put", request, rpc_pb2.PutResponse, decoding.put_result, Effect.ONCE
    )


def delete(keys: Keys, *, previous: bool) -> Call[rpc_pb2.DeleteRangeResponse, values.DeleteResult]:
    return delete_call(operations.delete_request(operations.Delete(keys, previous=previous)))


def delete_call(
    request: rpc_pb2.DeleteRangeRequest,
) -> Call[rpc_pb2.DeleteRangeResponse, values.DeleteResult]:
    return Call(
        "/etcdserverpb.KV/DeleteRange",
        request,
        rpc_pb2.DeleteRangeResponse,
        decoding.delete_result,
        Effect.ONCE,
    )


def txn(
    compare: Sequence[operations.Comparison],
    success: Sequence[operations.Operation],
    failure: Sequence[operations.Operation],
) -> Call[rpc_pb2.TxnResponse, values.TxnResult]:
    return txn_call(operations.txn_request(operations.Txn(compare, success, failure)))


def txn_call(request: rpc_pb2.TxnRequest) -> Call[rpc_pb2.TxnResponse, values.TxnResult]:
    effect = Effect.NONE if _only_reads(request) else Effect.ONCE
    decode = partial(decoding.txn_result, request=request)
    return Call("/etcdserverpb.KV/Txn", request, rpc_pb2.TxnResponse, decode, effect)


def _only_reads(request: rpc_pb2.TxnRequest) -> bool:
    """Whether both branches are read-only."""
    return all(
        operation.HasField("request_range")
        or (operation.HasField("request_txn") and _only_reads(operation.request_txn))
        for branch in (request.success, request.failure)
        for operation in branch
    )


def compact(revision: int, *, physical: bool) -> Call[rpc_pb2.CompactionResponse, values.Header]:
    return Call(
        "/etcdserverpb.KV/Compact",
        rpc_pb2.CompactionRequest(
            revision=operations.integer(revision, "revision"), physical=physical
        ),
        rpc_pb2.CompactionResponse,
        decoding.compaction,
        Effect.ONCE,
    )


def grant(ttl_s: int, *, lease_id: int) -> Call[rpc_pb2.LeaseGrantResponse, values.GrantedLease]:
    return Call(
        "/etcdserverpb.Lease/LeaseGrant",
        rpc_pb2.LeaseGrantRequest(
            TTL=operations.integer(ttl_s, "a TTL in seconds"), ID=operations.lease_id_of(lease_id)
        ),
        rpc_pb2.LeaseGrantResponse,
        decoding.granted_lease,
        Effect.ONCE,
    )


def revoke(lease_id: operations.LeaseId) -> Call[rpc_pb2.LeaseRevokeResponse, values.Header]:
    return Call(
        "/etcdserverpb.Lease/LeaseRevoke",
        rpc_pb2.LeaseRevokeRequest(ID=operations.lease_id_of(lease_id)),
        rpc_pb2.LeaseRevokeResponse,
        decoding.revocation,
        Effect.ONCE,
    )


def keep_alive(lease_id: operations.LeaseId) -> Call[rpc_pb2.LeaseKeepAliveResponse, int]:
    return Call(
        "/etcdserverpb.Lease/LeaseKeepAlive",
        rpc_pb2.LeaseKeepAliveRequest(ID=operations.lease_id_of(lease_id)),
        rpc_pb2.LeaseKeepAliveResponse,
        decoding.remaining_ttl,
        is_stream=True,
    )


def time_to_live(
    lease_id: operations.LeaseId, *, keys: bool
) -> Call[rpc_pb2.LeaseTimeToLiveResponse, values.LeaseState]:
    return Call(
        "/etcdserverpb.Lease/LeaseTimeToLive",
        rpc_pb2.LeaseTimeToLiveRequest(ID=operations.lease_id_of(lease_id), keys=keys),
        rpc_pb2.LeaseTimeToLiveResponse,
        decoding.lease_state,
    )


def leases() -> Call[rpc_pb2.LeaseLeasesResponse, tuple[int, ...]]:
    return Call(
        "/etcdserverpb.Lease/LeaseLeases",
        rpc_pb2.LeaseLeasesRequest(),
        rpc_pb2.LeaseLeasesResponse,
        decoding.lease_ids,
    )


def member_list(
    *, linearizable: bool
) -> Call[rpc_pb2.MemberListResponse, tuple[values.ClusterMember, ...]]:
    return Call(
        "/etcdserverpb.Cluster/MemberList",
        rpc_pb2.MemberListRequest(linearizable=linearizable),
        rpc_pb2.MemberListResponse,
        decoding.members,
    )


def cluster_version() -> Call[versions_pb2.ClusterVersionResponse, int]:
    return Call(
        "/kvstorepb.ClusterVersion/Status",
        versions_pb2.ClusterVersionStatusRequest(),
        versions_pb2.ClusterVersionResponse,
        lambda reply: reply.version,
    )


def status() -> Call[rpc_pb2.StatusResponse, values.MemberStatus]:
    return Call(
        "/etcdserverpb.Maintenance/Status",
        rpc_pb2.StatusRequest(),
        rpc_pb2.StatusResponse,
        decoding.status,
    )


def hash_kv(revision: int) -> Call[rpc_pb2.HashKVResponse, values.KeyspaceHash]:
    return Call(
        "/etcdserverpb.Maintenance/HashKV",
        rpc_pb2.HashKVRequest(revision=revision),
        rpc_pb2.HashKVResponse,
        decoding.keyspace_hash,
    )


def alarms() -> Call[rpc_pb2.AlarmResponse, tuple[values.Alarm, ...]]:
    return Call(
        "/etcdserverpb.Maintenance/Alarm",
        rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.GET),
        rpc_pb2.AlarmResponse,
        decoding.alarms,
    )


def disarm(alarm: values.Alarm) -> Call[rpc_pb2.AlarmResponse, tuple[values.Alarm, ...]]:
    return Call(
        "/etcdserverpb.Maintenance/Alarm",
        rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.DEACTIVATE,
            memberID=alarm.member_id,
            alarm=rpc_pb2.AlarmType.Value(alarm.kind),
        ),
        rpc_pb2.AlarmResponse,
        decoding.alarms,
        Effect.ONCE,
    )


def authenticate(name: str, password: str) -> Call[rpc_pb2.AuthenticateResponse, str]:
    return Call(
        "/etcdserverpb.Auth/Authenticate",
        rpc_pb2.AuthenticateRequest(name=name, password=password),
        rpc_pb2.AuthenticateResponse,
        decoding.token,
    )
