"""The client side of one HTTP/1.1 exchange, on a connection that the caller owns."""

import asyncio
from collections.abc import AsyncIterator, Mapping

import h11

from kvstore.base.limits import KIB, MIB
from kvstore.wire.http import HttpResponse

BROKEN = (OSError, h11.RemoteProtocolError)
"""The errors of an exchange that the other side or the network caused."""
DOCUMENT_BYTES_MAX = MIB
"""The limit for small responses, such as a status or a member list."""
_READ_BYTES = 64 * KIB


class Exchange:
    """One request and its response. It has no timeout of its own."""

    def __init__(self, reader: asyncio.StreamReader) -> None:
        self._reader = reader
        self._http = h11.Connection(h11.CLIENT)

    def request(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes = b""
    ) -> bytes:
        """Return the bytes to send. `headers` must include `host`.

        Raises:
            h11.LocalProtocolError: the request is not valid in HTTP/1.1.
        """
        fields = {**headers, "content-length": str(len(body)), "connection": "close"}
        head = h11.Request(
            # Our server decodes these as Latin-1, and h11 would encode a str as ASCII.
            method=method.encode("latin-1"),
            target=path,
            headers=[(name.encode(), value.encode("latin-1")) for name, value in fields.items()],
        )
        events = (head, h11.Data(data=body), h11.EndOfMessage())
        return b"".join(self._http.send(event) or b"" for event in events)

    async def head(self) -> HttpResponse:
        """Wait for the response's status and content type."""
        while not isinstance(event := await self._next_event(), h11.Response):
            if not isinstance(event, h11.InformationalResponse):
                raise h11.RemoteProtocolError("the connection was closed")
        content_type = dict(event.headers).get(b"content-type", b"text/plain").decode("latin-1")
        return HttpResponse(status=event.status_code, content_type=content_type)

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the body, after `head`. A truncated body raises `h11.RemoteProtocolError`."""
        while isinstance(event := await self._next_event(), h11.Data):
            yield bytes(event.data)

    async def response(self, bytes_max: int | None = None) -> HttpResponse:
        """Wait for the whole response. One above `bytes_max` raises `h11.RemoteProtocolError`."""
        head = await self.head()
        body = bytearray()
        async for chunk in self.chunks():
            body += chunk
            if bytes_max is not None and len(body) > bytes_max:
                raise h11.RemoteProtocolError(f"the response exceeds {bytes_max} bytes")
        return HttpResponse(status=head.status, body=bytes(body), content_type=head.content_type)

    async def _next_event(self) -> object:
        while (event := self._http.next_event()) is h11.NEED_DATA:
            self._http.receive_data(await self._reader.read(_READ_BYTES))
        return event
