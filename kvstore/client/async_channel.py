"""The asyncio transport for `http2_calls`: a reconnecting channel to one endpoint.

Messages sent during one event loop iteration are coalesced into one write. A reader drains buffered
messages without yielding to the loop, which saves a task switch per message.
"""

import asyncio
from typing import cast

from kvstore.base import system_calls
from kvstore.base.errors import Code, ProtocolError
from kvstore.client.endpoints import Endpoint, Metadata, Timing, Tls
from kvstore.client.errors import CANCELED, CLOSED, AttemptFailed, connect_failure
from kvstore.client.http2_calls import COMMON_HEADERS, Http2Call, Http2Calls, request_fields
from kvstore.client.liveness import Keepalive
from kvstore.client.tls_context import CurrentTls


class AsyncChannel:
    """A channel to one endpoint. Connects on first use, and reconnects after a connection loss."""

    def __init__(self, endpoint: Endpoint, tls: Tls, timing: Timing) -> None:
        self._endpoint = endpoint
        self._timing = timing
        self._tls = CurrentTls(tls) if endpoint.is_tls else None
        if self._tls is not None:
            self._tls.context()  # invalid settings raise here, instead of being retried
        self._server_name = (tls.server_name or endpoint.host) if self._tls else None
        self._is_closed = False
        self._connecting = asyncio.Lock()
        self._connect_deadlines: list[asyncio.Timeout] = []
        """Those of the calls that wait for a connection."""
        self._connections: list[_Connection] = []
        """New calls use the last connection; the others are draining after a GOAWAY."""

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

    def stream_nowait(self, path: str, metadata: Metadata) -> "AsyncStream | None":
        """Start a call without a timeout, unless that would have to wait for a connection."""
        connection = self._usable()
        if connection is None:
            return None
        return AsyncStream(connection, request_fields(path, self._endpoint, None, metadata))

    def fail_calls(self, path: str, text: str) -> None:
        """Fail all calls of one method with UNAVAILABLE."""
        for connection in self._connections:
            connection.calls.fail_method(path, text)
            connection.flush_soon()

    def close(self) -> None:
        """Cancel all calls and close the connections."""
        self._is_closed = True
        for deadline in self._connect_deadlines:
            if not deadline.expired():
                deadline.reschedule(0)
        for connection in self._connections:
            connection.lose(CLOSED, Code.CANCELLED)

    def abandon(self) -> None:
        """In a forked child, do nothing: the connections belong to the parent's event loop."""

    def _usable(self) -> "_Connection | None":
        if not self._connections or (connection := self._connections[-1]).calls.is_closing:
            return None
        if connection.loop is not asyncio.get_running_loop():
            raise RuntimeError(
                "this AsyncClient is connected in another event loop, such as that of an earlier "
                "asyncio.run(): use `async with AsyncClient(...)` in each loop, or a Client"
            )
        return connection

    async def _ensure_connected(self, timeout_s: float | None) -> "_Connection":
        connect_timeout_s = min(timeout_s or self._timing.timeout_s, self._timing.connect_timeout_s)
        deadline = asyncio.timeout(connect_timeout_s)
        self._connect_deadlines.append(deadline)
        try:
            async with deadline, self._connecting:
                connection = self._usable()
                if connection is None:
                    connection = await self._connect()
                    kept = [conn for conn in self._connections if not conn.is_lost]
                    self._connections = [*kept, connection]
                    if self._is_closed:
                        self.close()
                return connection
        except (OSError, UnicodeError, ProtocolError) as error:
            raise connect_failure(self._endpoint.target, error) from error
        finally:
            self._connect_deadlines.remove(deadline)

    async def _connect(self) -> "_Connection":
        """Connect, and wait for the server's SETTINGS frame."""
        connection = _Connection(self._timing)
        try:
            await self._dial(connection)
            error = await connection.has_opened
        except BaseException:
            # On cancellation, uvloop closes a new socket without notifying its protocol.
            connection.lose("the connection attempt was abandoned")
            raise
        if error is not None:
            raise error
        return connection

    async def _dial(self, connection: "_Connection") -> None:
        loop = asyncio.get_running_loop()
        tls = self._tls.context() if self._tls else None
        if (path := self._endpoint.path) is not None:
            system_calls.unix_family()  # or asyncio would raise a bare NotImplementedError
            await loop.create_unix_connection(
                lambda: connection, path, ssl=tls, server_hostname=self._server_name
            )
        else:
            await loop.create_connection(
                lambda: connection,
                self._endpoint.host,
                self._endpoint.port,
                ssl=tls,
                server_hostname=self._server_name,
            )


