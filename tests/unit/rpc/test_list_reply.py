"""A range response is the same whether it was buffered or streamed."""

import asyncio
import gc
import tracemalloc
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.member import keyspace
from kvstore.mvcc import handoff
from kvstore.rpc import list_reply
from kvstore.rpc.services import kv
from kvstore.wire.http2.frames import rst_stream_frame, window_update_frame
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.hot_path import HotPath

PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
KEYS, VALUE = 1500, b"v" * 900
EVERYTHING = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0")
Run = Callable[[Callable[[HotPath], Awaitable[None]]], None]


@pytest.fixture
def run(tmp_path: Path) -> Run:
    def run(test: Callable[[HotPath], Awaitable[None]]) -> None:
        async def main() -> None:
            member = HotPath(tmp_path)
            await member.start()
            try:
                puts = [rpc_pb2.PutRequest(key=b"%06d" % n, value=VALUE) for n in range(KEYS)]
                await member.calls(PUT, [put.SerializeToString() for put in puts])
                await test(member)
            finally:
                await member.close()

        asyncio.run(main())

    return run


@pytest.fixture
def keeps_little(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(list_reply, "KEPT_BYTES_MAX", 10_000)


async def until(condition: Callable[[], bool]) -> None:
    for _ in range(100_000):
        if condition():
            return
        await asyncio.sleep(0)
    raise AssertionError("it never came")


def queries() -> list[rpc_pb2.RangeRequest]:
    shapes: list[dict[str, int]] = [
        {},
        {"keys_only": 1},
        {"limit": 1200},
        {"revision": 1000},
        {"sort_order": rpc_pb2.RangeRequest.DESCEND},
        {"min_mod_revision": 900},
    ]
    found = []
    for fields in shapes:
        request = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", **fields)  # type: ignore[arg-type]
        found.append(request)
    return found


@pytest.mark.slow
def test_a_streamed_list_equals_a_buffered_one(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(member: HotPath) -> None:
        for query in queries():
            raw = query.SerializeToString()
            (whole,) = await member.calls(RANGE, [raw])
            with monkeypatch.context() as patch:
                patch.setattr(list_reply, "KEPT_BYTES_MAX", 10_000)
                (sent,) = await member.calls(RANGE, [raw])
            assert sent.message == whole.message
            assert rpc_pb2.RangeResponse.FromString(sent.message).count

    run(test)


def test_a_client_that_does_not_read_blocks_only_its_list(run: Run, keeps_little: None) -> None:
    async def test(member: HotPath) -> None:
        http2 = member.connection._http2
        assert http2 is not None
        sender = http2.sender
        sender.drain_mark = limit = member.member.config.limits.watch_unsent_bytes_max // 4
        sender.window = 0  # simulate an exhausted send window
        member.connection.data_received(member.requests(RANGE, [EVERYTHING.SerializeToString()]))
        await until(lambda: sender.queued_bytes > limit)
        for _ in range(100):
            await asyncio.sleep(0)
        assert limit < sender.queued_bytes < limit + 300_000
        assert member.member.keyspace.readers == 1

        response = await member.round(window_update_frame(0, 2**30))
        assert len(response) > KEYS * len(VALUE)
        assert member.member.keyspace.readers == 0

    run(test)


def test_a_disconnect_releases_the_view(run: Run, keeps_little: None) -> None:
    async def test(member: HotPath) -> None:
        http2 = member.connection._http2
        assert http2 is not None
        http2.sender.window = 0
        stream = member._next_stream
        member.connection.data_received(member.requests(RANGE, [EVERYTHING.SerializeToString()]))
        await until(lambda: member.member.keyspace.readers == 1)
        member.connection.data_received(rst_stream_frame(stream, 8))
        await until(lambda: member.member.keyspace.readers == 0)

    run(test)


def readers(member: HotPath) -> int:
    """Return the number of free reader slots."""
    backend = member.member.machine.backend
    assert isinstance(backend, LmdbBackend)
    return len(backend.env.readers().splitlines()) - 1


@pytest.mark.slow
def test_lists_release_their_reader_slots(run: Run, keeps_little: None) -> None:
    async def test(member: HotPath) -> None:
        http2 = member.connection._http2
        assert http2 is not None
        raw = EVERYTHING.SerializeToString()
        gc.disable()
        try:
            for _ in range(20):
                await member.calls(RANGE, [raw])
            window, http2.sender.window = http2.sender.window, 0
            for _ in range(20):  # these clients disconnect halfway
                stream = member._next_stream
                member.connection.data_received(member.requests(RANGE, [raw]))
                await until(lambda: member.member.keyspace.readers == 1)
                member.connection.data_received(rst_stream_frame(stream, 8))
                await until(lambda: member.member.keyspace.readers == 0)
            http2.sender.window = window
            assert readers(member) < 5
        finally:
            gc.enable()

    run(test)


def test_while_no_reader_is_free_long_lists_wait_and_short_ones_are_served(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(keyspace, "CLIENT_READERS_MAX", 1)
    few = rpc_pb2.RangeRequest(key=b"00001", range_end=b"00002")

    async def test(member: HotPath) -> None:
        held = member.member.keyspace.open_view()
        requests = [request.SerializeToString() for request in (EVERYTHING, EVERYTHING, few)]
        member.socket.received.clear()
        member.connection.data_received(member.requests(RANGE, requests))
        await until(lambda: len(member._open_streams) == 2)
        for _ in range(100):
            await asyncio.sleep(0)
        (short,) = member._responses(bytes(member.socket.received)).values()
        assert rpc_pb2.RangeResponse.FromString(short.message).count == 10

        member.member.keyspace.close(held)
        member.scheduler.end_round()
        long = member._responses(await member.round(b"")).values()
        assert [rpc_pb2.RangeResponse.FromString(reply.message).count for reply in long] == [
            KEYS
        ] * 2

    run(test)


@pytest.mark.slow
def test_more_short_lists_than_there_are_readers_are_all_served(run: Run) -> None:
    few = rpc_pb2.RangeRequest(key=b"000001", range_end=b"000003", keys_only=True)

    async def test(member: HotPath) -> None:
        responses = await member.calls(RANGE, [few.SerializeToString()] * 3200)
        assert {rpc_pb2.RangeResponse.FromString(reply.message).count for reply in responses} == {2}

    run(test)


@pytest.mark.slow
def test_a_sent_list_is_freed_without_the_garbage_collector(run: Run) -> None:
    async def test(member: HotPath) -> None:
        async def traced_after(lists: int) -> int:
            for _ in range(lists):
                await member.calls(RANGE, [EVERYTHING.SerializeToString()])
            return tracemalloc.get_traced_memory()[0]

        gc.disable()
        tracemalloc.start()
        try:
            before = await traced_after(2)
            assert await traced_after(10) < before + KEYS * len(VALUE)
        finally:
            tracemalloc.stop()
            gc.enable()

    run(test)


def test_a_stalled_client_times_out_and_releases_the_view(run: Run, keeps_little: None) -> None:
    async def test(member: HotPath) -> None:
        http2 = member.connection._http2
        assert http2 is not None
        sender = http2.sender
        sender.drain_mark = member.member.config.limits.watch_unsent_bytes_max // 4
        window, sender.window = sender.window, 0
        member.connection.data_received(member.requests(RANGE, [EVERYTHING.SerializeToString()]))
        await until(lambda: sender.queued_bytes > sender.drain_mark)
        for minutes, readers in ((9, 1), (4, 0)):
            for _ in range(minutes):
                await asyncio.sleep(0)
                member.clock.advance(60.0)
                member.scheduler.end_round()
            assert member.member.keyspace.readers == readers

        sender.window = window
        response = await member.round(window_update_frame(0, 1))
        assert b"stopped reading the response" in response

    run(test)


@pytest.mark.parametrize("fields", [{"limit": 10}, {"count_only": True}])
def test_counting_many_keys_does_not_block_other_requests(
    run: Run, fields: dict[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kv, "SHORT_SLICES", 2)
    monkeypatch.setattr(handoff, "WORK_MAX", 256)
    monkeypatch.setattr(list_reply, "EMPTY_SLICES_MAX", 1)
    page = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", serializable=True, **fields)  # type: ignore[arg-type]
    key = rpc_pb2.RangeRequest(key=b"000001", serializable=True)

    async def test(member: HotPath) -> None:
        requests = [
            member.requests(RANGE, [request.SerializeToString()]) for request in (page, key)
        ]
        responses = [*member._responses(await member.round(b"".join(requests))).values()]
        found = [rpc_pb2.RangeResponse.FromString(response.message) for response in responses]
        # The response to the later request arrives first.
        assert [response.count for response in found] == [1, KEYS]
        assert len(found[1].kvs) == fields.get("limit", 0)

    run(test)
