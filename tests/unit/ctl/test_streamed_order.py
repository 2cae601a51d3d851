"""`get --stream --sort-by` sorts the streamed keys on the client."""

import pytest

from kvstore.ctl.commands.streamed_order import put_in_order, to_stream
from kvstore.wire.pb import kv_pb2, rpc_pb2

Request = rpc_pb2.RangeRequest
PAIRS = [
    kv_pb2.KeyValue(key=b"a", value=b"2", create_revision=9),
    kv_pb2.KeyValue(key=b"b", value=b"3", create_revision=7),
    kv_pb2.KeyValue(key=b"c", value=b"1", create_revision=8),
]


@pytest.mark.parametrize(
    ("wanted", "keys", "has_more"),
    [
        (Request(), b"abc", False),
        (Request(sort_order=Request.DESCEND), b"cba", False),
        (Request(sort_order=Request.ASCEND, sort_target=Request.CREATE), b"bca", False),
        (Request(sort_order=Request.DESCEND, sort_target=Request.VALUE, limit=2), b"ba", True),
    ],
)
def test_pairs_are_sorted_as_requested(
    wanted: rpc_pb2.RangeRequest, keys: bytes, *, has_more: bool
) -> None:
    reply = rpc_pb2.RangeResponse(kvs=PAIRS, count=3)
    put_in_order(reply, wanted)
    assert b"".join(pair.key for pair in reply.kvs) == keys
    assert reply.more == has_more


def test_the_streamed_request_is_unsorted_and_has_all_that_sorting_needs() -> None:
    wanted = Request(
        key=b"a", limit=1, keys_only=True, sort_order=Request.ASCEND, sort_target=Request.VALUE
    )
    assert to_stream(wanted) == Request(key=b"a")
    reply = rpc_pb2.RangeResponse(kvs=PAIRS)
    put_in_order(reply, wanted)
    assert [(pair.key, pair.value) for pair in reply.kvs] == [(b"c", b"")]


def test_key_order_is_left_to_the_server() -> None:
    wanted = Request(key=b"a", limit=1, keys_only=True, sort_order=Request.ASCEND)
    assert to_stream(wanted) == wanted
