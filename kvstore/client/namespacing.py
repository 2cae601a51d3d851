"""Adds a namespace's prefix to the keys of requests, and removes it from those of responses."""

from collections.abc import Iterable
from typing import Any

from google.protobuf.message import Message

from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange, prefix_end
from kvstore.wire.pb import auth_pb2, kv_pb2, rpc_pb2


def add_prefix(request: Message, prefix: bytes) -> None:
    """Move the keys of `request` under `prefix`, in place.

    The empty key stays empty, so that the server rejects it as it does outside of a namespace.
    """
    match request:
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
        case rpc_pb2.AuthRoleGrantPermissionRequest():
            add_prefix(request.perm, prefix)
        case auth_pb2.Permission() | rpc_pb2.AuthRoleRevokePermissionRequest():
            # All keys of a namespace are granted as its prefix, as `--prefix` would grant them.
            is_from_start = request.key == b"\x00" and request.range_end
            request.key = prefix if is_from_start else request.key and prefix + request.key
            request.range_end = _range_end(request.range_end, prefix)
        case _:
            _prefix_by_name(request, prefix)


def _prefix_by_name(request: Any, prefix: bytes) -> None:
    """Go by the names of the fields, so that no new kind of request escapes its namespace."""
    if getattr(request, "key", b""):
        request.key = prefix + request.key
    if getattr(request, "range_end", b""):
        request.range_end = _range_end(request.range_end, prefix)


def _range_end(range_end: bytes, prefix: bytes) -> bytes:
    if range_end == ALL_KEYS_FROM:
        return prefix_end(prefix)
    return range_end and prefix + range_end


def remove_prefix(reply: Message, prefix: bytes) -> None:  # noqa: C901  # one case per type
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
        case rpc_pb2.AuthRoleGetResponse():
            parts = [_part_inside(permission, prefix) for permission in reply.perm]
            del reply.perm[:]
            reply.perm.extend(part for part in parts if part is not None)
        case _:
            pass


def _part_inside(permission: auth_pb2.Permission, prefix: bytes) -> auth_pb2.Permission | None:
    """Return the part of a permission that is in the namespace, relative to it; None if none."""
    first, space = prefix + b"\x00", KeyRange.of(prefix, prefix_end(prefix))
    keys = KeyRange.of(permission.key, permission.range_end)
    start = max(keys.start, first)
    if start not in keys or start not in space:
        return None
    range_end = b""
    if permission.range_end:
        ends_inside = keys.end is not None and keys.end in space
        range_end = permission.range_end[len(prefix) :] if ends_inside else ALL_KEYS_FROM
    key = start[len(prefix) :]
    return auth_pb2.Permission(permType=permission.permType, key=key, range_end=range_end)


def _strip(kvs: Iterable[kv_pb2.KeyValue], prefix: bytes) -> None:
    for kv in kvs:
        if key := kv.key:  # assigning to an absent message would create it
            kv.key = key[len(prefix) :]
