"""The client port: moves bytes between sockets and the protocols of `kvstore.wire`.

One port serves both gRPC and HTTP: the first bytes, or ALPN under TLS, select HTTP/2 or HTTP/1.1.
The responses of one loop iteration go out in one write per connection. All protocol logic is in
`kvstore.wire`; this shell owns the sockets, the timers and the set of connections.
"""

import asyncio
import contextlib
import logging
import socket
import ssl
from collections.abc import Callable, Mapping, Sequence
from enum import Enum
from functools import partial
from pathlib import Path
from typing import Final, cast

from kvstore.base import fast_paths
from kvstore.base.clock import Clock
from kvstore.base.limits import Limits
from kvstore.rpc.call import Method, UnaryMethod
from kvstore.server.net.acceptor import Acceptor, log_rejected, unix_socket
from kvstore.server.net.dated import DatedRespond
from kvstore.server.net.origins import origin_of
from kvstore.server.tls.contexts import name_of
from kvstore.wire.grpc.calls import StreamRoute, UnaryRoute
from kvstore.wire.grpc.dispatch import Dispatcher, OpenHttp, Routes
from kvstore.wire.grpc.fast import FastDispatcher
from kvstore.wire.grpc.replies import FREQUENT
from kvstore.wire.grpc.tallies import Tallies
from kvstore.wire.grpc.turns import StreamTurns
from kvstore.wire.http import HttpHandler, HttpRequest, Respond
from kvstore.wire.http1 import Http1Connection, starts_http1
from kvstore.wire.http2.connection import ServerConnection
from kvstore.wire.http2.exchange import Http2Exchange
from kvstore.wire.http2.fast import FastConnection
from kvstore.wire.http2.frames import PREFACE, is_only_handshake
from kvstore.wire.http2.request_head import RequestHead
from kvstore.wire.http2.sender import Sender
from kvstore.wire.http2.stream import Consumer, Stream
from kvstore.wire.meters import Meters
from kvstore.wire.origin import NO_CONNECTION, Origin

logger = logging.getLogger(__name__)

_CONNECTION: Final[type[ServerConnection]] = (
    FastConnection if fast_paths.ARE_ON else ServerConnection
)
_DISPATCHER: Final[type[Dispatcher]] = FastDispatcher if fast_paths.ARE_ON else Dispatcher

TICK_S: Final = 1.0
_PIECE_BYTES: Final = 2048
"""Above this average size, buffers are written with `writelines` instead of being joined.

Not under TLS, where each buffer would become a record of its own.
"""
KEEPALIVE_INTERVAL_S: Final = 7200.0
KEEPALIVE_TIMEOUT_S: Final = 20.0
"""etcd's --grpc-keepalive-interval and --grpc-keepalive-timeout."""
SHUTDOWN_ROUND_S: Final = 1.0
"""How long a client may take to acknowledge the PING between the two GOAWAYs of a shutdown."""
HANDSHAKE_DELAY_S: Final = 0.5
"""Above the 250 ms after which gRPC tries its next address, and below clients' dial timeouts."""
SOCKET_BUFFER_BYTES: Final = 1 << 20
"""The high-water mark of the write buffer; above it, data stays queued in the streams."""


