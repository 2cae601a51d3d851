"""Validates KV requests before they are proposed, in etcd's order and with its errors.

Source: the documented behavior of etcd's v3 API (rpc.proto KV).
"""

from collections.abc import Callable, Sequence
from typing import Final

from google.protobuf.message import DecodeError

from kvstore.apply.command import OPERATIONS, OperationKind
from kvstore.apply.deep_txn import decode_deep_txn
from kvstore.apply.requests import PutRequest
from kvstore.apply.slicing import Sliced, SliceMeter
from kvstore.base.errors import (
    Code,
    InvalidSortOption,
    KeyNotFound,
    KeyNotProvided,
    LeaseProvided,
    RequestRefused,
    TooManyOperations,
    ValueProvided,
)
from kvstore.rpc.pipeline import decoded, malformed
from kvstore.rpc.txn_overlaps import BranchWrites, Overlaps
from kvstore.wire.pb import rpc_pb2

_SORT_ORDERS: Final = frozenset(rpc_pb2.RangeRequest.SortOrder.values())
_SORT_TARGETS: Final = frozenset(rpc_pb2.RangeRequest.SortTarget.values())

PUT_COST_BYTES: Final = OPERATIONS[OperationKind.PUT].cost_bytes
LEASE_COST_BYTES: Final = OPERATIONS[OperationKind.LEASE_GRANT].cost_bytes


def parse_range(raw: bytes) -> rpc_pb2.RangeRequest:
    """Decode and check a RangeRequest."""
    request = decoded(rpc_pb2.RangeRequest, raw)
    check_range(request)
    return request


def check_range(request: rpc_pb2.RangeRequest) -> None:
    """Reject an invalid range request."""
    if not request.key:
        raise KeyNotProvided
    if request.sort_order not in _SORT_ORDERS or request.sort_target not in _SORT_TARGETS:
        raise InvalidSortOption


def check_put(request: PutRequest | rpc_pb2.PutRequest) -> None:
    """Reject an invalid put request."""
    if not request.key:
        raise KeyNotProvided
    if request.ignore_value and request.value:
        raise ValueProvided
    if request.ignore_lease and request.lease:
        raise LeaseProvided


def parse_delete_range(raw: bytes) -> rpc_pb2.DeleteRangeRequest:
    """Decode and check a DeleteRangeRequest."""
    request = decoded(rpc_pb2.DeleteRangeRequest, raw)
    if not request.key:
        raise KeyNotProvided
    return request


class NestedTooDeep(RequestRefused):
    """The transaction nests deeper than some member of the cluster can decode."""

    code = Code.FAILED_PRECONDITION
    message = (
        "transactions nest deeper than 48 only once all members have started with this release;"
        " upgrade or start the other members, or nest less"
    )


def parse_txn(raw: bytes, can_nest_deep: Callable[[], bool] = lambda: False) -> rpc_pb2.TxnRequest:
    """Decode a TxnRequest without validating it (see `check_txn`).

    `can_nest_deep` returns whether all members can decode nesting beyond protobuf's own limit.
    """
    try:
        return rpc_pb2.TxnRequest.FromString(raw)
    except DecodeError:
        try:
            request = decode_deep_txn(raw)
        except DecodeError as error:
            raise malformed(error) from error
    if not can_nest_deep():
        raise NestedTooDeep
    return request


def check_txn(request: rpc_pb2.TxnRequest, ops_max: int) -> Sliced[None]:
    """Reject a transaction with too many operations, an invalid one, or overlapping writes."""
    meter = SliceMeter()
    success, failure = yield from _check_operations(request, ops_max, meter)
    if max(success.count, failure.count) > 1:
        yield from Overlaps(meter).check(success, failure)


def _check_operations(
    request: rpc_pb2.TxnRequest, ops_max: int, meter: SliceMeter
) -> Sliced[tuple[BranchWrites, BranchWrites]]:
    """Validate each operation on its own; return the writes of both branches."""
    longest = max(len(request.compare), len(request.success), len(request.failure))
    if longest > ops_max:
        raise TooManyOperations
    for compare in request.compare:
        if not compare.key:
            raise KeyNotProvided
        if meter.is_full():
            yield
    success = yield from _check_branch(request.success, ops_max - longest, meter)
    failure = yield from _check_branch(request.failure, ops_max - longest, meter)
    return success, failure


def _check_branch(
    operations: Sequence[rpc_pb2.RequestOp], nested_ops_max: int, meter: SliceMeter
) -> Sliced[BranchWrites]:
    writes = BranchWrites()
    for operation in operations:
        kind = operation.WhichOneof("request")
        if kind == "request_range":
            check_range(operation.request_range)
        elif kind == "request_put":
            check_put(operation.request_put)
            writes.puts.append(operation.request_put.key)
        elif kind == "request_delete_range":
            delete = operation.request_delete_range
            if not delete.key:
                raise KeyNotProvided
            writes.deletes.append((delete.key, delete.range_end))
        elif kind == "request_txn":
            nested = yield from _check_operations(operation.request_txn, nested_ops_max, meter)
            count = nested[0].count + nested[1].count
            if count:
                writes.nested.append(nested)
                writes.count += count
        else:
            raise KeyNotFound
        if meter.is_full():
            yield
    writes.count += len(writes.puts) + len(writes.deletes)
    return writes


def is_read_only(request: rpc_pb2.TxnRequest) -> bool:
    """Whether both branches contain only ranges, and no nested transaction."""
    return all(
        operation.WhichOneof("request") == "request_range"
        for branch in (request.success, request.failure)
        for operation in branch
    )


def is_serializable(request: rpc_pb2.TxnRequest) -> bool:
    """Whether every range of a read-only transaction may be served from local state."""
    return all(
        operation.request_range.serializable
        for branch in (request.success, request.failure)
        for operation in branch
    )


def txn_cost(request: rpc_pb2.TxnRequest) -> Sliced[int]:
    """Return the bytes that the costlier branch may add to the keyspace."""
    return _txn_cost(request, SliceMeter())


def _txn_cost(request: rpc_pb2.TxnRequest, meter: SliceMeter) -> Sliced[int]:
    highest = 0
    for branch in (request.success, request.failure):
        cost = 0
        for operation in branch:
            kind = operation.WhichOneof("request")
            if kind == "request_put":
                put = operation.request_put
                cost += PUT_COST_BYTES + len(put.key) + len(put.value)
            elif kind == "request_txn":
                nested = yield from _txn_cost(operation.request_txn, meter)
                cost += nested
            if meter.is_full():
                yield
        highest = max(highest, cost)
    return highest
