"""The client port over real sockets, with grpcio and stdlib clients against an echo service."""

import asyncio
import contextlib
import gc
import http.client
import socket
import ssl
import subprocess
from pathlib import Path

import grpc
import grpc.aio
import pytest
import uvloop

from kvstore.server.net.listener import Connection
from kvstore.server.net.sockets import listening_sockets
from kvstore.wire.http2.frames import (
    GOAWAY,
    HEADERS,
    PREFACE,
    PRIORITY,
    frame,
    settings_frame,
)
from kvstore.wire.http2.stream import Stream as OpenStream
from tests.support.ports import free_base_port
from tests.support.timeouts import TIMEOUTS_S
from tests.unit.server.echo_listener import STREAM_HEAD, RawClient, World, until

# --- gRPC


@pytest.mark.parametrize("size", [0, 1, 5_000, 16_379, 100_000, 2_000_000])
async def test_a_unary_call_of_any_size_comes_back(channel: grpc.aio.Channel, size: int) -> None:
    echo = channel.unary_unary("/t.Echo/Unary")
    assert await echo(b"x" * size) == b"x" * size


async def test_many_concurrent_calls_each_get_a_response(channel: grpc.aio.Channel) -> None:
    echo = channel.unary_unary("/t.Echo/Unary")
    requests = [b"%d" % number for number in range(500)]
    assert await asyncio.gather(*(echo(request) for request in requests)) == requests


async def test_metadata_reaches_the_handler(world: World, channel: grpc.aio.Channel) -> None:
    metadata = (("token", "abc"), ("data-bin", b"\0\xff,"))
    await channel.unary_unary("/t.Echo/Unary")(b"", metadata=metadata)
    assert world.metadata[0]["token"] == "abc"
    assert world.metadata[0]["data-bin"] == "\0\xff,"


async def test_gzip_requests_are_read(channel: grpc.aio.Channel) -> None:
    echo = channel.unary_unary("/t.Echo/Unary")
    body = b"compress me " * 1000
    assert await echo(body, compression=grpc.Compression.Gzip) == body


@pytest.mark.parametrize("path", ["/t.Echo/Fail", "/t.Echo/Stream"])
async def test_failures_keep_code_and_text(channel: grpc.aio.Channel, path: str) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as failure:
        await channel.unary_unary(path)(b"fail")
    assert failure.value.code() is grpc.StatusCode.FAILED_PRECONDITION
    assert failure.value.details() == "as asked: ü"


@pytest.mark.parametrize(
    ("path", "body", "code", "text"),
    [
        ("/t.Echo/No", b"", grpc.StatusCode.UNIMPLEMENTED, "unknown method No for service t.Echo"),
        ("/no.No/No", b"", grpc.StatusCode.UNIMPLEMENTED, "unknown service no.No"),
        (
            "/t.Echo/Unary",
            b"x" * 2_097_153,
            grpc.StatusCode.RESOURCE_EXHAUSTED,
            "grpc: received message larger than max (2097153 vs. 2097152)",
        ),
    ],
)
async def test_errors_have_grpc_gos_messages(
    channel: grpc.aio.Channel, path: str, body: bytes, code: grpc.StatusCode, text: str
) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as failure:
        await channel.unary_unary(path)(body)
    assert (failure.value.code(), failure.value.details()) == (code, text)


async def test_a_deadline_ends_the_call_on_both_sides(
    world: World, channel: grpc.aio.Channel
) -> None:
    for timeout_s in TIMEOUTS_S:
        with pytest.raises(grpc.aio.AioRpcError) as failure:
            await channel.unary_unary("/t.Echo/Keep")(b"", timeout=timeout_s)
        assert failure.value.code() is grpc.StatusCode.DEADLINE_EXCEEDED
        if world.kept:  # the call has arrived in time
            break
    call = world.kept[0]
    assert call.timeout_s is not None
    assert 0 < call.timeout_s <= 1.1 * timeout_s  # gRPC rounds the remaining time up
    await until(lambda: not call.is_open)
    call.reply(b"late")


async def test_a_handler_may_respond_in_a_later_loop_iteration(
    world: World, channel: grpc.aio.Channel
) -> None:
    calls = [channel.unary_unary("/t.Echo/Keep")(b"") for _ in range(3)]
    tasks = [asyncio.ensure_future(call) for call in calls]
    await until(lambda: len(world.kept) == 3)
    for number, call in enumerate(reversed(world.kept)):
        call.reply(b"%d" % number)
    assert {await task for task in tasks} == {b"0", b"1", b"2"}


async def test_a_bidirectional_stream_goes_back_and_forth(channel: grpc.aio.Channel) -> None:
    stream = channel.stream_stream("/t.Echo/Stream")()
    for body in (b"a", b"b" * 100_000, b""):
        await stream.write(body)
        assert await stream.read() == body
    await stream.done_writing()
    assert await stream.read() is grpc.aio.EOF
    assert await stream.code() is grpc.StatusCode.OK


