"""Relays upgraded connections: forwards the request, then copies bytes both ways.

The protocol does not matter here: WebSocket, SPDY, or whatever both ends agree on.
"""

import asyncio
import ssl
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from aiohttp import web

from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.streaming.takeover import BUFFER_BYTES, Gone, Pipe, relay, taken_over

if TYPE_CHECKING:
    import h11
else:
    h11 = LazyModule("h11")

_DIAL_TIMEOUT_S = 10.0
_REFUSAL_BYTES_MAX = 1000


class BackendUnreachable(Exception):
    """The backend is unreachable, or does not speak HTTP."""


class NotUpgraded(Exception):
    """The backend responded without upgrading the connection."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"{code} {text}")
        self.code = code
        self.text = text


@dataclass(frozen=True, slots=True)
class Destination:
    """The target of a forwarded request."""

    url: str
    """Scheme, host and port."""
    target: str
    """Path and query."""
    tls: ssl.SSLContext | None = None
    server_name: str = ""
    """The TLS server name, if it differs from the host."""


def wants_upgrade(request: web.BaseRequest) -> bool:
    """Whether a client requests an upgrade of its connection."""
    return "upgrade" in request.headers.get("Connection", "").lower()


async def relay_upgrade(
    request: web.BaseRequest, to: Destination, headers: Sequence[tuple[str, str]]
) -> web.StreamResponse:
    """Request the same upgrade from the backend, then copy bytes until either side closes.

    Raises:
        NotReached, NotUpgraded: nothing has been sent to the client yet.
    """
    place = urlsplit(to.url)
    try:
        async with asyncio.timeout(_DIAL_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(
                place.hostname,
                place.port,
                ssl=to.tls,
                server_hostname=to.server_name or None,
                limit=BUFFER_BYTES,
            )
    except (OSError, TimeoutError) as error:
        raise BackendUnreachable(repr(error)) from error
    try:
        server = Pipe(reader, writer)
        host = to.server_name or place.netloc
        upgrade = h11.Request(
            method=request.method, target=to.target, headers=[("Host", host), *headers]
        )
        try:
            handshake = await _upgraded(server, upgrade)
        except OSError as error:
            raise BackendUnreachable(repr(error)) from error
        with suppress(OSError):  # one side has closed, which ends the relay
            async with taken_over(request) as client:
                await client.write(handshake)
                await relay(client, server)
    finally:
        writer.close()
    return Gone()


async def _upgraded(server: Pipe, upgrade: "h11.Request") -> bytes:
    """Send an upgrade request; return the 101 response's headers and any bytes after them.

    Raises:
        NotReached, NotUpgraded: the upgrade failed.
    """
    client = h11.Connection(h11.CLIENT)
    sent = client.send(upgrade)
    assert sent is not None, "a request has bytes"
    await server.write(sent + (client.send(h11.EndOfMessage()) or b""))
    refusal: h11.Response | None = None
    text = b""
    while True:
        try:
            event = client.next_event()
        except h11.RemoteProtocolError as error:
            raise BackendUnreachable(str(error)) from error
        if event is h11.NEED_DATA:
            client.receive_data(await server.read())
        elif isinstance(event, h11.InformationalResponse) and event.status_code == 101:  # noqa: PLR2004 - HTTP
            return _head(event) + client.trailing_data[0]
        elif isinstance(event, h11.Response):
            refusal = event
        elif isinstance(event, h11.Data):
            text = (text + bytes(event.data))[:_REFUSAL_BYTES_MAX]
        elif refusal is not None:
            raise NotUpgraded(refusal.status_code, text.decode(errors="replace"))
        else:
            raise BackendUnreachable("the server closed the connection")


def _head(agreement: "h11.InformationalResponse") -> bytes:
    lines = [b"HTTP/1.1 101 Switching Protocols"]
    lines += [
        b"%b: %b" % (bytes(name), bytes(value)) for name, value in agreement.headers.raw_items()
    ]
    return b"\r\n".join(lines) + b"\r\n\r\n"
