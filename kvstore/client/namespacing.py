"""Adds a namespace's prefix to the keys of requests, and removes it from those of responses."""

from collections.abc import Iterable
from dataclasses import replace
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.key_range import ALL_KEYS_FROM, prefix_end
from kvstore.client.calls import Call
from kvstore.wire.pb import kv_pb2, rpc_pb2

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")


def prefixed(call: Call[Reply, Result], prefix: bytes) -> Call[Reply, Result]:
    """Return a copy of `call` that addresses the keys under `prefix`."""
    request = type(call.request)()
    request.CopyFrom(call.request)
    add_prefix(request, prefix)
    return replace(call, request=request)


def add_prefix(request: Message, prefix: bytes) -> None:
    """Move the keys of `request` under `prefix`, in place.

    The empty key stays empty, so that the server rejects it as it does outside of a namespace.
    """
    match request:
        case rpc_pb2.PutRequest():
            request.key = request.key and prefix + request.key
        case rpc_pb2.RangeRequest() | rpc_pb2.DeleteRangeRequest() | rpc_pb2.Compare():
            request.key = request.key and prefix + request.key
            request.range_end = _range_end(request.range_end, prefix)
        case rpc_pb2.WatchRequest() if request.HasField("create_request"):
            create = request.create_request
            create.key = prefix + (create.key or b"\x00")  # as servers read a watch's empty key
            create.range_end = _range_end(create.range_end, prefix)
        case rpc_pb2.TxnRequest():
            for part in (*request.compare, *request.success, *request.failure):
                add_prefix(part, prefix)
        case rpc_pb2.RequestOp():
            for _, operation in request.ListFields():
                add_prefix(operation, prefix)
        case _:
            pass


def _range_end(range_end: bytes, prefix: bytes) -> bytes:
    if range_end == ALL_KEYS_FROM:
        return prefix_end(prefix)
    return range_end and prefix + range_end


def remove_prefix(reply: Message, prefix: bytes) -> None:
    """Make the keys of `reply` relative to `prefix`, in place."""
    match reply:
        case rpc_pb2.RangeResponse():
            _strip(reply.kvs, prefix)
        case rpc_pb2.PutResponse():
            _strip([reply.prev_kv], prefix)
        case rpc_pb2.DeleteRangeResponse():
            _strip(reply.prev_kvs, prefix)
        case rpc_pb2.WatchResponse():
            _strip((kv for event in reply.events for kv in (event.kv, event.prev_kv)), prefix)
        case rpc_pb2.TxnResponse():
            for response in reply.responses:
                remove_prefix(response, prefix)
        case rpc_pb2.ResponseOp() | rpc_pb2.RangeStreamResponse():
            for _, response in reply.ListFields():
                remove_prefix(response, prefix)
        case rpc_pb2.LeaseTimeToLiveResponse():
            # A lease is shared by all namespaces, so it may have keys outside of this one.
            inside = [key for key in reply.keys if key.startswith(prefix) and key != prefix]
            reply.keys[:] = [key[len(prefix) :] for key in inside]
        case _:
            pass


def _strip(kvs: Iterable[kv_pb2.KeyValue], prefix: bytes) -> None:
    for kv in kvs:
        if key := kv.key:  # assigning to an absent message would create it
            kv.key = key[len(prefix) :]
