"""Turns the results of a client's methods back into etcd's responses, for a history. No I/O.

`prefix` is the client's namespace, which results lack and a history has.
"""

from typing import Any

from google.protobuf.message import Message

from kvstore.client import values
from kvstore.wire.pb import kv_pb2, rpc_pb2

_OperationResponse = (
    rpc_pb2.RangeResponse | rpc_pb2.PutResponse | rpc_pb2.DeleteRangeResponse | rpc_pb2.TxnResponse
)
_FIELDS: dict[type[Message], str] = {
    rpc_pb2.RangeResponse: "response_range",
    rpc_pb2.PutResponse: "response_put",
    rpc_pb2.DeleteRangeResponse: "response_delete_range",
    rpc_pb2.TxnResponse: "response_txn",
}


def response_of(result: object, kind: type[Message], prefix: bytes) -> Message:
    """Return the response of type `kind` that `result` was decoded from, as far as it shows that.

    Raises:
        TypeError: no method of `Client` returns such a result.
    """
    fields: dict[str, Any]
    match result:
        case values.Header():
            fields = {"header": {"revision": result.revision}}
        case values.KeyValue():
            fields = {"kvs": [_key_value(result, prefix)], "count": 1}
        case None if kind is rpc_pb2.RangeResponse:
            fields = {}
        case values.GrantedLease():
            fields = {"TTL": result.ttl_s}
        case values.LeaseState():
            fields = {"TTL": result.ttl_s, "grantedTTL": result.granted_ttl_s}
        case int() if kind is rpc_pb2.LeaseKeepAliveResponse:
            fields = {"TTL": result}
        case _:
            return _operation(result, prefix)
    return kind(**fields)


def _operation(result: object, prefix: bytes) -> Message:
    response: _OperationResponse
    match result:
        case values.RangeResult():
            kvs = [_key_value(kv, prefix) for kv in result.kvs]
            response = rpc_pb2.RangeResponse(kvs=kvs, more=result.more, count=result.count)
        case values.PutResult():
            previous = None if result.previous is None else _key_value(result.previous, prefix)
            response = rpc_pb2.PutResponse(prev_kv=previous)
        case values.DeleteResult():
            kvs = [_key_value(kv, prefix) for kv in result.previous]
            response = rpc_pb2.DeleteRangeResponse(deleted=result.deleted, prev_kvs=kvs)
        case values.TxnResult():
            response = rpc_pb2.TxnResponse(succeeded=result.succeeded)
            for inner in (_operation(each, prefix) for each in result.results):
                getattr(response.responses.add(), _FIELDS[type(inner)]).CopyFrom(inner)
        case _:
            raise TypeError(
                f"cannot record a {type(result).__name__}: return what Client's method returns, "
                "or record the operation with `call`"
            )
    response.header.revision = result.header.revision
    return response


def _key_value(kv: values.KeyValue, prefix: bytes) -> kv_pb2.KeyValue:
    return kv_pb2.KeyValue(
        key=prefix + kv.key,
        value=kv.value,
        create_revision=kv.create_revision,
        mod_revision=kv.mod_revision,
        version=kv.version,
        lease=kv.lease,
    )
