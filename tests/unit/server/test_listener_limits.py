"""The client port's timeouts, limits and shutdown, over real sockets."""

import asyncio
import contextlib
import resource
import socket
from collections.abc import Iterator
from types import SimpleNamespace

import grpc
import grpc.aio
import pytest

from kvstore.base.limits import Limits
from kvstore.rpc.load.request_log import RequestLog
from kvstore.server.net.open_files import RESERVED_FROM_CLIENTS
from kvstore.server.net.sockets import listening_sockets
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import (
    END_HEADERS,
    HEADERS,
    PREFACE,
    SETTINGS_ACK,
    Setting,
    frame,
    ping_frame,
    rst_stream_frame,
    settings_frame,
    window_update_frame,
)
from kvstore.wire.meters import Meters
from tests.unit.server.echo_listener import STREAM_HEAD, RawClient, World, until

# --- timeouts and limits


async def test_a_silent_client_is_disconnected_after_the_handshake_timeout(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = await RawClient.connect(world)
    client.writer.write(PREFACE[:7])
    await until(lambda: world.listener.connections_count == 1)
    world.clock.now += 9.0
    world.listener._tick()
    assert world.listener.connections_count == 1
    world.clock.now += 2.0
    world.listener._tick()
    await until(lambda: world.listener.connections_count == 0)
    await client.close()


async def test_a_delayed_handshake_ends_with_the_first_request(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvstore.server.net.listener.HANDSHAKE_DELAY_S", 3600.0)
    world.listener.delays_handshakes = lambda: True
    client = await RawClient.connect(world)
    client.writer.write(PREFACE + settings_frame({}))
    await until(lambda: any(each._first_bytes for each in world.listener._connections))
    assert world.listener.bytes_sent == 0
    client.writer.write(frame(HEADERS, END_HEADERS, 1, STREAM_HEAD))
    await until(lambda: len(world.streams) == 1)
    await client.close()


async def test_pings_too_often_end_in_goaway_and_close(world: World) -> None:
    client = await RawClient.connect(world)
    client.writer.write(PREFACE + settings_frame({}))
    client.writer.write(ping_frame(b"12345678", is_ack=False) * 4)
    assert (await client.rest()).endswith(b"too_many_pings")
    await client.close()


@pytest.fixture
def few_files() -> Iterator[None]:
    """Lower the limit on open files, so that only a few clients fit."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with socket.socket() as last:
        soft = last.fileno() + RESERVED_FROM_CLIENTS + 10
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, limits[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


async def test_clients_are_refused_before_file_descriptors_run_out(
    world: World, few_files: None, caplog: pytest.LogCaptureFixture
) -> None:
    clients = [await RawClient.connect(world) for _ in range(20)]
    for client in clients:
        client.writer.write(PREFACE + settings_frame({}))
    responses = [await client.reader.read(1) for client in clients]

    assert 3 < sum(map(bool, responses)) < 10, "the clients have files, too"
    with contextlib.ExitStack() as files:
        for _ in range(30):
            files.enter_context(socket.socket())
    assert caplog.text.count("refusing connections on client endpoint") == 1

    for client in clients:
        await client.close()
    await until(lambda: world.listener.connections_count == 0)
    client = await RawClient.connect(world)
    client.writer.write(PREFACE + settings_frame({}))
    assert await client.reader.read(1)
    await client.close()


async def test_a_client_that_resets_too_many_streams_is_paused_until_the_next_tick() -> None:
    world = await World(Limits(abandoned_streams_per_s_max=10)).start()
    client = await RawClient.connect(world)
    client.writer.write(PREFACE + settings_frame({}))

    def given_up(first: int) -> bytes:
        return b"".join(
            frame(HEADERS, END_HEADERS, stream, STREAM_HEAD)
            + rst_stream_frame(stream, ErrorCode.CANCEL)
            for stream in range(first, first + 22, 2)
        )

    client.writer.write(given_up(1))
    await until(lambda: len(world.streams) == 11)
    client.writer.write(given_up(23))
    await asyncio.sleep(0.05)
    assert len(world.streams) == 11
    world.clock.now += 1.0
    world.listener._tick()
    await until(lambda: len(world.streams) == 22)
    await client.close()
    await world.listener.close(grace_s=0)


async def test_a_client_that_reads_nothing_for_an_hour_is_waited_for(world: World) -> None:
    client = await RawClient.connect(world)
    client.writer.write(PREFACE + settings_frame({Setting.INITIAL_WINDOW_SIZE: 2**30}))
    client.writer.write(window_update_frame(0, 2**30))
    client.writer.write(frame(HEADERS, END_HEADERS, 1, STREAM_HEAD))
    await until(lambda: len(world.streams) == 1)
    call, size = world.streams[0].call, 30 << 20
    call.send(b"x" * size)
    await until(lambda: 0 < call.unsent_bytes < size)
    for _ in range(70):
        world.clock.now += 60.0
        world.listener._tick()
    assert call.is_open
    received = 0
    while received < size:
        received += len(await client.reader.read(1 << 20))
    await client.close()


@pytest.mark.parametrize("interval_s", [0.0, 10.0])
async def test_silent_clients_are_pinged_unless_the_interval_is_0(interval_s: float) -> None:
    world = World(keepalive_interval_s=interval_s)
    await world.start()
    client = await RawClient.connect(world)
    client.writer.write(PREFACE + settings_frame({}))
    await until(lambda: world.listener.connections_count == 1)
    greeting = await client.reader.readuntil(SETTINGS_ACK)
    assert greeting
    for _ in range(40):
        world.clock.now += 1.0
        world.listener._tick()
        await asyncio.sleep(0)
    assert world.listener.connections_count == (interval_s == 0)
    await client.close()
    await world.listener.close(grace_s=0)


@pytest.mark.skipif(not hasattr(socket, "TCP_KEEPIDLE"), reason="this system lacks TCP_KEEPIDLE")
async def test_tcp_keepalive_is_enabled(world: World) -> None:
    client = await RawClient.connect(world)
    await until(lambda: world.listener.connections_count == 1)
    connection = next(iter(world.listener._connections))
    assert connection._transport is not None
    sock = connection._transport.get_extra_info("socket")
    assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 30
    assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL) == 30
    await client.close()


async def test_a_port_in_use_is_not_shared(world: World) -> None:
    with pytest.raises(OSError, match="address already in use"):
        listening_sockets("127.0.0.1", world.port)


async def test_bytes_of_grpc_are_counted_both_ways_and_no_others(
    world: World, channel: grpc.aio.Channel
) -> None:
    await channel.unary_unary("/t.Echo/Unary")(b"x" * 1000)
    await channel.close()  # or a pending ping of grpcio could still be counted
    await until(lambda: world.listener.connections_count == 0)
    received, sent = world.listener.bytes_received, world.listener.bytes_sent
    assert received > 1000
    assert sent > 1000

    reader, writer = await asyncio.open_connection("127.0.0.1", world.port)
    writer.write(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
    assert b"HTTP/1.1" in await reader.read()
    writer.close()
    assert (world.listener.bytes_received, world.listener.bytes_sent) == (received, sent)


# --- shutdown


async def test_a_close_lets_calls_in_progress_finish() -> None:
    world = await World().start()
    async with grpc.aio.insecure_channel(world.address) as channel:
        task = asyncio.ensure_future(channel.unary_unary("/t.Echo/Keep")(b""))
        await until(lambda: bool(world.kept))
        closing = asyncio.ensure_future(world.listener.close(grace_s=10.0))
        await asyncio.sleep(0)
        world.kept[0].reply(b"still served")
        assert await task == b"still served"
        await closing
    assert world.listener.connections_count == 0


async def test_only_calls_above_the_threshold_are_logged_as_slow(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def logged(clock):
        meters = Meters(clock.monotonic)
        RequestLog(meters, SimpleNamespace(of_meter=lambda meter: meter.origin.anonymous), None)
        return meters

    world = await World(meters=logged).start()
    async with grpc.aio.insecure_channel(world.address) as channel:
        for number, seconds in enumerate((0.25, 1.5)):
            response = asyncio.ensure_future(channel.unary_unary("/t.Echo/Keep")(b""))
            await until(lambda: len(world.kept) > number)  # noqa: B023  # awaited within this iteration
            world.clock.now += seconds
            world.kept[number].reply(b"")
            await response
    await world.listener.close(grace_s=0)
    (line,) = (vars(record) for record in caplog.records if record.msg == "request stats")
    assert line["response type"] == "/t.Echo/Keep"
    assert line["time spent"] == "1500.000ms"
    assert line["remote"].startswith("127.0.0.1:")


async def test_a_close_aborts_calls_after_the_grace_period() -> None:
    world = await World().start()
    async with grpc.aio.insecure_channel(world.address) as channel:
        stream = channel.stream_stream("/t.Echo/Stream")()
        await stream.write(b"a")
        assert await stream.read() == b"a"
        await world.listener.close(grace_s=0.05)
        assert world.streams[0].is_closed.is_set()
        with pytest.raises(grpc.aio.AioRpcError) as failure:
            await stream.read()
    assert failure.value.code() is grpc.StatusCode.UNAVAILABLE
