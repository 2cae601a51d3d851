"""Transactions nest as deeply as in etcd, once every member can apply them."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from google.protobuf.message import DecodeError

from kvstore.apply import Outcome, attributes_operation
from kvstore.apply.command import OperationKind
from kvstore.apply.deep_txn import TXN_DEPTH_MAX, decode_deep_txn, decode_txn
from kvstore.base.errors import TooManyOperations
from kvstore.base.ids import MemberId
from kvstore.wire.pb import raft_pb2, rpc_pb2
from kvstore.wire.protobuf import fields, message_field
from tests.support.rpc.hot_path import ME, OTHERS, HotPath

TXN = "/etcdserverpb.KV/Txn"
Run = Callable[[Callable[[HotPath], Awaitable[None]]], None]
PUT = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"deep", value=b"v"))


def nested(depth: int) -> bytes:
    raw = rpc_pb2.TxnRequest(success=[PUT]).SerializeToString()
    for _ in range(depth):
        raw = message_field(2, message_field(4, raw))
    return raw


def last_field(message: bytes) -> bytes:
    value = fields(message)[-1].value
    assert isinstance(value, bytes)
    return value


async def publish(member: HotPath, who: MemberId, depth: int) -> None:
    done: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
    payload = attributes_operation(who, raft_pb2.MemberAttributes(txn_depth_max=depth))
    member.member.propose(OperationKind.MEMBER_ATTRIBUTES, payload, done.set_result)
    await done


def test_127_levels_are_applied_and_128_are_too_many_operations(run: Run) -> None:
    async def test(member: HotPath) -> None:
        for who in (ME, *OTHERS):
            await publish(member, who, TXN_DEPTH_MAX)

        applied, refused, far = await member.calls(TXN, [nested(127), nested(128), nested(5000)])

        response = applied.message
        for _ in range(127):
            response = last_field(last_field(response))
        assert (
            rpc_pb2.TxnResponse.FromString(response).responses[0].response_put.header.revision == 2
        )
        assert refused.refusal == far.refusal == TooManyOperations.message

    run(test)


def test_txn_that_an_older_member_cannot_decode_never_reaches_the_log(
    run: Run,
) -> None:
    async def test(member: HotPath) -> None:
        for who, depth in ((ME, TXN_DEPTH_MAX), (OTHERS[0], TXN_DEPTH_MAX), (OTHERS[1], 0)):
            await publish(member, who, depth)

        applied, refused = await member.calls(TXN, [nested(48), nested(50)])

        assert applied.message
        assert "upgrade or start the other members" in refused.refusal

    run(test)


def test_level_by_level_decoding_matches_the_protobuf_library() -> None:
    compare = rpc_pb2.Compare(key=b"k", version=3)
    inner = rpc_pb2.TxnRequest(compare=[compare], success=[PUT, PUT], failure=[rpc_pb2.RequestOp()])
    empty = rpc_pb2.RequestOp(request_txn=rpc_pb2.TxnRequest())
    request = rpc_pb2.TxnRequest(
        success=[empty, PUT], failure=[rpc_pb2.RequestOp(request_txn=inner)]
    )

    assert decode_deep_txn(request.SerializeToString()) == request


@pytest.mark.parametrize(
    "raw", [nested(60)[:-1], nested(60) + b"\x12\x00" * 10_000], ids=["cut", "wide"]
)
def test_a_deep_transaction_that_is_malformed_or_very_wide_is_not_decoded(raw: bytes) -> None:
    with pytest.raises(DecodeError):
        decode_deep_txn(raw)


@pytest.mark.parametrize(
    ("fixed_size", "applied_as"),
    [
        (b"\x0d\x1a\x02ab", b"\x0a\x04\x1a\x02ab"),
        (b"\x11\x12\x06\x0a\x04abcd", b"\x12\x08\x12\x06\x0a\x04abcd"),
        (b"\x1a\x05\x25\x0a\0\x0a\0", b"\x1a\x06\x22\x04\x0a\0\x0a\0"),
    ],
)
def test_a_fixed_size_field_passes_for_a_message_only_in_the_log(fixed_size, applied_as):
    for _ in range(60):
        fixed_size = message_field(2, message_field(4, fixed_size))
        applied_as = message_field(2, message_field(4, applied_as))

    with pytest.raises(DecodeError, match="wrong wire type"):
        decode_deep_txn(fixed_size)
    assert decode_txn(fixed_size).SerializeToString() == applied_as
