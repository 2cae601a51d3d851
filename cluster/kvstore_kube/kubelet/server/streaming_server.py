"""Serves exec, attach and port-forward over WebSockets and SPDY."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from aiohttp import web

from kvstore_kube.kubelet.runtime.interface import Session
from kvstore_kube.kubelet.server.port_forward import (
    Destination,
    WebSocketForwarder,
    forward_streams,
)
from kvstore_kube.kubelet.server.remote_command import (
    MESSAGE_PROTOCOLS,
    PROTOCOLS,
    ChannelSocket,
    WebSocketChannels,
    run_session,
)
from kvstore_kube.kubelet.server.spdy_connection import (
    EXEC_PROTOCOL,
    FORWARD_PROTOCOL,
    TUNNEL_PROTOCOL,
    SpdyChannels,
    SpdyConnection,
    WebSocketPipe,
)
from kvstore_kube.streaming.takeover import Gone, taken_over

_MESSAGE_BYTES_MAX = 4 << 20
_HEARTBEAT_S = 30.0
_PORT_MAX = 65535
_UPGRADED = (
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"
    b"X-Stream-Protocol-Version: %b\r\n\r\n"
)


@dataclass(frozen=True, slots=True)
class StreamOptions:
    """The streams that a client requested."""

    stdin: bool
    stdout: bool
    stderr: bool
    tty: bool

    def kinds(self) -> set[str]:
        """Return the SPDY stream types that the client will open."""
        flags = {"stdin": self.stdin, "stdout": self.stdout, "stderr": self.stderr and not self.tty}
        return {"error"} | {kind for kind, is_wanted in flags.items() if is_wanted}


def read_stream_options(request: web.Request) -> StreamOptions:
    """Parse the stream options of an exec or attach request.

    Raises:
        web.HTTPBadRequest: no stream is requested.
    """
    flags = [
        request.query.get(name) in ("1", "true") for name in ("input", "output", "error", "tty")
    ]
    if not any(flags[:3]):
        raise web.HTTPBadRequest(text="you must specify at least 1 of stdin, stdout, stderr")
    return StreamOptions(*flags)


async def serve_session(
    request: web.Request, wanted: StreamOptions, process: Session
) -> web.StreamResponse:
    """Upgrade the connection, and run an exec or attach session over it."""
    try:
        if _is_websocket(request):
            socket = _socket(request, PROTOCOLS)
            await socket.prepare(request)
            await run_session(WebSocketChannels(ChannelSocket(socket)), process, stdin=wanted.stdin)
            return socket
        protocol = _spdy_protocol(request, EXEC_PROTOCOL)
        async with taken_over(request) as pipe:
            await pipe.write(_UPGRADED % protocol.encode())
            connection = SpdyConnection(pipe)
            reading = asyncio.ensure_future(connection.run())
            try:
                channels = SpdyChannels(connection, reading)
                if await channels.expect(wanted.kinds() | ({"resize"} if wanted.tty else set())):
                    await run_session(channels, process, stdin=wanted.stdin)
            finally:
                reading.cancel()
                await asyncio.gather(reading, return_exceptions=True)
        return Gone()
    finally:
        process.hang_up()


async def serve_port_forward(request: web.Request, destination: Destination) -> web.StreamResponse:
    """Upgrade the connection, and forward it to a pod's ports."""
    if not _is_websocket(request):
        protocol = _spdy_protocol(request, FORWARD_PROTOCOL)
        async with taken_over(request) as pipe:
            await pipe.write(_UPGRADED % protocol.encode())
            with suppress(ConnectionError):
                await forward_streams(SpdyConnection(pipe), destination)
        return Gone()
    offered = _offered(request)
    if TUNNEL_PROTOCOL in offered:
        socket = _socket(request, (TUNNEL_PROTOCOL,))
        await socket.prepare(request)
        with suppress(ConnectionError):
            await forward_streams(SpdyConnection(WebSocketPipe(socket)), destination)
        return socket
    ports = _ports(request)
    socket = _socket(request, MESSAGE_PROTOCOLS)
    await socket.prepare(request)
    with suppress(ConnectionError):
        await WebSocketForwarder(ChannelSocket(socket), ports, destination).run()
    return socket


def _ports(request: web.Request) -> list[int]:
    texts = ",".join(request.query.getall("port", [])).split(",")
    ports = [int(text) for text in texts if text.isdecimal() and 0 < int(text) <= _PORT_MAX]
    if not ports or len(ports) != len(texts):
        raise web.HTTPBadRequest(text='query parameter "port" must be port numbers')
    return ports


def _is_websocket(request: web.Request) -> bool:
    return request.headers.get("Upgrade", "").lower() == "websocket"


def _offered(request: web.Request) -> list[str]:
    names = ",".join(request.headers.getall("Sec-WebSocket-Protocol", [])).split(",")
    return [name.strip() for name in names if name.strip()]


def _socket(request: web.Request, protocols: Iterable[str]) -> web.WebSocketResponse:
    """Create a WebSocket response that negotiates one of `protocols`, if the client offers any."""
    served, offered = tuple(protocols), _offered(request)
    if offered and not set(served) & set(offered):
        raise web.HTTPForbidden(
            text=f"unable to upgrade: supported protocols are {', '.join(served)}"
        )
    return web.WebSocketResponse(
        protocols=served, heartbeat=_HEARTBEAT_S, max_msg_size=_MESSAGE_BYTES_MAX, compress=False
    )


def _spdy_protocol(request: web.Request, served: str) -> str:
    if not request.headers.get("Upgrade", "").upper().startswith("SPDY/3.1"):
        raise web.HTTPBadRequest(text="Upgrade request required")
    offered = ",".join(request.headers.getall("X-Stream-Protocol-Version", [])).split(",")
    if served not in [protocol.strip() for protocol in offered]:
        raise web.HTTPForbidden(text=f"unable to upgrade: the supported protocol is {served}")
    return served
