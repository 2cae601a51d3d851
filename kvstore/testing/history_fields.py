"""Translates etcd's messages into the fields of a history. No I/O.

What the checker's model cannot reproduce is left out of a result, and so is not checked. Keys and
values become text, with `surrogateescape` for invalid UTF-8.
"""

from collections.abc import Iterable
from typing import Any

from google.protobuf.message import Message

from kvstore.check import Event, ResponseKind, Watch, WatchResponse
from kvstore.check.json_value import Fields, Json
from kvstore.wire.pb import kv_pb2, rpc_pb2

_OPERATORS = {
    rpc_pb2.Compare.EQUAL: "=",
    rpc_pb2.Compare.NOT_EQUAL: "!=",
    rpc_pb2.Compare.LESS: "<",
    rpc_pb2.Compare.GREATER: ">",
}
_TARGETS = {
    rpc_pb2.Compare.VALUE: "value",
    rpc_pb2.Compare.VERSION: "version",
    rpc_pb2.Compare.CREATE: "create_revision",
    rpc_pb2.Compare.MOD: "mod_revision",
    rpc_pb2.Compare.LEASE: "lease",
}
_KINDS = {
    "request_range": "get",
    "request_put": "put",
    "request_delete_range": "delete",
    "request_txn": "txn",
}
_FILTERS = ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")


def text_of(raw: bytes) -> str:
    """Return a key or a value as a history stores it."""
    return raw.decode("utf-8", "surrogateescape")


def options_set(**options: Any) -> dict[str, Json]:
    """Return the options that are not at their defaults: empty, false or zero."""
    return {name: value for name, value in options.items() if value}


# --- requests


def arguments_of(request: Message) -> dict[str, Json]:
    """Return the arguments of a request on keys or leases."""
    match request:
        case rpc_pb2.RangeRequest():
            return _range(request) | options_set(
                limit=request.limit,
                revision=max(request.revision, 0),
                keys_only=request.keys_only,
                count_only=request.count_only,
                serializable=request.serializable,
                selection=_selection(request),
            )
        case rpc_pb2.PutRequest():
            return {"key": text_of(request.key), "value": text_of(request.value)} | options_set(
                lease=request.lease,
                ignore_value=request.ignore_value,
                ignore_lease=request.ignore_lease,
            )
        case rpc_pb2.DeleteRangeRequest():
            return _range(request)
        case rpc_pb2.TxnRequest():
            return {
                "compare": [_compare(compare) for compare in request.compare],
                "success": [_nested(operation) for operation in request.success],
                "failure": [_nested(operation) for operation in request.failure],
            }
        case rpc_pb2.CompactionRequest():
            return {"revision": request.revision}
        case _:
            lease: Any = request
            is_grant = isinstance(request, rpc_pb2.LeaseGrantRequest)
            return {"id": lease.ID} | ({"ttl": lease.TTL} if is_grant else {})


def _range(
    request: rpc_pb2.RangeRequest | rpc_pb2.DeleteRangeRequest | rpc_pb2.Compare,
) -> dict[str, Json]:
    return {"key": text_of(request.key)} | options_set(range_end=text_of(request.range_end))


def _selection(request: rpc_pb2.RangeRequest) -> str:
    """Describe a read's order and filters for people; the model has neither."""
    words = [f"{name} {number}" for name in _FILTERS if (number := getattr(request, name))]
    if request.sort_target != request.KEY or request.sort_order == request.DESCEND:
        target = request.SortTarget.Name(request.sort_target).lower()
        order = "descending" if request.sort_order == request.DESCEND else "ascending"
        words.append(f"{order} by {target}")
    return ", ".join(words)


def _compare(compare: rpc_pb2.Compare) -> Fields:
    target = _TARGETS[compare.target]
    value = getattr(compare, target)
    return _range(compare) | {
        "target": target,
        "operator": _OPERATORS[compare.result],
        "value": text_of(value) if isinstance(value, bytes) else value,
    }


def _nested(operation: rpc_pb2.RequestOp) -> Fields:
    for field, request in operation.ListFields():
        return {"kind": _KINDS[field.name], **arguments_of(request)}
    return {"kind": "txn"}  # an empty operation does nothing


# --- responses


