"""Client-side sorting for `get --stream`, because servers stream in key order only."""

from kvstore.wire.pb import rpc_pb2

_Request = rpc_pb2.RangeRequest
_SORT_BY = {
    _Request.KEY: "key",
    _Request.CREATE: "create_revision",
    _Request.MOD: "mod_revision",
    _Request.VALUE: "value",
    _Request.VERSION: "version",
}


def to_stream(wanted: rpc_pb2.RangeRequest) -> rpc_pb2.RangeRequest:
    """Return the unsorted request whose response `put_in_order` can sort as `wanted` specifies."""
    request = rpc_pb2.RangeRequest()
    request.CopyFrom(wanted)
    if _is_sorted(wanted):
        for name in ("sort_order", "sort_target", "limit"):
            request.ClearField(name)
        request.keys_only = wanted.keys_only and wanted.sort_target != _Request.VALUE
    return request


def put_in_order(reply: rpc_pb2.RangeResponse, wanted: rpc_pb2.RangeRequest) -> None:
    """Sort a complete streamed response, then apply the limit and keys-only options."""
    if not _is_sorted(wanted):
        return
    name = _SORT_BY[wanted.sort_target]
    is_descending = wanted.sort_order == _Request.DESCEND
    reply.kvs.sort(key=lambda pair: getattr(pair, name), reverse=is_descending)
    if 0 < wanted.limit < len(reply.kvs):
        del reply.kvs[wanted.limit :]
        reply.more = True
    if wanted.keys_only:
        for pair in reply.kvs:
            pair.ClearField("value")


def _is_sorted(wanted: rpc_pb2.RangeRequest) -> bool:
    """Whether the request needs an order other than ascending by key."""
    return wanted.sort_order == _Request.DESCEND or wanted.sort_target != _Request.KEY
