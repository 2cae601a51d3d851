"""Decodes transactions that nest deeper than the protobuf library allows, up to etcd's limit.

The library stops at 100 nested messages, which is 49 transactions. A deeper transaction in the log
would stop a member of an earlier release, so each member publishes the depth that it can apply.
"""

from typing import Final

from google.protobuf.message import DecodeError

from kvstore.base.errors import TooManyOperations
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import MalformedProtobuf, RawField, WireType, fields

TXN_DEPTH_MAX: Final = 128
"""The maximum nesting depth, not counting the outermost transaction; the same as etcd's default."""
_FIELDS_MAX: Final = 8192
"""Bounds the manual decoding, which cannot yield. Each operation has two fields."""

_COMPARE, _SUCCESS, _FAILURE = 1, 2, 3
_REQUEST_TXN: Final = 4
_FIXED_SIZE: Final = (WireType.FIXED32, WireType.FIXED64)


def decode_txn(raw: bytes) -> rpc_pb2.TxnRequest:
    """Decode a TxnRequest from the log; its proposer has validated it."""
    try:
        return rpc_pb2.TxnRequest.FromString(raw)
    except DecodeError:
        return decode_deep_txn(raw, is_logged=True)


def decode_deep_txn(raw: bytes, *, is_logged: bool = False) -> rpc_pb2.TxnRequest:
    """Decode a TxnRequest level by level.

    A fixed-size field in the place of a message is refused, unless the request `is_logged`: earlier
    releases took its bytes for the message, and all members must apply an entry alike.

    Raises:
        DecodeError: the request is malformed, or has too many fields.
        TooManyOperations: the request nests deeper than `TXN_DEPTH_MAX`.
    """
    request = rpc_pb2.TxnRequest()
    pending = [(request, raw, 0)]
    reader = _FieldReader(is_logged=is_logged)
    while pending:
        txn, data, depth = pending.pop()
        if depth > TXN_DEPTH_MAX:
            raise TooManyOperations
        for number, _, value in reader.fields(data):
            if not isinstance(value, bytes):
                continue  # an unknown field
            if number == _COMPARE:
                txn.compare.add().MergeFromString(value)
            elif number in {_SUCCESS, _FAILURE}:
                operation = (txn.success if number == _SUCCESS else txn.failure).add()
                nested = _nested_txn(reader.fields(value))
                if nested is None:
                    operation.MergeFromString(value)
                else:
                    operation.request_txn.SetInParent()
                    pending.append((operation.request_txn, nested, depth + 1))
    return request


def _nested_txn(operation: list[RawField]) -> bytes | None:
    if len(operation) == 1:
        number, _, value = operation[0]
        if number == _REQUEST_TXN and isinstance(value, bytes):
            return value
    return None


class _FieldReader:
    def __init__(self, *, is_logged: bool) -> None:
        self._is_logged = is_logged
        self._spare = _FIELDS_MAX

    def fields(self, data: bytes) -> list[RawField]:
        try:
            parsed = fields(data, self._spare)
        except MalformedProtobuf as error:
            raise DecodeError(str(error)) from error
        self._spare -= len(parsed)
        for number, wire_type, _ in parsed:
            if wire_type in _FIXED_SIZE and number <= _REQUEST_TXN and not self._is_logged:
                raise DecodeError(f"wrong wire type {wire_type} for field {number}")
        return parsed
