"""Looks up the keys of a request before it is served: what it would return, or release."""

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from kvstore.apply.requests import range_query
from kvstore.base.errors import RpcError
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import KIB
from kvstore.member.keyspace import Keyspace
from kvstore.mvcc import RangeQuery, decode_key_value
from kvstore.rpc import kv_checks
from kvstore.rpc.table import descriptor_of
from kvstore.wire.pb import rpc_pb2

RANGE_STREAM: Final = "/etcdserverpb.KV/RangeStream"
_MEASURED_BYTES_MAX: Final = 64 * KIB
_MEASURED_RANGES_MAX: Final = 16
_EXAMINED_OPERATIONS_MAX: Final = 256
"""These bound the work that is done twice."""


def expected_bytes(keyspace: Keyspace, path: str, raw: bytes) -> int | None:
    """Return the size of the keys and values that a request would get now, or None if it is large.

    Earlier responses say nothing about it: a client can follow a small request with large ones.
    """
    total = 0
    try:
        for count, query in enumerate(_queries(path, raw)):
            if count == _MEASURED_RANGES_MAX:
                return None
            result = keyspace.view().short_range(query, _MEASURED_BYTES_MAX - total)
            if result is None:
                return None
            total += sum(map(len, result.kvs))
    except (DecodeError, RpcError, _Unmeasured):
        # The handler decides: it can decode deeper transactions, and may see a later revision.
        return None
    return total


def deletes_leased_key(keyspace: Keyspace, path: str, raw: bytes) -> bool:
    """Whether a request deletes one key that has a lease, and otherwise only compares that key."""
    try:
        request = GetMessageClass(descriptor_of(path).input_type).FromString(raw)
    except DecodeError:
        return False  # the handler reports it
    compared: list[rpc_pb2.Compare] = []
    if (
        isinstance(request, rpc_pb2.TxnRequest)
        and len(request.success) == 1
        and not request.failure
    ):
        compared, request = list(request.compare), request.success[0].request_delete_range
    if not isinstance(request, rpc_pb2.DeleteRangeRequest) or request.range_end or request.prev_kv:
        return False
    key = request.key
    if not key or any(compare.range_end or compare.key != key for compare in compared):
        return False
    stored = keyspace.view().key_value(key)
    return stored is not None and decode_key_value(stored).lease != 0


class _Unmeasured(Exception):
    """The request is too long to examine in one step."""


def _queries(path: str, raw: bytes) -> Iterator[RangeQuery]:
    if path in ("/etcdserverpb.KV/Range", RANGE_STREAM):
        yield range_query(kv_checks.parse_range(raw))
    elif path == "/etcdserverpb.KV/Put":
        yield from _replaced(rpc_pb2.PutRequest.FromString(raw))
    elif path == "/etcdserverpb.KV/DeleteRange":
        yield from _deleted(rpc_pb2.DeleteRangeRequest.FromString(raw))
    elif path == "/etcdserverpb.KV/Txn":
        operations = _operations(rpc_pb2.TxnRequest.FromString(raw))
        for operation in islice(operations, _EXAMINED_OPERATIONS_MAX):
            if operation.HasField("request_range"):
                kv_checks.check_range(operation.request_range)
                yield range_query(operation.request_range)
            yield from _replaced(operation.request_put)
            yield from _deleted(operation.request_delete_range)
        if next(operations, None) is not None:
            raise _Unmeasured


def _operations(txn: rpc_pb2.TxnRequest) -> Iterator[rpc_pb2.RequestOp]:
    for operation in chain(txn.success, txn.failure):
        yield operation
        if operation.HasField("request_txn"):
            yield from _operations(operation.request_txn)


def _replaced(put: rpc_pb2.PutRequest) -> Iterator[RangeQuery]:
    if put.prev_kv and put.key:
        yield RangeQuery(keys=KeyRange.single(put.key))


def _deleted(delete: rpc_pb2.DeleteRangeRequest) -> Iterator[RangeQuery]:
    if delete.prev_kv and delete.key:
        yield RangeQuery(keys=KeyRange.of(delete.key, delete.range_end))