class Listener:
    """Serves `routes` and `http` on any number of addresses until `close`.

    It must be created and used on the event loop's thread.
    """

    def __init__(  # noqa: PLR0913  # keyword-only settings
        self,
        routes: Mapping[str, Method],
        http: HttpHandler,
        *,
        limits: Limits,
        clock: Clock,
        keepalive_interval_s: float = KEEPALIVE_INTERVAL_S,
        keepalive_timeout_s: float = KEEPALIVE_TIMEOUT_S,
        admits: Callable[[Mapping[str, object] | None], bool] = lambda _: True,
        tallies: Tallies | None = None,
        meters: Meters | None = None,
        delays_handshakes: Callable[[], bool] = lambda: False,
    ) -> None:
        """`admits` decides whether a client with a given verified certificate may connect.

        `tallies` and `meters` count the calls, and may be shared with other listeners. While
        `delays_handshakes`, gRPC clients connect slowly, and so prefer other servers.
        """
        self.delays_handshakes = delays_handshakes
        self.admits = admits
        self.bytes_received = 0
        """Counted for gRPC connections only."""
        self.bytes_sent = 0
        self.limits = limits
        self.clock = clock
        self.keepalive_interval_s = keepalive_interval_s
        self.keepalive_timeout_s = keepalive_timeout_s
        self.pings_clients = keepalive_interval_s > 0 and keepalive_timeout_s > 0
        self.message_bytes_max = limits.request_bytes_max + limits.request_overhead_bytes
        self.routes = Routes(
            {
                path: UnaryRoute(method.handle, method.handle_each, method.only_reads)
                if isinstance(method, UnaryMethod)
                else StreamRoute(method.open)
                for path, method in routes.items()
            },
            tallies,
            meters,
        )
        self._http = http
        self._connections: set[Connection] = set()
        self._to_flush: dict[Connection, None] = {}
        self._ports: list[Acceptor] = []
        self._loop = asyncio.get_running_loop()
        self._is_closing = False
        self._is_empty = asyncio.Event()
        self._tick_timer = self._loop.call_later(TICK_S, self._tick)

    async def listen(self, sockets: Sequence[socket.socket]) -> None:
        """Take ownership of non-blocking listening sockets, and serve on them."""
        self._open(sockets)

    def listen_tls(
        self,
        sockets: Sequence[socket.socket],
        tls: Callable[[], ssl.SSLContext],
        *,
        serves_cleartext: bool = False,
    ) -> None:
        """Like `listen`, but with TLS.

        `tls` returns the context for the next connection. With `serves_cleartext`, clients without
        TLS are served as well.
        """
        self._open(sockets, tls, serves_cleartext=serves_cleartext)

    async def listen_unix(
        self, path: Path, *, tls: Callable[[], ssl.SSLContext] | None = None
    ) -> None:
        """Serve on a Unix socket, replacing a stale socket file."""
        self._open([unix_socket(path)], tls)

    def _open(
        self,
        sockets: Sequence[socket.socket],
        tls: Callable[[], ssl.SSLContext] | None = None,
        *,
        serves_cleartext: bool = False,
    ) -> None:
        self._ports.append(
            Acceptor(
                sockets,
                self._protocol,
                endpoint="client",
                tls=tls,
                handshake_timeout_s=self.limits.handshake_timeout_s,
                serves_cleartext=serves_cleartext,
            )
        )

    def begin_closing(self) -> None:
        """Stop accepting, and ask the clients to disconnect."""
        if self._is_closing:
            return
        self._is_closing = True
        for port in self._ports:
            port.close()
        for connection in list(self._connections):
            connection.begin_shutdown()

    async def close(self, *, grace_s: float = 5.0) -> None:
        """Stop accepting, give clients `grace_s` to finish, then abort their connections."""
        self.begin_closing()
        round_timer = self._loop.call_later(min(SHUTDOWN_ROUND_S, grace_s), self._finish_shutdown)
        if self._connections:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._is_empty.wait(), grace_s)
        round_timer.cancel()
        for connection in list(self._connections):
            connection.abort()
        if self._connections:
            await self._is_empty.wait()
        self._tick_timer.cancel()

    def _finish_shutdown(self) -> None:
        for connection in list(self._connections):
            connection.finish_shutdown()

    def close_revoked(self, revocation: Callable[[ssl.SSLObject], str]) -> None:
        """Abort each TLS connection for which `revocation` returns a reason, with its streams."""
        for connection in list(self._connections):
            connection.close_if_revoked(revocation)

    @property
    def connections_count(self) -> int:
        """The number of connected clients."""
        return len(self._connections)

    def flush(self) -> None:
        """Write all pending output now, instead of at the end of the loop iteration."""
        to_flush, self._to_flush = self._to_flush, {}
        for connection in to_flush:
            try:
                connection.flush()
            except Exception as cause:  # one connection's failure must not affect the others
                connection.fail(cause)

    # --- called by connections

    def flush_soon(self, connection: "Connection") -> None:
        """Flush `connection` at the end of this loop iteration."""
        if not self._to_flush:
            self._loop.call_soon(self.flush)
        self._to_flush[connection] = None

    def admit(self, connection: "Connection") -> bool:
        """Register a new connection; return False if the listener is closing."""
        if self._is_closing:
            return False
        self._connections.add(connection)
        return True

    def leave(self, connection: "Connection") -> None:
        """Unregister a closed connection."""
        self._connections.discard(connection)
        if self._is_closing and not self._connections:
            self._is_empty.set()

    def requests_of(self, sender: Sender, open_http: OpenHttp) -> Dispatcher:
        """Create the dispatcher for one HTTP/2 connection."""
        return _DISPATCHER(sender, self.routes, open_http, message_bytes_max=self.message_bytes_max)

    def serve_http(self, request: HttpRequest, respond: Respond) -> None:
        """Serve a request that is not gRPC."""
        self._http(request, DatedRespond(respond, self.clock))

    def open_http(self, sender: Sender, stream: Stream, head: RequestHead) -> Consumer:
        """Serve a request over HTTP/2 that is not gRPC."""
        return Http2Exchange(
            sender, stream, head, self.serve_http, body_bytes_max=self.body_bytes_max
        )

    @property
    def body_bytes_max(self) -> int:
        """The size limit of an HTTP body; JSON with base64 is larger than the protobuf."""
        return 2 * self.message_bytes_max

    def _protocol(self) -> "Connection":
        return Connection(self)

    def _tick(self) -> None:
        now = self.clock.monotonic()
        for connection in list(self._connections):
            try:
                connection.tick(now)
            except Exception as cause:
                connection.fail(cause)
        self._tick_timer = self._loop.call_later(TICK_S, self._tick)


