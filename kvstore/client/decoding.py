"""Converts protobuf responses to the dataclasses in `values`.

They are reached through the package, which loads them on first use: defining them takes about
10 ms, and kvstorectl prints most responses without decoding them.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain, repeat
from typing import TYPE_CHECKING

from kvstore import client
from kvstore.wire.pb import kv_pb2, rpc_pb2

if TYPE_CHECKING:
    from kvstore.client.values import OperationResult

_UNKNOWN_OPERATION = rpc_pb2.RequestOp()


def header(message: rpc_pb2.ResponseHeader) -> client.Header:
    return client.Header(message.cluster_id, message.member_id, message.revision, message.raft_term)


def key_value(message: kv_pb2.KeyValue) -> client.KeyValue:
    return client.KeyValue(
        message.key,
        message.value,
        message.create_revision,
        message.mod_revision,
        message.version,
        message.lease,
    )


def event(message: kv_pb2.Event) -> client.Event:
    return client.Event(
        message.type == kv_pb2.Event.DELETE,
        key_value(message.kv),
        key_value(message.prev_kv) if message.HasField("prev_kv") else None,
    )


def range_result(
    message: rpc_pb2.RangeResponse, *, is_count_only: bool = False
) -> client.RangeResult:
    return client.RangeResult(
        header(message.header),
        tuple(map(key_value, message.kvs)),
        message.more,
        message.count,
        is_count_only,
    )


def first(message: rpc_pb2.RangeResponse) -> client.KeyValue | None:
    return key_value(message.kvs[0]) if message.kvs else None


def put_result(message: rpc_pb2.PutResponse) -> client.PutResult:
    return client.PutResult(
        header(message.header),
        key_value(message.prev_kv) if message.HasField("prev_kv") else None,
    )


def delete_result(message: rpc_pb2.DeleteRangeResponse) -> client.DeleteResult:
    return client.DeleteResult(
        header(message.header), message.deleted, tuple(map(key_value, message.prev_kvs))
    )


def txn_result(
    message: rpc_pb2.TxnResponse, request: rpc_pb2.TxnRequest | None = None
) -> client.TxnResult:
    request = request or rpc_pb2.TxnRequest()
    branch = request.success if message.succeeded else request.failure
    results = map(_operation_result, message.responses, chain(branch, repeat(_UNKNOWN_OPERATION)))
    return client.TxnResult(header(message.header), message.succeeded, tuple(results))


def _operation_result(message: rpc_pb2.ResponseOp, request: rpc_pb2.RequestOp) -> OperationResult:
    match message.WhichOneof("response"):
        case "response_range":
            return range_result(
                message.response_range, is_count_only=request.request_range.count_only
            )
        case "response_put":
            return put_result(message.response_put)
        case "response_delete_range":
            return delete_result(message.response_delete_range)
        case _:
            return txn_result(message.response_txn, request.request_txn)


def compaction(message: rpc_pb2.CompactionResponse) -> client.Header:
    return header(message.header)


def granted_lease(message: rpc_pb2.LeaseGrantResponse) -> client.GrantedLease:
    return client.GrantedLease(message.ID, message.TTL)


def revocation(message: rpc_pb2.LeaseRevokeResponse) -> client.Header:
    return header(message.header)


def lease_state(message: rpc_pb2.LeaseTimeToLiveResponse) -> client.LeaseState:
    return client.LeaseState(message.ID, message.TTL, message.grantedTTL, tuple(message.keys))


def remaining_ttl(message: rpc_pb2.LeaseKeepAliveResponse) -> int:
    return message.TTL


def lease_ids(message: rpc_pb2.LeaseLeasesResponse) -> tuple[int, ...]:
    return tuple(lease.ID for lease in message.leases)


def member(message: rpc_pb2.Member) -> client.ClusterMember:
    return client.ClusterMember(
        message.ID,
        message.name,
        tuple(message.peerURLs),
        tuple(message.clientURLs),
        message.isLearner,
    )


def members(message: rpc_pb2.MemberListResponse) -> tuple[client.ClusterMember, ...]:
    return tuple(map(member, message.members))


def status(message: rpc_pb2.StatusResponse) -> client.MemberStatus:
    return client.MemberStatus(
        header=header(message.header),
        version=message.version,
        storage_version=message.storageVersion,
        leader=message.leader,
        is_learner=message.isLearner,
        raft_term=message.raftTerm,
        raft_index=message.raftIndex,
        raft_applied_index=message.raftAppliedIndex,
        db_size=message.dbSize,
        db_size_in_use=message.dbSizeInUse,
        db_size_quota=message.dbSizeQuota,
        errors=tuple(message.errors),
    )


def keyspace_hash(message: rpc_pb2.HashKVResponse) -> client.KeyspaceHash:
    return client.KeyspaceHash(
        header(message.header), message.hash, message.compact_revision, message.hash_revision
    )


def alarms(message: rpc_pb2.AlarmResponse) -> tuple[client.Alarm, ...]:
    return tuple(_alarms(message.alarms))


def _alarms(messages: Iterable[rpc_pb2.AlarmMember]) -> Iterable[client.Alarm]:
    for message in messages:
        yield client.Alarm(message.memberID, rpc_pb2.AlarmType.Name(message.alarm))


def token(message: rpc_pb2.AuthenticateResponse) -> str:
    return message.token
