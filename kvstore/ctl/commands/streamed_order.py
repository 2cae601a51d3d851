"""`get --stream` with --sort-by or --order: servers stream in the order of keys only."""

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
    """Return the request whose answer `put_in_order` can turn into what is wanted."""
    asked = rpc_pb2.RangeRequest()
    asked.CopyFrom(wanted)
    if _is_sorted(wanted):
        for name in ("sort_order", "sort_target", "limit"):
            asked.ClearField(name)
        asked.keys_only = wanted.keys_only and wanted.sort_target != _Request.VALUE
    return asked


def put_in_order(reply: rpc_pb2.RangeResponse, wanted: rpc_pb2.RangeRequest) -> None:
    """Sort a whole streamed answer, and drop what was not asked for."""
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
    """Say whether the order is not that of keys."""
    return wanted.sort_order == _Request.DESCEND or wanted.sort_target != _Request.KEY
