"""The asyncio transport for `http2_calls`: a reconnecting channel to one endpoint.

Messages sent during one event loop iteration are coalesced into one write. A reader drains buffered
messages without yielding to the loop, which saves a task switch per message.
"""

import asyncio
from typing import cast

from kvstore.base.errors import Code, ProtocolError
from kvstore.client.direct_connection import connect_error_text, host_of, port_of
from kvstore.client.endpoints import Endpoint, Metadata, Timing, Tls
from kvstore.client.errors import AttemptFailed
from kvstore.client.http2_calls import Http2Call, Http2Calls, request_fields
from kvstore.client.tls_context import tls_context

_COMMON_HEADERS = (
    (b"te", b"trailers"),
    (b"content-type", b"application/grpc"),
    (b":path", b"/etcdserverpb.KV/Range"),
    (b":path", b"/etcdserverpb.KV/Txn"),
    (b":path", b"/etcdserverpb.KV/Put"),
)


class AsyncChannel:
    """A channel to one endpoint. Connects on first use, and reconnects after a connection loss."""

    def __init__(self, endpoint: Endpoint, tls: Tls, timing: Timing) -> None:
        self._endpoint = endpoint
        self._timing = timing
        self._tls = tls_context(tls) if endpoint.is_tls else None
        self._is_unix = endpoint.target.startswith("unix:")
        self._host = "localhost" if self._is_unix else host_of(endpoint).decode()
        self._server_name = (tls.server_name or self._host) if self._tls else None
        self._connecting = asyncio.Lock()
        self._connections: list[_Connection] = []
        """New calls use the last connection; the others are draining after a GOAWAY."""

    async def unary(
        self, path: str, request: bytes, *, timeout_s: float, metadata: Metadata, is_stream: bool
    ) -> bytes:
        """Send one request and return its response (the first response, if `is_stream`).

        Raises:
            AttemptFailed: the call timed out or its status is not OK.
        """
        stream = await self.stream(path, timeout_s=timeout_s, metadata=metadata)
        expiry = asyncio.get_running_loop().call_later(timeout_s, stream.expire)
        try:
            stream.send(request, is_last=not is_stream)
            await stream.wait(for_end=not is_stream)
            return stream.call.reply()
        finally:
            expiry.cancel()
            stream.cancel()

    async def stream(
        self, path: str, *, timeout_s: float | None = None, metadata: Metadata = ()
    ) -> "AsyncStream":
        """Start a call. `timeout_s` is sent to the server as `grpc-timeout`.

        Raises:
            AttemptFailed: the endpoint is unreachable.
        """
        connection = self._usable() or await self._ensure_connected(timeout_s)
        fields = request_fields(path, self._endpoint, timeout_s, metadata)
        return AsyncStream(connection, fields)

    def close(self) -> None:
        """Cancel all calls and close the connections."""
        for connection in self._connections:
            connection.lose("Channel closed!", Code.CANCELLED)

    def _usable(self) -> "_Connection | None":
        if self._connections and not self._connections[-1].calls.is_closing:
            return self._connections[-1]
        return None

    async def _ensure_connected(self, timeout_s: float | None) -> "_Connection":
        connect_timeout_s = min(timeout_s or self._timing.timeout_s, self._timing.connect_timeout_s)
        try:
            async with asyncio.timeout(connect_timeout_s), self._connecting:
                connection = self._usable()
                if connection is None:
                    connection = await self._connect()
                    kept = [one for one in self._connections if not one.is_lost]
                    self._connections = [*kept, connection]
                return connection
        except (OSError, ProtocolError) as error:
            text = connect_error_text(self._endpoint, error)
            raise AttemptFailed(Code.UNAVAILABLE, text) from error

    async def _connect(self) -> "_Connection":
        """Connect, and wait for the server's SETTINGS frame."""
        loop = asyncio.get_running_loop()
        connection = _Connection(self._timing)
        if self._is_unix:
            path = self._endpoint.target.removeprefix("unix:")
            await loop.create_unix_connection(
                lambda: connection, path, ssl=self._tls, server_hostname=self._server_name
            )
        else:
            await loop.create_connection(
                lambda: connection,
                self._host,
                port_of(self._endpoint),
                ssl=self._tls,
                server_hostname=self._server_name,
            )
        try:
            error = await connection.has_opened
        except BaseException:
            connection.lose("the connection attempt was canceled")
            raise
        if error is not None:
            raise error
        return connection