class Pause(Enum):
    """Why reading from a client is paused."""

    UNREAD_RESPONSES = "unread responses"
    """The client is not reading its responses."""
    RAPID_RESET = "rapid reset"
    """The client resets streams faster than allowed; reading resumes at the next tick."""
    PENDING_INPUT = "pending input"
    """Pipelined HTTP/1.1 requests, or WebSocket or stream messages, are waiting to be served."""


class Connection(asyncio.Protocol):
    """One client connection, which speaks either HTTP/2 or HTTP/1.1."""

    def __init__(self, listener: Listener) -> None:
        self._listener = listener
        self._clock = listener.clock
        self._limits = listener.limits
        self._meters = listener.routes.meters
        self._transport: asyncio.Transport | None = None
        self._http2: ServerConnection | None = None
        self._http1: Http1Connection | None = None
        self._turns: StreamTurns | None = None
        self._first_bytes = b""
        self._handshake_timer: asyncio.TimerHandle | None = None
        self._connected_at = self._clock.monotonic()
        self._is_blocked = False
        """Whether the write buffer is full."""
        self._pauses: set[Pause] = set()
        """The reasons why reading is paused."""
        self._client_name = ""
        """The common name of the client's verified certificate."""
        self._origin: Origin = NO_CONNECTION
        self._tls: ssl.SSLObject | None = None
        self._speaks_grpc = False

    # --- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        if not self._listener.admit(self):
            self._transport.abort()
            return
        self._origin = origin_of(transport)
        sock = transport.get_extra_info("socket")
        if sock is not None and sock.family in {socket.AF_INET, socket.AF_INET6}:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._transport.set_write_buffer_limits(high=SOCKET_BUFFER_BYTES)
        tls = transport.get_extra_info("ssl_object")
        if tls is not None:
            self._secured(tls)

    def data_received(self, data: bytes) -> None:
        http2 = self._http2
        if http2 is not None:
            if self._speaks_grpc:
                self._listener.bytes_received += len(data)
            now = self._clock.monotonic()
            self._meters.begin(now)
            http2.receive(data, now)
            if not http2.accepts_streams and http2.is_finished:
                self._wake()
            elif (
                self._is_blocked
                and http2.sender.queued_bytes > self._limits.connection_unsent_bytes_max
            ):
                self._pause_reading(Pause.UNREAD_RESPONSES)
        elif self._http1 is not None:
            self._http1.receive(data, self._clock.monotonic())
            self._pace(self._http1)
        else:
            self._choose_protocol(self._first_bytes + data)

    def eof_received(self) -> bool:
        if self._http1 is not None:
            self._http1.receive(b"", self._clock.monotonic())
            return not self._http1.is_idle  # a response may still be pending
        return False

    def pause_writing(self) -> None:
        self._is_blocked = True
        if self._http2 is not None:
            self._http2.sender.set_writable(is_writable=False)
        if self._http1 is not None:
            self._http1.set_writable(is_writable=False)

    def resume_writing(self) -> None:
        self._is_blocked = False
        if self._http2 is not None:
            self._http2.sender.set_writable(is_writable=True)
        if self._http1 is not None:
            self._http1.set_writable(is_writable=True)
        self._resume_reading(Pause.UNREAD_RESPONSES)

    def connection_lost(self, exc: Exception | None) -> None:
        del exc  # the reason makes no difference
        self._listener.leave(self)
        if self._handshake_timer is not None:
            self._handshake_timer.cancel()
        if self._http2 is not None:
            self._http2.lost()
        if self._http1 is not None:
            self._http1.lost()
        # Break the reference cycles through this object. Otherwise thousands of closed connections
        # would wait for the garbage collector, which would then stall the event loop.
        self._transport = None
        self._tls = self._turns = None
        self._http2 = None
        self._http1 = None

    # --- called by the listener

    def flush(self) -> None:
        """Write the pending output, and close the connection if the protocol has finished."""
        transport = self._transport
        if transport is None or transport.is_closing():
            return
        if self._http2 is not None:
            pieces = self._http2.sender.take_pieces()
            is_closing = not self._http2.accepts_streams and self._http2.is_finished
        else:
            assert self._http1 is not None
            pieces = [self._http1.take()]
            is_closing = self._http1.is_closing
        if size := sum(map(len, pieces)):
            if self._speaks_grpc:
                self._listener.bytes_sent += size
            if size > _PIECE_BYTES * len(pieces) and self._tls is None:
                transport.writelines(pieces)
            else:
                transport.write(b"".join(pieces))
        if is_closing:
            transport.close()
        elif (http1 := self._http1) is not None:
            http1.flushed()
            self._pace(http1)

    def tick(self, now: float) -> None:
        """Enforce this connection's timeouts."""
        limits = self._limits
        if not self._is_ready() and now - self._connected_at >= limits.handshake_timeout_s:
            self.abort()
            return
        if self._http1 is not None:
            self._http1.tick(
                now,
                stalled_timeout_s=limits.stalled_request_timeout_s,
                idle_timeout_s=limits.idle_http1_timeout_s,
            )
        if self._http2 is not None:
            self._resume_reading(Pause.RAPID_RESET)
            self._http2.tick(now)
            if self._listener.pings_clients and not self._http2.keep_alive(
                now,
                interval_s=self._listener.keepalive_interval_s,
                timeout_s=self._listener.keepalive_timeout_s,
            ):
                self.abort()

    def begin_shutdown(self) -> None:
        """Start a graceful shutdown: ask the client to disconnect."""
        if self._http2 is not None:
            self._http2.begin_shutdown()
        elif self._http1 is not None:
            self._http1.begin_shutdown()
        else:
            self.abort()

    def finish_shutdown(self) -> None:
        """Stop accepting new streams."""
        if self._http2 is not None:
            self._http2.finish_shutdown()

    def close_if_revoked(self, revocation: Callable[[ssl.SSLObject], str]) -> None:
        """Abort the connection if `revocation` returns a reason."""
        if self._tls is None:
            return
        if why := revocation(self._tls):
            log_rejected("client", self._origin.address, why)
            self.abort()

    def fail(self, cause: Exception) -> None:
        """Log an internal error, and abort the connection."""
        logger.error("internal error on a client connection", exc_info=cause)
        self.abort()

    def abort(self) -> None:
        """Close the connection immediately."""
        if self._transport is not None:
            self._transport.abort()

    # --- internals

    def _wake(self) -> None:
        self._listener.flush_soon(self)

    def _secured(self, tls: ssl.SSLObject) -> None:
        """After a handshake, check the client's certificate and choose the protocol."""
        self._tls = tls
        certificate = tls.getpeercert()
        if not self._listener.admits(certificate):
            assert self._transport is not None
            log_rejected("client", self._origin.address, "client certificate authentication failed")
            self._transport.set_protocol(_Discard(self._listener, self))
            self.abort()
            return
        if tls.context.verify_mode is ssl.CERT_REQUIRED:
            self._client_name = name_of(certificate)
        if tls.selected_alpn_protocol() == "h2" and not self._listener.delays_handshakes():
            self._start_http2()

    def _is_ready(self) -> bool:
        if self._http2 is not None:
            return self._http2.is_ready
        return self._http1 is not None and self._http1.is_ready

    def _choose_protocol(self, data: bytes) -> None:
        if len(data) < len(PREFACE) and PREFACE.startswith(data):
            self._first_bytes = data
            return
        if data.startswith(PREFACE):
            # gRPC clients wait for our SETTINGS. Probes and browsers send their request at once.
            if self._listener.delays_handshakes() and is_only_handshake(data):
                self._delay_handshake(data)
                return
            self._start_http2()
        else:
            is_http1 = starts_http1(data)
            if is_http1 is None:
                self._first_bytes = data
                return
            if not is_http1:
                self.abort()
                return
            self._http1 = Http1Connection(
                self._listener.serve_http,
                body_bytes_max=self._listener.body_bytes_max,
                header_bytes_max=self._limits.header_list_bytes_max,
                wake=self._wake,
                client_name=self._client_name,
                origin=self._origin,
                is_secure=self._tls is not None,
            )
        self._first_bytes = b""
        self.data_received(data)

    def _delay_handshake(self, data: bytes) -> None:
        self._first_bytes = data
        if self._handshake_timer is None:
            loop = asyncio.get_running_loop()
            self._handshake_timer = loop.call_later(HANDSHAKE_DELAY_S, self._finish_handshake)

    def _finish_handshake(self) -> None:
        if self._http2 is None:
            data, self._first_bytes = self._first_bytes, b""
            self._start_http2()
            self.data_received(data)

    def _start_http2(self) -> None:
        self._speaks_grpc = True
        self._http2 = _CONNECTION(
            self._dispatcher,
            limits=self._limits,
            frequent=FREQUENT,
            wake=self._wake,
            throttle=partial(self._pause_reading, Pause.RAPID_RESET),
            now=self._clock.monotonic(),
        )
        self._http2.sender.client_name = self._client_name
        self._http2.sender.is_secure = self._tls is not None
        self._http2.sender.origin = self._origin

    def _dispatcher(self, sender: Sender) -> Dispatcher:
        dispatcher = self._listener.requests_of(sender, self._open_http)
        self._turns = dispatcher.turns
        self._turns.on_backlog = self._await_turn
        return dispatcher

    def _await_turn(self) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        self._pause_reading(Pause.PENDING_INPUT)
        asyncio.get_running_loop().call_soon(self._take_turn)

    def _take_turn(self) -> None:
        try:
            if self._turns is not None and self._turns.take_turn():
                self._await_turn()
            else:
                self._resume_reading(Pause.PENDING_INPUT)
        except Exception as cause:  # or the connection would stay paused
            self.fail(cause)

    def _open_http(self, sender: Sender, stream: Stream, head: RequestHead) -> Consumer:
        self._speaks_grpc = False
        return self._listener.open_http(sender, stream, head)

    def _pace(self, http1: Http1Connection) -> None:
        """Pause reading while `http1` is backed up; HTTP/1.1 has no flow control."""
        if self._transport is None or self._transport.is_closing():
            return
        if http1.wants_input:
            self._resume_reading(Pause.PENDING_INPUT)
        else:
            self._pause_reading(Pause.PENDING_INPUT)

    def _pause_reading(self, why: "Pause") -> None:
        assert self._transport is not None
        if not self._pauses:
            self._transport.pause_reading()
        self._pauses.add(why)

    def _resume_reading(self, why: "Pause") -> None:
        """Clear one reason for pausing, and resume reading if it was the last."""
        if why in self._pauses:
            self._pauses.remove(why)
            if not self._pauses and self._transport is not None:
                self._transport.resume_reading()


class _Discard(asyncio.Protocol):
    """Discards the data that a rejected client sent along with the end of its handshake."""

    def __init__(self, listener: Listener, connection: Connection) -> None:
        self._listener = listener
        self._connection = connection

    def connection_lost(self, exc: Exception | None) -> None:
        del exc
        self._listener.leave(self._connection)
