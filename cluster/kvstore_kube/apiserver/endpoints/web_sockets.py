"""Watches and logs over WebSockets, for fabric8 and browsers: each event is a message."""

import asyncio
import base64
from collections.abc import AsyncIterator, Sequence

from aiohttp import WSMsgType, web

HEARTBEAT_S = 30.0
SUBPROTOCOLS = "Sec-WebSocket-Protocol"
_BEARER = "base64url.bearer.authorization.k8s.io."
_BINARY, _BASE64 = "binary.k8s.io", "base64.binary.k8s.io"


def is_web_socket(request: web.BaseRequest) -> bool:
    """Whether the request is a WebSocket upgrade."""
    headers = request.headers
    wants = headers.get("Upgrade", "").lower() == "websocket"
    return wants and "upgrade" in headers.get("Connection", "").lower()


def offered_protocols(request: web.BaseRequest) -> list[str]:
    """Return the subprotocols that the client offers, except the one that carries its token."""
    names = map(str.strip, ",".join(request.headers.getall(SUBPROTOCOLS, [])).split(","))
    return [name for name in names if name and not name.startswith(_BEARER)]


class NoTransport:
    """Stands in for an `EventStream` in a watch over a WebSocket, which allows no direct writes."""

    def transport(self) -> None:
        """Return None, so that every event is queued."""


async def send_events(request: web.BaseRequest, chunks: AsyncIterator[bytes]) -> web.StreamResponse:
    """Send each line of `chunks` as a text message."""

    async def messages() -> AsyncIterator[str]:
        async for chunk in chunks:
            for line in chunk.splitlines(keepends=True):
                yield line.decode()

    return await _send(request, messages(), offered_protocols(request)[:1])


async def send_log(request: web.BaseRequest, chunks: AsyncIterator[bytes]) -> web.StreamResponse:
    """Send an empty message, then the bytes; in base64 if the client wants only text."""
    offered = offered_protocols(request)
    protocol = next((name for name in offered if name in (_BINARY, _BASE64)), "")

    async def messages() -> AsyncIterator[bytes | str]:
        yield b"" if protocol != _BASE64 else ""
        async for chunk in chunks:
            yield chunk if protocol != _BASE64 else base64.b64encode(chunk).decode()

    return await _send(request, messages(), [protocol] if protocol else [])


async def _send(
    request: web.BaseRequest, messages: AsyncIterator[bytes | str], protocols: Sequence[str]
) -> web.StreamResponse:
    """Send messages until they run out or the client closes. Incoming messages are discarded."""
    socket = web.WebSocketResponse(protocols=protocols, heartbeat=HEARTBEAT_S, compress=False)
    await socket.prepare(request)

    async def send() -> None:
        async for message in messages:
            if isinstance(message, str):
                await socket.send_str(message)
            else:
                await socket.send_bytes(message)

    async def receive() -> None:
        while (await socket.receive()).type in (WSMsgType.TEXT, WSMsgType.BINARY):
            pass

    sending, receiving = asyncio.ensure_future(send()), asyncio.ensure_future(receive())
    try:
        await asyncio.wait([sending, receiving], return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in (sending, receiving):
            task.cancel()
        await asyncio.gather(sending, receiving, return_exceptions=True)
    await socket.close()
    return socket