class AsyncStream:
    """A call in progress."""

    def __init__(self, connection: "_Connection", fields: tuple[tuple[bytes, bytes], ...]) -> None:
        self._connection = connection
        self._changed: asyncio.Future[None] | None = None
        self.call: Http2Call = connection.calls.call(fields, self._wake)

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        """Queue a message. It is written in this loop iteration if flow control allows."""
        self.call.send(message, is_last=is_last)
        self._connection.flush_soon()

    async def read(self) -> bytes:
        """Return the next message, without yielding to the loop if one is buffered.

        Raises:
            AttemptFailed: the stream has ended. Code OK means that the server closed it normally.
        """
        await self.wait(for_end=False)
        if not self.call.messages:
            assert self.call.end is not None, "waited for a message or the end"
            raise AttemptFailed(*self.call.end)
        message = self.call.take()
        self._connection.flush_soon()
        return message

    async def wait(self, *, for_end: bool) -> None:
        """Wait until the call ends or, unless `for_end`, until a message is available."""
        while self.call.end is None and (for_end or not self.call.messages):
            self._changed = asyncio.get_running_loop().create_future()
            await self._changed

    def expire(self) -> None:
        """Fail the call with DEADLINE_EXCEEDED."""
        self._end(Code.DEADLINE_EXCEEDED, "Deadline Exceeded")

    def cancel(self) -> None:
        """Cancel the call if it is still in progress, and wake its readers."""
        self._end(Code.CANCELLED, "Locally cancelled by application!")

    def _end(self, code: Code, text: str) -> None:
        if self.call.end is None:
            self.call.cancel(code, text)
            self._connection.flush_soon()

    def _wake(self) -> None:
        if self._changed is not None and not self._changed.done():
            self._changed.set_result(None)


class _Connection(asyncio.Protocol):
    """Moves bytes between a socket and an `Http2Calls` state machine."""

    def __init__(self, timing: Timing) -> None:
        self.calls = Http2Calls(_COMMON_HEADERS)
        self._loop = asyncio.get_running_loop()
        self.has_opened: asyncio.Future[Exception | None] = self._loop.create_future()
        """Resolves to None on the server's SETTINGS frame, or to the connection error."""
        self.is_lost = False
        self._timing = timing
        self._transport: asyncio.Transport | None = None
        self._is_flushing = False
        self._has_received = True
        self._watchdog: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._flush()
        self._check_keepalive()

    def data_received(self, data: bytes) -> None:
        self._has_received = True
        try:
            self.calls.receive_data(data)
        except ProtocolError as error:
            self.lose(str(error), error=error)
            return
        if self.calls.is_open and not self.has_opened.done():
            self.has_opened.set_result(None)
        self._flush()

    def connection_lost(self, exc: Exception | None) -> None:
        self.lose(str(exc) if exc else "the server closed the connection", error=exc)

    def flush_soon(self) -> None:
        """Schedule one write of all pending data for the end of this loop iteration."""
        if not self._is_flushing:
            self._is_flushing = True
            self._loop.call_soon(self._flush)

    def lose(
        self, text: str, code: Code = Code.UNAVAILABLE, *, error: Exception | None = None
    ) -> None:
        """Abort the connection and fail all of its calls."""
        self.is_lost = True
        if self._watchdog is not None:
            self._watchdog.cancel()
        if self._transport is not None:
            self._transport.abort()
        if not self.has_opened.done():
            self.has_opened.set_result(error or ConnectionError(text))
        self.calls.fail(code, text)

    def _flush(self) -> None:
        self._is_flushing = False
        assert self._transport is not None, "flushed before connection_made"
        data = self.calls.data_to_send()
        if data and not self._transport.is_closing():
            self._transport.write(data)
        if self.calls.is_closing and self.calls.is_idle:
            self._transport.close()

    def _check_keepalive(self) -> None:
        """Send a keepalive ping if calls are pending and the server has been silent."""
        if not self._has_received and not self.calls.is_idle:
            self.calls.ping()
            self._flush()
            self._watchdog = self._loop.call_later(
                self._timing.keepalive_timeout_s, self._on_keepalive_timeout
            )
            return
        self._has_received = False
        self._watchdog = self._loop.call_later(self._timing.keepalive_time_s, self._check_keepalive)

    def _on_keepalive_timeout(self) -> None:
        if not self._has_received:
            self.lose("keepalive watchdog timeout")
            return
        self._check_keepalive()
