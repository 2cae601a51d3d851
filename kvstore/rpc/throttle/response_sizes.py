"""Predicts the size of a response from the keys that its request names, before it is served."""

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from google.protobuf.message import DecodeError

from kvstore.apply.requests import range_query
from kvstore.base.errors import RpcError
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import KIB
from kvstore.member.keyspace import Keyspace
from kvstore.mvcc import RangeQuery
from kvstore.rpc import kv_checks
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