def open_channel(endpoint: Endpoint, tls: Tls, timing: Timing, *, use_grpcio: bool) -> AsyncChannel:
    """Return a channel. Unlike the blocking client, this one has only one transport."""
    del use_grpcio
    return AsyncChannel(endpoint, tls, timing)


class AsyncStream:
    """A call in progress."""

    def __init__(self, connection: "_Connection", fields: tuple[tuple[bytes, bytes], ...]) -> None:
        self._connection = connection
        self._changed: asyncio.Future[None] | None = None
        self._is_expired = False
        self.call: Http2Call = connection.calls.call(fields, self._wake)

    @property
    def silent_s(self) -> float:
        """The time since the server last sent anything on this call's connection."""
        return asyncio.get_running_loop().time() - self._connection.keepalive.received_at

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        """Queue a message. It is written in this loop iteration if flow control allows."""
        self.call.send(message, is_last=is_last)
        self._connection.flush_soon()

    def half_close(self) -> None:
        """Tell the server that no message follows."""
        self.call.half_close()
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

    async def wait(self, *, for_end: bool, timeout_s: float | None = None) -> bool:
        """Wait until the call ends or, unless `for_end`, has a message. False on a timeout."""
        if self._is_ready(for_end=for_end):
            return True
        loop = asyncio.get_running_loop()
        self._is_expired = False
        timer = None if timeout_s is None else loop.call_later(timeout_s, self._expire)
        try:
            while not self._is_ready(for_end=for_end):
                if self._is_expired:
                    return False
                self._changed = loop.create_future()
                await self._changed
            return True
        finally:
            if timer is not None:
                timer.cancel()

    def cancel(self) -> None:
        """Cancel the call if it is still in progress, and wake its reader."""
        if self.call.end is None:
            self.call.cancel(Code.CANCELLED, CANCELED)
            self._connection.flush_soon()

    def _is_ready(self, *, for_end: bool) -> bool:
        return self.call.end is not None or (not for_end and bool(self.call.messages))

    def _expire(self) -> None:
        self._is_expired = True
        self._wake()

    def _wake(self) -> None:
        if self._changed is not None and not self._changed.done():
            self._changed.set_result(None)


class _Connection(asyncio.Protocol):
    """Moves bytes between a socket and an `Http2Calls` state machine."""

    def __init__(self, timing: Timing) -> None:
        self.calls = Http2Calls(COMMON_HEADERS)
        self.loop = asyncio.get_running_loop()
        self.has_opened: asyncio.Future[Exception | None] = self.loop.create_future()
        """Resolves to None on the server's SETTINGS frame, or to the connection error."""
        self.is_lost = False
        self.keepalive = Keepalive(self.calls, timing, now=self.loop.time())
        self._transport: asyncio.Transport | None = None
        self._is_flushing = False
        self._is_disconnected = False
        self._watchdog: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._check_keepalive()

    def data_received(self, data: bytes) -> None:
        self.keepalive.received_at = self.loop.time()
        try:
            self.calls.receive_data(data)
        except ProtocolError as error:
            self.lose(str(error), error=error)
            return
        if self.calls.is_open and not self.has_opened.done():
            self.has_opened.set_result(None)
        self._flush()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_disconnected = True
        self.lose(str(exc) if exc else "the server closed the connection", error=exc)

    def flush_soon(self) -> None:
        """Schedule one write of all pending data for the end of this loop iteration."""
        if not self._is_flushing:
            self._is_flushing = True
            self.loop.call_soon(self._flush)

    def lose(
        self, text: str, code: Code = Code.UNAVAILABLE, *, error: Exception | None = None
    ) -> None:
        """Abort the connection and fail all of its calls."""
        self.is_lost = True
        if self._watchdog is not None:
            self._watchdog.cancel()
        if self._transport is not None and not self._is_disconnected:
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
        # Python 3.11 cannot abort a TLS transport that was closed twice.
        if self.calls.is_closing and self.calls.is_idle and not self._transport.is_closing():
            self._transport.close()

    def _check_keepalive(self) -> None:
        try:
            wait_s = self.keepalive.check(self.loop.time())
        except TimeoutError as error:
            self.lose(str(error), error=error)
        else:
            self._watchdog = self.loop.call_later(wait_s, self._check_keepalive)
            self._flush()
