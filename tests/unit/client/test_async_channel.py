"""The asyncio client's channel, against a scripted in-process server."""

import asyncio
import gc
import socket
import weakref
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest
import uvloop

from kvstore.base.errors import Code
from kvstore.client.async_channel import AsyncChannel, _Connection
from kvstore.client.endpoints import Endpoint, Timing, Tls
from kvstore.client.errors import AttemptFailed, was_never_sent
from kvstore.wire.http2 import frames
from kvstore.wire.http2.header_encoder import HeaderEncoder

PATH = "/a.B/C"
REPLY = b"\0\0\0\0\5reply"
TIMING = Timing(connect_timeout_s=5, keepalive_time_s=60)


def headers(number: int, *fields: tuple[bytes, bytes], is_end: bool = False) -> bytes:
    block = HeaderEncoder(()).encode(fields)
    return frames.header_frames(number, block, end_stream=is_end, frame_bytes_max=16_384)


class Server(asyncio.Protocol):
    """Records each chunk of data that it receives."""

    def __init__(self) -> None:
        self.writes: list[bytes] = []
        self.has_received = asyncio.Event()
        self.transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        transport.write(frames.settings_frame({}))

    def data_received(self, data: bytes) -> None:
        self.writes.append(data)
        self.has_received.set()

    async def received(self, wanted: bytes) -> None:
        while wanted not in b"".join(self.writes):
            self.has_received.clear()
            await self.has_received.wait()


@asynccontextmanager
async def connected(timing: Timing = TIMING) -> AsyncIterator[tuple[AsyncChannel, Server]]:
    server = Server()
    listener = await asyncio.get_running_loop().create_server(lambda: server, "127.0.0.1", 0)
    port = listener.sockets[0].getsockname()[1]
    channel = AsyncChannel(Endpoint.parse(f"127.0.0.1:{port}", tls=False), Tls(), timing)
    async with listener:
        try:
            yield channel, server
        finally:
            channel.close()


async def call(channel: AsyncChannel, message: bytes = b"req", timeout_s: float = 5.0) -> bytes:
    stream = await channel.stream(PATH, timeout_s=5.0)  # also limits the dial
    stream.send(message, is_last=True)
    if not await stream.wait(for_end=True, timeout_s=timeout_s):
        stream.cancel()
    return stream.call.reply()


def response(number: int) -> bytes:
    begin = headers(number, (b":status", b"200"))
    data = frames.frame(frames.DATA, 0, number, REPLY)
    return begin + data + headers(number, (b"grpc-status", b"0"), is_end=True)


async def test_calls_of_one_loop_iteration_are_sent_in_one_write() -> None:
    async with connected() as (channel, server):
        first = asyncio.ensure_future(call(channel, b"first"))
        await server.received(b"first")
        server.transport.write(response(1))
        assert await first == b"reply"
        server.writes.clear()
        many = asyncio.gather(*(call(channel, b"call%d" % number) for number in range(20)))
        await server.received(b"call19")
        assert len(server.writes) == 1
        server.transport.write(b"".join(response(number) for number in range(3, 43, 2)))
        assert await many == [b"reply"] * 20


async def test_buffered_messages_are_read_without_yielding_to_the_loop() -> None:
    """Otherwise a watcher of a busy server would fall further behind with every message."""
    async with connected() as (channel, server):
        stream = await channel.stream(PATH)
        stream.send(b"watch")
        await server.received(b"watch")
        begin = headers(1, (b":status", b"200"))
        server.transport.write(begin + frames.frame(frames.DATA, 0, 1, REPLY * 500))
        assert await stream.read() == b"reply"
        iterations: list[None] = []
        asyncio.get_running_loop().call_soon(iterations.append, None)
        assert [await stream.read() for _ in range(499)] == [b"reply"] * 499
        assert not iterations


async def test_canceling_a_stream_wakes_its_reader() -> None:
    async with connected() as (channel, server):
        stream = await channel.stream(PATH)
        stream.send(b"watch")
        await server.received(b"watch")
        asyncio.get_running_loop().call_soon(stream.cancel)
        with pytest.raises(AttemptFailed) as end:
            await stream.read()
        assert end.value.code is Code.CANCELLED


async def test_a_silent_server_fails_the_keepalive() -> None:
    hasty = Timing(connect_timeout_s=5, keepalive_time_s=0.05, keepalive_timeout_s=0.05)
    async with connected(hasty) as (channel, server):
        with pytest.raises(AttemptFailed, match="keepalive") as end:
            await call(channel)
        assert end.value.code is Code.UNAVAILABLE
        assert not was_never_sent(end.value.code, end.value.text)
        assert frames.ping_frame(bytes(8), is_ack=False) in b"".join(server.writes)


async def test_a_call_that_is_given_up_resets_its_stream() -> None:
    async with connected() as (channel, server):
        with pytest.raises(AttemptFailed) as end:
            await call(channel, timeout_s=0.01)
        assert end.value.code is Code.CANCELLED
        await server.received(frames.rst_stream_frame(1, frames.ErrorCode.CANCEL))