@pytest.mark.slow
async def test_a_server_stream_sends_all_its_messages(channel: grpc.aio.Channel) -> None:
    stream = channel.unary_stream("/t.Echo/Stream")(b"many:10000")
    assert [message async for message in stream] == [b"%d" % n for n in range(10_000)]


async def test_a_client_stream_is_collected(channel: grpc.aio.Channel) -> None:
    parts = [b"%d," % number for number in range(1000)]
    assert await channel.stream_unary("/t.Echo/Collect")(iter(parts)) == b"".join(parts)


async def test_a_cancelled_stream_reaches_its_handler(
    world: World, channel: grpc.aio.Channel
) -> None:
    stream = channel.stream_stream("/t.Echo/Stream")()
    await stream.write(b"a")
    assert await stream.read() == b"a"
    stream.cancel()
    async with asyncio.timeout(10):
        await world.streams[0].is_closed.wait()


@pytest.mark.slow
async def test_finished_calls_are_freed_without_the_garbage_collector(
    world: World, channel: grpc.aio.Channel
) -> None:
    """A large message would stay in memory until the collector runs, which is rare."""

    def in_memory() -> set[OpenStream]:
        return {obj for obj in gc.get_objects() if isinstance(obj, OpenStream)}

    gc.collect()
    gc.disable()
    try:
        of_other_tests = in_memory()
        await channel.unary_unary("/t.Echo/Unary")(b"x" * 100_000)  # comes in pieces
        with pytest.raises(grpc.aio.AioRpcError):
            await channel.unary_unary("/t.Echo/Fail")(b"x" * 100_000)
        assert await channel.stream_unary("/t.Echo/Collect")(iter([b"a", b"b"])) == b"ab"
        cancelled = channel.stream_stream("/t.Echo/Stream")()
        await cancelled.write(b"a")
        assert await cancelled.read() == b"a"
        cancelled.cancel()
        async with asyncio.timeout(10):
            await world.streams[-1].is_closed.wait()
        world.streams.clear()
        assert in_memory() <= of_other_tests
    finally:
        gc.enable()


@pytest.mark.slow
@pytest.mark.parametrize(
    "sent",
    [PREFACE + settings_frame({}), b"GET /health HTTP/1.1\r\nHost: test\r\n\r\n"],
    ids=["http2", "http1"],
)
async def test_a_closed_connection_is_freed_without_the_garbage_collector(
    world: World, sent: bytes
) -> None:
    """Collecting thousands of closed connections would stall the event loop."""

    def in_memory() -> int:
        return sum(type(obj) is Connection for obj in gc.get_objects())

    gc.collect()
    gc.disable()
    try:
        of_other_tests = in_memory()
        client = await RawClient.connect(world)
        client.writer.write(sent)
        assert await client.reader.read(1)
        assert in_memory() == of_other_tests + 1
        await client.close()
        await until(lambda: world.listener.connections_count == 0)
        assert in_memory() == of_other_tests
    finally:
        gc.enable()


async def test_a_lost_client_reaches_every_handler(world: World) -> None:
    client = await RawClient.connect(world)
    client.writer.write(PREFACE + settings_frame({}) + frame(HEADERS, 4, 1, STREAM_HEAD))
    await until(lambda: bool(world.streams))
    await client.close()
    async with asyncio.timeout(10):
        await world.streams[0].is_closed.wait()
    assert world.listener.connections_count == 0


async def test_a_client_that_reads_slowly_holds_its_messages_in_its_stream(world: World) -> None:
    client = await RawClient.connect(world)
    client.writer.write(PREFACE + settings_frame({}) + frame(HEADERS, 4, 1, STREAM_HEAD))
    await until(lambda: bool(world.streams))
    call = world.streams[0].call
    for _ in range(100):
        call.send(b"x" * 10_000)
    world.listener.flush()
    assert call.unsent_bytes == 100 * 10_005 - 65_535
    await client.close()
    await until(lambda: not call.is_open)
    assert call.unsent_bytes == 0


async def test_the_synchronous_client_works_too(world: World) -> None:
    def use() -> list[bytes]:
        with grpc.insecure_channel(world.address) as channel:
            echo = channel.unary_unary("/t.Echo/Unary")
            stream = channel.stream_stream("/t.Echo/Stream")
            return [echo(b"sync"), *stream(iter([b"a", b"b"]))]

    assert await asyncio.to_thread(use) == [b"sync", b"a", b"b"]


# --- HTTP


async def test_http1_is_served_on_the_same_port(world: World) -> None:
    def use() -> list[tuple[int, bytes, str | None]]:
        connection = http.client.HTTPConnection("127.0.0.1", world.port)
        responses = []
        for method, target, body in (("GET", "/a?b=c", None), ("POST", "/v3/kv/put", b"x" * 99)):
            connection.request(method, target, body)
            response = connection.getresponse()
            responses.append((response.status, response.read(), response.getheader("x-test")))
        connection.close()
        return responses

    assert await asyncio.to_thread(use) == [
        (200, b"GET /a?b=c ", "1"),
        (200, b"POST /v3/kv/put? " + b"x" * 99, "1"),
    ]