def result_of(request: Any, response: Any, *, has_revisions: bool) -> Fields:
    """Return the result of a request on keys or leases."""
    if isinstance(response, rpc_pb2.RangeStreamResponse):
        response = response.range_response
    if isinstance(response, rpc_pb2.LeaseKeepAliveResponse):
        return {"ttl": response.TTL}
    if isinstance(response, rpc_pb2.LeaseTimeToLiveResponse):
        # A lease that is overdue still exists, and can be used, until the leader revokes it.
        return {"ttl": max(response.TTL, 0) if response.grantedTTL else response.TTL}
    content = _content(request, response, has_revisions=has_revisions)
    return content | ({"revision": response.header.revision} if has_revisions else {})


def _content(request: Any, response: Any, *, has_revisions: bool) -> dict[str, Json]:
    def key_values(kvs: Iterable[kv_pb2.KeyValue]) -> list[dict[str, Json]]:
        return [_key_value(kv, has_revisions=has_revisions) for kv in kvs]

    match response:
        case rpc_pb2.RangeResponse():
            kvs = sorted(response.kvs, key=lambda kv: kv.key) if _selection(request) else None
            return _read(request, response, key_values(kvs or response.kvs))
        case rpc_pb2.PutResponse() if request.prev_kv:
            has_previous = response.HasField("prev_kv")
            return {"prev_kv": key_values([response.prev_kv])[0] if has_previous else None}
        case rpc_pb2.DeleteRangeResponse():
            previous = {"prev_kvs": key_values(response.prev_kvs)} if request.prev_kv else {}
            return {"deleted": response.deleted, **previous}
        case rpc_pb2.TxnResponse():
            branch = request.success if response.succeeded else request.failure
            responses = [
                _content(_inside(requested), _inside(given), has_revisions=has_revisions)
                for requested, given in zip(branch, response.responses, strict=False)
            ]
            return {"succeeded": response.succeeded, "responses": responses}
        case rpc_pb2.LeaseGrantResponse():
            return {"ttl": response.TTL}
        case _:
            return {}


def _inside(operation: rpc_pb2.RequestOp | rpc_pb2.ResponseOp) -> object:
    return next((message for _, message in operation.ListFields()), None)


def _read(
    request: rpc_pb2.RangeRequest, response: rpc_pb2.RangeResponse, kvs: list[dict[str, Json]]
) -> dict[str, Json]:
    if any(getattr(request, name) for name in _FILTERS):
        return {}
    if request.count_only or (_selection(request) and response.more):
        return {"count": response.count}
    for kv in kvs if request.keys_only else ():
        kv.pop("lease", None)  # etcd 3.7 serves these from its index, which has no leases
    return {"kvs": kvs, "count": response.count, "more": response.more}


def _key_value(kv: kv_pb2.KeyValue, *, has_revisions: bool) -> dict[str, Json]:
    content: dict[str, Json] = {"key": text_of(kv.key), "value": text_of(kv.value)}
    if not has_revisions:
        return content
    return content | {
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
        "lease": kv.lease,
    }


# --- watches


def watch_of(create: rpc_pb2.WatchCreateRequest, *, name: str, client: str) -> Watch:
    """Return the watch that a request creates."""
    return Watch(
        name=name,
        client=client,
        key=text_of(create.key or b"\x00"),
        range_end=text_of(create.range_end),
        start_revision=create.start_revision,
        no_put=create.NOPUT in create.filters,
        no_delete=create.NODELETE in create.filters,
        wants_previous=create.prev_kv,
    )


def watch_response_of(
    response: rpc_pb2.WatchResponse, *, time: float, endpoint: str
) -> WatchResponse:
    """Return a response of a watch, which arrived at `time`."""
    return WatchResponse(
        kind=_kind(response),
        time=time,
        revision=response.header.revision,
        events=tuple(map(_event, response.events)),
        is_fragment=response.fragment,
        compact_revision=response.compact_revision,
        endpoint=endpoint,
    )


def _kind(response: rpc_pb2.WatchResponse) -> ResponseKind:
    if response.canceled:
        return ResponseKind.CANCELED
    if response.created:
        return ResponseKind.CREATED
    return ResponseKind.EVENTS if response.events else ResponseKind.PROGRESS


def _event(event: kv_pb2.Event) -> Event:
    previous: Fields | None = None
    if event.HasField("prev_kv"):
        before = event.prev_kv
        previous = {"value": text_of(before.value), "mod_revision": before.mod_revision}
    return Event(
        key=text_of(event.kv.key),
        revision=event.kv.mod_revision,
        is_delete=event.type == kv_pb2.Event.DELETE,
        value=text_of(event.kv.value),
        create_revision=event.kv.create_revision,
        version=event.kv.version,
        lease=event.kv.lease,
        previous=previous,
    )