async def test_the_next_call_reconnects_after_a_connection_loss() -> None:
    async with connected() as (channel, server):
        lost = asyncio.ensure_future(call(channel))
        await server.received(b"req")
        server.transport.abort()
        with pytest.raises(AttemptFailed) as end:
            await lost
        assert not was_never_sent(end.value.code, end.value.text)
        server.writes.clear()
        again = asyncio.ensure_future(call(channel, b"again"))
        await server.received(b"again")
        server.transport.write(response(1))
        assert await again == b"reply"


async def test_a_connection_failure_is_reported_as_never_sent() -> None:
    async with connected() as (channel, _):
        pass
    with pytest.raises(AttemptFailed) as end:
        await call(channel)
    assert was_never_sent(end.value.code, end.value.text)


async def test_a_finished_stream_is_freed_without_the_garbage_collector() -> None:
    async with connected() as (channel, server):
        stream = await channel.stream(PATH)
        stream.send(b"req", is_last=True)
        await server.received(b"req")
        server.transport.write(response(1))
        assert await stream.read() == b"reply"
        await stream.wait(for_end=True)
        kept = weakref.ref(stream)
        gc.disable()
        try:
            del stream
            assert kept() is None
        finally:
            gc.enable()


async def test_a_call_from_another_event_loop_is_rejected() -> None:
    async with connected() as (channel, _):
        await channel.stream(PATH)
        with pytest.raises(RuntimeError, match="connected in another event loop"):
            await asyncio.to_thread(asyncio.run, call(channel))


class TimerRecordingLoop(uvloop.Loop):
    def __init__(self) -> None:
        super().__init__()
        self.timers: list[asyncio.TimerHandle] = []

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: object, **options: object
    ) -> asyncio.TimerHandle:
        self.timers.append(super().call_later(delay, callback, *args, **options))
        return self.timers[-1]


@pytest.mark.parametrize("iterations", range(1, 7))
def test_a_call_that_is_canceled_while_it_connects_leaves_no_timer(iterations: int) -> None:
    """uvloop closes a socket that has just connected without notifying its protocol."""

    async def cancel_a_call(address: str) -> None:
        channel = AsyncChannel(Endpoint.parse(address, tls=False), Tls(), Timing())
        calling = asyncio.ensure_future(call(channel))
        for _ in range(iterations):
            await asyncio.sleep(0)
        calling.cancel()
        await asyncio.wait([calling])
        assert calling.cancelled()

    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        asyncio.Runner(loop_factory=TimerRecordingLoop) as runner,
    ):
        runner.run(cancel_a_call(f"127.0.0.1:{silent.getsockname()[1]}"))
        assert all(timer.cancelled() for timer in runner.get_loop().timers)


class FragileTransport(asyncio.Transport):
    """Like Python 3.11's TLS transport, which fails in `abort` once it was closed twice."""

    closes = 0

    def write(self, data: bytes | bytearray | memoryview) -> None:
        pass

    def is_closing(self) -> bool:
        return self.closes > 0

    def close(self) -> None:
        self.closes += 1

    def abort(self) -> None:
        assert self.closes < 2


async def test_a_connection_that_is_told_to_go_away_closes_its_transport_once() -> None:
    connection, transport = _Connection(TIMING), FragileTransport()
    connection.connection_made(transport)
    connection.calls.is_closing = True
    connection.data_received(frames.settings_frame({}))
    connection.data_received(frames.settings_frame({}))
    assert transport.closes == 1
    transport.close()  # as asyncio does at the end of the stream
    connection.connection_lost(None)
    assert connection.is_lost


async def test_closing_ends_the_calls_that_are_still_connecting() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = Endpoint.parse(f"127.0.0.1:{silent.getsockname()[1]}", tls=False)
        channel = AsyncChannel(endpoint, Tls(), Timing(timeout_s=3600, connect_timeout_s=3600))
        calls = [asyncio.create_task(channel.stream(PATH)) for _ in range(2)]
        silent.setblocking(False)
        accepted, _ = await asyncio.get_running_loop().sock_accept(silent)
        with accepted:
            channel.close()
            async with asyncio.timeout(5):
                failures = await asyncio.gather(*calls, return_exceptions=True)
    for failure in failures:
        assert isinstance(failure, AttemptFailed)
        assert was_never_sent(failure.code, failure.text)


async def test_a_protocol_error_fails_the_calls_as_possibly_sent() -> None:
    async with connected(Timing()) as (channel, server):
        calling = asyncio.ensure_future(call(channel))
        await server.received(b"req")
        compressed = frames.frame(frames.DATA, 0, 1, b"\1" + REPLY[1:])
        server.transport.write(headers(1, (b":status", b"200")) + compressed)
        with pytest.raises(AttemptFailed, match="compressed message") as end:
            await calling
        assert end.value.code is Code.UNAVAILABLE
        assert not was_never_sent(end.value.code, end.value.text)
