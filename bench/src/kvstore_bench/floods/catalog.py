"""The keys of the flood benchmark, the floods, and the polite client's requests."""

import random
from typing import NamedTuple

from google.protobuf.message import Message

from kvstore.base.key_range import prefix_end
from kvstore.wire.pb import rpc_pb2
from kvstore_bench.drivers import Call
from kvstore_bench.drivers.frames import framed

OPEN_REQUESTS = 16
"""A flood is one connection that keeps this many requests open."""
LIMIT_REQUESTS_PER_S = 200
LIMIT_BYTES_PER_S = 10_000_000
NO_FLOOD = "none"

_LARGE, _SMALL = b"bench/large/", b"bench/small/"
_PUTS_PER_TXN = 100


class Flood(NamedTuple):
    """The request that a flood repeats."""

    title: str
    call: Call


def _call(method: str, request: Message) -> Call:
    return Call(f"/etcdserverpb.KV/{method}", framed(request))


def _list(prefix: bytes) -> rpc_pb2.RangeRequest:
    return rpc_pb2.RangeRequest(key=prefix, range_end=prefix_end(prefix))


def _put(key: bytes, value_bytes: int) -> rpc_pb2.PutRequest:
    return rpc_pb2.PutRequest(key=key, value=random.Random(key).randbytes(value_bytes))


_LIST_IN_TXN = rpc_pb2.TxnRequest(
    success=[
        rpc_pb2.RequestOp(request_put=_put(b"bench/flood", 256)),
        rpc_pb2.RequestOp(request_range=_list(_LARGE)),
    ]
)
FLOODS = {
    "lists": Flood("10 MB lists", _call("Range", _list(_LARGE))),
    "txn-lists": Flood("10 MB lists in writing transactions", _call("Txn", _LIST_IN_TXN)),
    "pages": Flood("lists of 1,000", _call("Range", _list(_SMALL))),
    "puts": Flood("256 KiB puts", _call("Put", _put(b"bench/flood", 256 * 1024))),
}
"""In the order in which they run: the puts come last, because they leave much history."""
POLITE = {
    "get": _call("Range", rpc_pb2.RangeRequest(key=_SMALL + b"00500")),
    "put": _call("Put", _put(b"bench/polite", 256)),
    "list of 1,000": _call("Range", _list(_SMALL)),
}


def filling_calls() -> list[Call]:
    """Return the transactions that write 10,000 values of 1,000 bytes, and 1,000 of 256."""
    operations = [
        rpc_pb2.RequestOp(request_put=_put(b"%b%05d" % (prefix, number), value_bytes))
        for prefix, keys, value_bytes in ((_LARGE, 10_000, 1000), (_SMALL, 1000, 256))
        for number in range(keys)
    ]
    return [
        _call("Txn", rpc_pb2.TxnRequest(success=operations[start : start + _PUTS_PER_TXN]))
        for start in range(0, len(operations), _PUTS_PER_TXN)
    ]
