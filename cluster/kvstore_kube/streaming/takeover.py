"""Hijacks a request's socket from the HTTP server, for protocol upgrades."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from aiohttp import web

BUFFER_BYTES = 64 * 1024


class Pipe:
    """A bidirectional byte stream: one side of a relay."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def read(self) -> bytes:
        """Return the next available bytes; empty at EOF."""
        return await self._reader.read(BUFFER_BYTES)

    async def write(self, data: bytes) -> None:
        """Send bytes, waiting while the write buffer is full."""
        self._writer.write(data)
        await self._writer.drain()

    def end(self) -> None:
        """Close the stream after flushing it."""
        self._writer.close()


@asynccontextmanager
async def taken_over(request: web.BaseRequest) -> AsyncIterator[Pipe]:
    """Hijack the socket of `request` for the duration of the block, and close it afterwards.

    The HTTP server stops reading from it, and the handler must return `Gone`. Bytes that the client
    sent before the upgrade are lost, which is safe because all supported protocols wait for the
    response.
    """
    transport, server = request.transport, request.protocol
    if transport is None:
        raise ConnectionResetError("the client disconnected")
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(limit=BUFFER_BYTES, loop=loop)
    protocol = asyncio.StreamReaderProtocol(reader, loop=loop)
    transport.set_protocol(protocol)
    protocol.connection_made(transport)
    transport.resume_reading()
    writer = asyncio.StreamWriter(transport, protocol, reader, loop)
    try:
        yield Pipe(reader, writer)
    finally:
        writer.close()
        server.connection_lost(None)


class Gone(web.StreamResponse):
    """The placeholder response of a handler that hijacked its connection."""

    async def prepare(self, request: web.BaseRequest) -> None:
        """Send nothing: the connection is already closed."""

    async def write_eof(self, data: bytes = b"") -> None:
        """Send nothing."""


async def relay(pipe: Pipe, other: Pipe) -> None:
    """Copy bytes in both directions until either side closes or fails."""

    async def copy(source: Pipe, sink: Pipe) -> None:
        while data := await source.read():
            await sink.write(data)

    copying = [asyncio.ensure_future(copy(pipe, other)), asyncio.ensure_future(copy(other, pipe))]
    try:
        await asyncio.wait(copying, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in copying:
            task.cancel()
        await asyncio.gather(*copying, return_exceptions=True)
