"""The chunked HTTP response that streams a watch's events (RFC 9112 §7.1)."""

import asyncio
from collections.abc import Mapping

from aiohttp import web

from kvstore_kube.apiserver.endpoints.responses import add_warnings
from kvstore_kube.apiserver.request.negotiation import JSON

BUFFERED_BYTES_MAX = 64 * 1024
"""With this many unsent bytes, direct writes stop and back-pressure applies."""


class EventStream:
    """The response stream of one watch.

    One task writes to the stream, with back-pressure. While that task is idle, the watch cache
    writes new events directly to the transport, so fanning a change out to many watchers wakes no
    task.
    """

    def __init__(
        self, request: web.BaseRequest, headers: Mapping[str, str], *, warning: str = ""
    ) -> None:
        self._request = request
        self._response = web.StreamResponse(headers={"Content-Type": JSON, **headers})
        self._response.headers["Cache-Control"] = "no-cache, private"
        add_warnings(self._response, filter(None, [warning]))
        self._response.enable_chunked_encoding()

    async def begin(self) -> None:
        """Send the response headers."""
        await self._response.prepare(self._request)

    async def write(self, lines: bytes) -> None:
        """Send event lines, waiting if the client is slow to read.

        Raises:
            ConnectionError: the client disconnected.
        """
        await self._response.write(lines)

    def transport(self) -> asyncio.WriteTransport | None:
        """Return the transport for direct writes; None if the client is gone or too slow."""
        transport = self._request.transport
        if (
            transport is None
            or transport.is_closing()
            or transport.get_write_buffer_size() >= BUFFERED_BYTES_MAX
        ):
            return None
        return transport

    async def end(self) -> web.StreamResponse:
        """Send the last chunk, and return the response."""
        await self._response.write_eof()
        return self._response

    @property
    def response(self) -> web.StreamResponse:
        """The underlying response, which may be unfinished."""
        return self._response


def chunk_of(lines: bytes) -> bytes:
    """Frame event lines as one HTTP chunk; empty input gives empty output."""
    return b"%x\r\n%b\r\n" % (len(lines), lines) if lines else b""
