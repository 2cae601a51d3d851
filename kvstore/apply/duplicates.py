"""Rebuilds the response of a write that has been applied, for a copy with the same request ID.

A receipt has no keys or values, because a response may have gigabytes. They are read from the
history instead, as the deferred reads of the first response were.
"""

from dataclasses import replace

from kvstore.apply.command import OperationKind
from kvstore.apply.deep_txn import decode_txn
from kvstore.apply.operations import Operations
from kvstore.apply.receipts import CAPPED, CHANGED, REFUSALS, UNTRACED, Receipt
from kvstore.apply.reply import (
    END,
    KVS_FIELD,
    PREV_KVS_FIELD,
    DeferredRead,
    Outcome,
    Part,
    Reply,
    operation_header,
)
from kvstore.apply.requests import range_query
from kvstore.apply.slicing import Sliced
from kvstore.base.errors import CapExceeded, ResultUnavailable
from kvstore.base.key_range import KeyRange
from kvstore.mvcc import RangeQuery
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import varint_field

_RESPONSES = rpc_pb2.TxnResponse.RESPONSES_FIELD_NUMBER
_Op = rpc_pb2.ResponseOp


def first_outcome(receipt: Receipt, kind: int, request: bytes, on: Operations) -> Sliced[Outcome]:
    """Return the outcome that `request` had when it left `receipt`. Nothing is written."""
    if receipt.status in REFUSALS:
        return REFUSALS[receipt.status]()
    if receipt.status == CAPPED:
        return CapExceeded(bytes(receipt.trace).decode())
    if not on.is_awaited:
        return Reply(receipt.revision, b"")
    if receipt.status == UNTRACED:
        return ResultUnavailable()
    execution = _Execution(receipt, on)
    parts: list[Part] = [b""]
    if kind == OperationKind.PUT:
        parts = execution.put(rpc_pb2.PutRequest.FromString(request))
    elif kind == OperationKind.DELETE_RANGE:
        parts = execution.delete(rpc_pb2.DeleteRangeRequest.FromString(request))
    elif kind == OperationKind.TXN:
        yield from execution.txn(decode_txn(request), parts)
    # Always in parts: plain replies are encoded together, and need ascending revisions for that.
    return Reply(receipt.revision, b"", parts) if execution.is_readable else ResultUnavailable()


class _Execution:
    """Follows a request along its trace, and counts the changes that each read has seen."""

    def __init__(self, receipt: Receipt, on: Operations) -> None:
        self.is_readable = True
        self._on = on
        self._trace = iter(receipt.trace)  # it runs out only if a client has forged the CRC
        self._before = receipt.revision - (receipt.status == CHANGED)
        self._changes = 0

    @property
    def _revision(self) -> int:
        return self._before + (self._changes > 0)

    def put(self, request: rpc_pb2.PutRequest) -> list[Part]:
        query = RangeQuery(keys=KeyRange.single(request.key))
        previous = self._read(query, KVS_FIELD, has_tail=False) if request.prev_kv else b""
        self._changes += 1
        return [previous]

    def delete(self, request: rpc_pb2.DeleteRangeRequest) -> list[Part]:
        deleted = next(self._trace, 0)
        parts: list[Part] = [varint_field(2, deleted)]
        if deleted and request.prev_kv:
            query = RangeQuery(keys=KeyRange.of(request.key, request.range_end))
            parts.append(self._read(query, PREV_KVS_FIELD, has_tail=False))
        self._changes += deleted
        return parts

    def txn(self, request: rpc_pb2.TxnRequest, parts: list[Part]) -> Sliced[None]:
        succeeded = next(self._trace, 0)
        parts.append(varint_field(2, succeeded))
        for operation in request.success if succeeded else request.failure:
            if operation.HasField("request_txn"):
                parts += (_RESPONSES, _Op.RESPONSE_TXN_FIELD_NUMBER, operation_header(0))
                yield from self.txn(operation.request_txn, parts)
            else:
                number, body = self._step(operation)
                parts += (_RESPONSES, number, operation_header(self._revision), *body)
            parts += (END, END)
            if self._on.meter.is_full():
                yield

    def _step(self, operation: rpc_pb2.RequestOp) -> tuple[int, list[Part]]:
        if operation.HasField("request_put"):
            return _Op.RESPONSE_PUT_FIELD_NUMBER, self.put(operation.request_put)
        if operation.HasField("request_range"):
            read = self._read(range_query(operation.request_range), KVS_FIELD, has_tail=True)
            return _Op.RESPONSE_RANGE_FIELD_NUMBER, [read]
        return _Op.RESPONSE_DELETE_RANGE_FIELD_NUMBER, self.delete(operation.request_delete_range)

    def _read(self, query: RangeQuery, field: int, *, has_tail: bool) -> DeferredRead:
        oldest = query.revision
        if query.revision <= 0:
            oldest, seen = self._before, self._changes or query.changes_seen
            query = replace(query, revision=self._revision, changes_seen=seen)
        writer = self._on.writer
        self.is_readable &= writer.compact_revision <= oldest and query.revision <= writer.revision
        return DeferredRead(query, field, has_tail=has_tail, is_checked=True)