async def test_a_client_of_an_unknown_protocol_is_disconnected(world: World) -> None:
    client = await RawClient.connect(world)
    client.writer.write(b"\x16\x03\x01\x02\x00\x01")
    assert await client.rest() == b""
    await client.close()


@pytest.mark.parametrize("size", [1, 3, 20])
async def test_the_first_bytes_may_come_in_pieces(world: World, size: int) -> None:
    client = await RawClient.connect(world)
    data = PREFACE + settings_frame({}) + frame(PRIORITY, 0, 0, b"12345")
    for start in range(0, len(data), size):
        client.writer.write(data[start : start + size])
        await asyncio.sleep(0)
    assert bytes([0, 0, 0, GOAWAY])[3:] in await client.rest()
    await client.close()


# --- other sockets


async def test_a_unix_socket_is_served(world: World, tmp_path: Path) -> None:
    path = tmp_path / "kv.sock"
    await world.listener.listen_unix(path)
    async with grpc.aio.insecure_channel(f"unix:{path}") as channel:
        assert await channel.unary_unary("/t.Echo/Unary")(b"unix") == b"unix"


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    directory = tmp_path_factory.mktemp("tls")
    key, cert = directory / "key.pem", directory / "cert.pem"
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 "
        f"-subj /CN=localhost -addext subjectAltName=DNS:localhost,IP:127.0.0.1 "
        f"-keyout {key} -out {cert}"
    )
    subprocess.run(command.split(), check=True, capture_output=True)
    return cert, key


@pytest.mark.needs("openssl")
async def test_tls_chooses_the_protocol_by_alpn(certificate: tuple[Path, Path]) -> None:
    cert, key = certificate
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    context.set_alpn_protocols(["h2", "http/1.1"])
    world = await World().start(tls=context)
    credentials = grpc.ssl_channel_credentials(cert.read_bytes())
    async with grpc.aio.secure_channel(f"localhost:{world.port}", credentials) as channel:
        assert await channel.unary_unary("/t.Echo/Unary")(b"x" * 50_000) == b"x" * 50_000

    def use() -> bytes:
        client_context = ssl.create_default_context(cafile=str(cert))
        connection = http.client.HTTPSConnection("127.0.0.1", world.port, context=client_context)
        connection.request("GET", "/health")
        body = connection.getresponse().read()
        connection.close()
        return body

    assert await asyncio.to_thread(use) == b"GET /health? "
    await world.listener.close(grace_s=0)


@pytest.mark.needs("openssl")
async def test_one_port_serves_clients_with_tls_and_without(
    certificate: tuple[Path, Path],
) -> None:
    cert, key = certificate
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    context.set_alpn_protocols(["h2", "http/1.1"])
    world = await World().start()
    port = free_base_port(1)
    sockets = listening_sockets("localhost", port)
    world.listener.listen_tls(sockets, lambda: context, serves_cleartext=True)
    credentials = grpc.ssl_channel_credentials(cert.read_bytes())
    silent = socket.create_connection(("127.0.0.1", port))
    async with (
        grpc.aio.secure_channel(f"localhost:{port}", credentials) as secure,
        grpc.aio.insecure_channel(f"localhost:{port}") as insecure,
    ):
        for channel in (secure, insecure):
            assert await channel.unary_unary("/t.Echo/Unary")(b"x") == b"x"
    await world.listener.close(grace_s=0)
    silent.settimeout(5)
    assert await asyncio.to_thread(silent.recv, 1) == b"", "who said nothing is let go of"
    silent.close()


async def test_nagle_is_off(world: World) -> None:
    client = await RawClient.connect(world)
    await until(lambda: world.listener.connections_count == 1)
    connection = next(iter(world.listener._connections))
    assert connection._transport is not None
    sock = connection._transport.get_extra_info("socket")
    assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    await client.close()


@pytest.mark.parametrize("iterations", range(8))
def test_close_returns_while_a_client_is_connecting(iterations: int) -> None:
    """If its accept is canceled, uvloop closes a socket without notifying the protocol."""

    async def close_after_connecting() -> None:
        world = await World().start()
        with socket.create_connection(("127.0.0.1", world.port), timeout=5) as client:
            for _ in range(iterations):
                await asyncio.sleep(0)
            async with asyncio.timeout(5):
                await world.listener.close(grace_s=0)
            with contextlib.suppress(ConnectionResetError):  # it was still in the backlog
                assert await asyncio.to_thread(client.recv, 1) == b""
        assert world.listener.connections_count == 0

    uvloop.run(close_after_connecting())
