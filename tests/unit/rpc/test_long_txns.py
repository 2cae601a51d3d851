"""Transactions over many keys run in slices, and their responses are streamed."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from kvstore.apply import deferred
from kvstore.base.errors import Code
from kvstore.base.limits import KIB, MIB, Limits
from kvstore.rpc import list_reply, reader_slots
from kvstore.wire.pb.rpc_pb2 import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from tests.support.rpc.metered_member import RECORDS_PER_SLICE, MeteredMember

KV = "/etcdserverpb.KV/"
KEYS = 6000
ALL = RangeRequest(key=b"k", range_end=b"l")
NEWEST = RangeRequest(
    key=b"k", range_end=b"l", limit=1, sort_order=RangeRequest.DESCEND, sort_target=RangeRequest.MOD
)
UNCHANGED = Compare(
    key=b"k", range_end=b"l", target=Compare.MOD, result=Compare.LESS, mod_revision=1 << 40
)
Test = Callable[[MeteredMember], Awaitable[None]]


def put(key: bytes, value: bytes = b"v") -> RequestOp:
    return RequestOp(request_put=PutRequest(key=key, value=value))


def get(request: RangeRequest) -> RequestOp:
    return RequestOp(request_range=request)


def run(directory: Path, test: Test, *, keys: int = KEYS, value: bytes = b"v") -> None:
    async def main() -> None:
        member = MeteredMember(directory, limits=Limits(txn_ops_max=100_000))
        await member.start()
        try:
            puts = [PutRequest(key=b"k%05d" % n, value=value) for n in range(keys)]
            await member.calls(KV + "Put", [put.SerializeToString() for put in puts])
            await test(member)
            assert member.member.keyspace.readers == 0
        finally:
            await member.close()

    asyncio.run(main())


@pytest.mark.slow
def test_no_step_of_a_transaction_visits_all_keys(tmp_path: Path) -> None:
    requests = {
        "a compare": TxnRequest(compare=[UNCHANGED]),
        "a compare of values": TxnRequest(
            compare=[Compare(key=b"k", range_end=b"l", target=Compare.VALUE, value=b"v")]
        ),
        "a compare and a put": TxnRequest(compare=[UNCHANGED], success=[put(b"a")]),
        "the newest key": TxnRequest(success=[get(NEWEST)]),
        "a put and a list": TxnRequest(success=[put(b"a"), get(ALL)]),
        "many puts": TxnRequest(success=[put(b"p%d" % n) for n in range(KEYS // 3)]),
    }

    async def test(member: MeteredMember) -> None:
        for name, request in requests.items():
            (response,), cost = await member.measure(KV + "Txn", [request.SerializeToString()])
            assert response.headers["grpc-status"] == "0", name
            assert cost.work >= KEYS, name
            assert cost.longest_step < 4 * RECORDS_PER_SLICE, name

    run(tmp_path, test)


@pytest.mark.slow
@pytest.mark.parametrize("writes", [False, True])
def test_a_response_of_many_lists_is_not_buffered(tmp_path: Path, *, writes: bool) -> None:
    request = TxnRequest(success=[get(ALL)] * 24 + [put(b"a")] * writes)

    async def test(member: MeteredMember) -> None:
        _, cost = await member.measure(KV + "Txn", [request.SerializeToString()])
        assert cost.response_bytes > 24 * MIB
        assert cost.memory_bytes < 12 * MIB

    run(tmp_path, test, keys=16, value=bytes(64 * KIB))


@pytest.mark.slow
def test_ranges_see_earlier_writes_even_if_the_same_batch_compacts(tmp_path: Path) -> None:
    half = DeleteRangeRequest(key=b"k00000", range_end=b"k01000", prev_kv=True)
    inner = TxnRequest(success=[RequestOp(request_delete_range=half), get(ALL)])
    request = TxnRequest(
        success=[get(ALL), put(b"k99999"), get(ALL), RequestOp(request_txn=inner), put(b"k88888")]
    )

    async def test(member: MeteredMember) -> None:
        (listed,) = await member.calls(KV + "Range", [ALL.SerializeToString()])
        before = RangeResponse.FromString(listed.message)
        compaction = CompactionRequest(revision=before.header.revision + 1, physical=True)
        requests = member.requests(KV + "Txn", [request.SerializeToString()])
        requests += member.requests(KV + "Compact", [compaction.SerializeToString()])

        results = member._responses(await member.round(requests))

        txn, compacted = (results[stream] for stream in sorted(results))
        assert compacted.message
        first, _, second, nested, _ = TxnResponse.FromString(txn.message).responses
        deleted, third = nested.response_txn.responses
        assert first.response_range.kvs == before.kvs
        assert second.response_range.kvs[:-1] == before.kvs[:]
        assert second.response_range.kvs[-1].key == b"k99999"
        assert deleted.response_delete_range.prev_kvs[:] == before.kvs[:1000]
        assert third.response_range.kvs[:] == second.response_range.kvs[1000:]
        assert third.response_range.count == KEYS + 1 - 1000

    run(tmp_path, test)


def test_the_responses_of_one_batch_share_a_reader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reader_slots, "WRITE_READERS_MAX", 1)
    few = RangeRequest(key=b"k00001", range_end=b"k00003")
    request = TxnRequest(success=[put(b"a"), get(few)])

    async def test(member: MeteredMember) -> None:
        results = await member.calls(KV + "Txn", [request.SerializeToString()] * 200)
        responses = [TxnResponse.FromString(result.message).responses[1] for result in results]
        assert {response.response_range.count for response in responses} == {2}

    run(tmp_path, test, keys=5)


def test_without_a_free_reader_the_error_says_that_the_write_was_applied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reader_slots, "WRITE_READERS_MAX", 0)
    delete = DeleteRangeRequest(key=b"k", range_end=b"l", prev_kv=True)

    async def test(member: MeteredMember) -> None:
        (dropped,) = await member.calls(KV + "DeleteRange", [delete.SerializeToString()])
        assert int(dropped.headers["grpc-status"]) == Code.UNAVAILABLE
        assert "was applied" in dropped.refusal
        (again,) = await member.calls(KV + "DeleteRange", [delete.SerializeToString()])
        assert DeleteRangeResponse.FromString(again.message).deleted == 0

    run(tmp_path, test, keys=32, value=bytes(64 * KIB))


def test_the_error_for_an_oversized_response_says_whether_keys_were_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(list_reply, "MESSAGE_BYTES_MAX", MIB)
    monkeypatch.setattr(deferred, "MESSAGE_BYTES_MAX", MIB)
    requests = [TxnRequest(success=[get(ALL)] * 100 + more) for more in ([], [put(b"a")])]

    async def test(member: MeteredMember) -> None:
        results, cost = await member.measure(
            KV + "Txn", [request.SerializeToString() for request in requests]
        )
        codes = [int(response.headers["grpc-status"]) for response in results]
        assert codes == [Code.RESOURCE_EXHAUSTED, Code.UNAVAILABLE]
        assert cost.work < 10 * MIB // KIB

    run(tmp_path, test, keys=32, value=bytes(64 * KIB))


def test_many_reads_of_a_large_value_in_one_batch_all_succeed(tmp_path: Path) -> None:
    value = bytes(512 * KIB)
    request = TxnRequest(success=[put(b"a"), get(RangeRequest(key=b"k00000"))])

    async def test(member: MeteredMember) -> None:
        results = await member.calls(KV + "Txn", [request.SerializeToString()] * 20)
        responses = [TxnResponse.FromString(result.message) for result in results]
        assert [response.header.revision for response in responses] == list(range(3, 23))
        assert {response.responses[1].response_range.kvs[0].value for response in responses} == {
            value
        }

    run(tmp_path, test, keys=1, value=value)
