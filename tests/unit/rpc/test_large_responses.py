"""Every RPC that can return more than the largest HTTP/2 frame does so correctly."""

import asyncio
from pathlib import Path

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.hot_path import HotPath

KV = "/etcdserverpb.KV/"
VALUES, VALUE_BYTES = 17, 1_000_000
FRAME_BYTES_MAX = 2**24
"""The largest length that a frame header can express."""
ALL = rpc_pb2.RangeRequest(key=b"k", range_end=b"l")


@pytest.mark.slow
def test_responses_of_any_length_arrive_intact(tmp_path: Path) -> None:
    async def main() -> None:
        member = HotPath(tmp_path)
        await member.start()

        async def call(path: str, raw: bytes) -> bytes:
            (found,) = await member.calls(path, [raw])
            assert len(found.message) > FRAME_BYTES_MAX, path
            return found.message

        try:
            for number in range(VALUES):
                put = rpc_pb2.PutRequest(key=b"k%02d" % number, value=b"%02d" % number)
                put.value *= VALUE_BYTES // 2
                await member.calls(KV + "Put", [put.SerializeToString()])
            whole = rpc_pb2.RangeResponse.FromString(
                await call(KV + "Range", ALL.SerializeToString())
            )
            assert [kv.value[:2] for kv in whole.kvs] == [b"%02d" % n for n in range(VALUES)]
            page = rpc_pb2.RangeRequest(key=b"k", range_end=b"l", limit=VALUES)
            found = await call(KV + "Range", page.SerializeToString())
            assert rpc_pb2.RangeResponse.FromString(found) == whole
            past = rpc_pb2.RangeRequest(key=b"k", range_end=b"l", revision=VALUES + 1)
            found = await call(KV + "Range", past.SerializeToString())
            assert rpc_pb2.RangeResponse.FromString(found) == whole
            read = rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_range=ALL)])
            txn = rpc_pb2.TxnResponse.FromString(await call(KV + "Txn", read.SerializeToString()))
            assert txn.responses[0].response_range.kvs == whole.kvs
            delete = rpc_pb2.DeleteRangeRequest(key=b"k", range_end=b"l", prev_kv=True)
            deleted = rpc_pb2.DeleteRangeResponse.FromString(
                await call(KV + "DeleteRange", delete.SerializeToString())
            )
            assert deleted.prev_kvs == whole.kvs

            grant = rpc_pb2.LeaseGrantRequest(ID=7, TTL=600).SerializeToString()
            await member.calls("/etcdserverpb.Lease/LeaseGrant", [grant])
            for number in range(VALUES):
                key = b"%02d" % number * (VALUE_BYTES // 2)
                put = rpc_pb2.PutRequest(key=key, lease=7)
                await member.calls(KV + "Put", [put.SerializeToString()])
            time_to_live = rpc_pb2.LeaseTimeToLiveRequest(ID=7, keys=True).SerializeToString()
            held = await call("/etcdserverpb.Lease/LeaseTimeToLive", time_to_live)
            assert len(rpc_pb2.LeaseTimeToLiveResponse.FromString(held).keys) == VALUES
        finally:
            await member.close()

    asyncio.run(main())
