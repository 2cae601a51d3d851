"""The blocking transport without grpcio: `http2_calls` over a socket.

Each connection has a thread that connects and receives. Callers send from their own thread, but
never wait for the connection's lock: they queue an action, which the lock's holder runs. So a
signal handler or a finalizer can cancel a call without a deadlock.

Passing a response between threads costs as much as the rest of a call. So while unary calls follow
each other without overlapping, that thread *stands by*, and each caller receives for itself.
"""

import contextlib
import math
import socket
import threading
from collections import deque
from collections.abc import Callable
from functools import partial

from kvstore.base import system_calls
from kvstore.base.errors import Code, ProtocolError
from kvstore.client import compatibility
from kvstore.client.channel_interface import Channel, Stream, notify
from kvstore.client.endpoints import Endpoint, Metadata, Timing, Tls
from kvstore.client.errors import CANCELED, CLOSED, FORKED, connect_failure
from kvstore.client.greenlets import are_threads_green, new_waiter, ready_sockets
from kvstore.client.http2_calls import COMMON_HEADERS, Http2Call, Http2Calls, request_fields
from kvstore.client.liveness import Keepalive
from kvstore.client.sync_runtime import Signal, bounded, monotonic
from kvstore.wire.http2.header_encoder import Fields

_CHUNK_BYTES = 1 << 16
"""Below the size from which malloc maps new memory for every read."""
_STANDBY_S = 0.25
"""The thread stands by if for this long no calls have overlapped, but some have ended."""
_CLOSING_S_MAX = 2.0


class SocketChannel(Channel):
    """A channel to one endpoint."""

    def __init__(self, endpoint: Endpoint, tls: Tls, timing: Timing) -> None:
        self._connections: list[_Connection] = []
        """New calls use the last connection; the others are draining after a GOAWAY."""
        self._endpoint = endpoint
        self._timing = timing
        self._dialer = _Dialer(endpoint, tls, timing.connect_timeout_s)
        self._connecting = threading.Lock()
        self._is_closed = False

    def __del__(self) -> None:
        """End the threads of a client that was never closed."""
        for connection in self._connections:
            connection.submit(partial(connection.lose, CLOSED, Code.CANCELLED))

    def stream(
        self, path: str, *, timeout_s: float | None = None, metadata: Metadata = ()
    ) -> Stream:
        """See `Channel`."""
        connection = self._usable() or self._ensure_connected(timeout_s)
        return _Stream(connection, request_fields(path, self._endpoint, timeout_s, metadata))

    def stream_nowait(self, path: str, metadata: Metadata) -> Stream | None:
        """See `Channel`."""
        connection = self._usable()
        if connection is None:
            return None
        return _Stream(connection, request_fields(path, self._endpoint, None, metadata))

    def fail_calls(self, path: str, text: str) -> None:
        """See `Channel`."""
        for connection in self._connections:
            connection.submit(partial(connection.calls.fail_method, path, text))

    def close(self) -> None:
        """See `Channel`."""
        self._is_closed = True
        for connection in self._connections:
            connection.close()

    def abandon(self) -> None:
        """See `Channel`."""
        for connection in self._connections:
            connection.abandon()

    def _usable(self) -> "_Connection | None":
        connection = self._connections[-1] if self._connections else None
        return connection if connection is not None and connection.prepare_call() else None

    def _ensure_connected(self, timeout_s: float | None) -> "_Connection":
        with self._connecting:
            if not self._connections or self._connections[-1].calls.is_closing:
                kept = [connection for connection in self._connections if not connection.is_lost]
                self._connections = [*kept, _Connection(self._dialer, self._timing)]
            connection = self._connections[-1]
        if self._is_closed:
            connection.close()
        connect_timeout_s = min(timeout_s or self._timing.timeout_s, self._timing.connect_timeout_s)
        connection.has_opened.wait(connect_timeout_s)
        if not connection.calls.is_open:
            error = connection.error or TimeoutError()
            raise connect_failure(self._endpoint.target, error) from error
        return connection


class _Stream(Stream):
    def __init__(self, connection: "_Connection", fields: Fields) -> None:
        changes = new_waiter()
        self._call = Http2Call(connection.calls, fields, partial(notify, changes))
        super().__init__(self._call, changes)
        self._connection = connection
        self._is_started = False

    @property
    def silent_s(self) -> float:
        return monotonic() - self._connection.keepalive.received_at

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        self._connection.submit(
            partial(self._send, message, threading.get_ident(), is_last=is_last)
        )

    def wait(self, *, for_end: bool, timeout_s: float | None = None) -> bool:
        if self._connection.is_standing_by and self._call.end is None:
            deadline = math.inf if timeout_s is None else monotonic() + timeout_s
            self._connection.receive_for(self._call, deadline)
            if self.call.end is not None:
                return True
            timeout_s = deadline - monotonic()
        return super().wait(for_end=for_end, timeout_s=timeout_s)

    def cancel(self) -> None:
        if self._call.end is None:
            self._connection.submit(partial(self._call.cancel, Code.CANCELLED, CANCELED))

    def _send(self, message: bytes, sender: int, *, is_last: bool) -> None:
        if not self._is_started:
            self._is_started = True
            self._connection.start(self._call, sender)
        self._call.send(message, is_last=is_last)

    def _request_more(self) -> None:
        if self._call.is_credit_due:
            self._connection.submit(partial(self._connection.calls.give_credit, self._call))


class _Dialer:
    """Opens sockets to one endpoint."""

    def __init__(self, endpoint: Endpoint, tls: Tls, timeout_s: float) -> None:
        self.would_block: tuple[type[OSError], ...] = (BlockingIOError,)
        """What these sockets raise if they are not ready."""
        self._endpoint = endpoint
        self._server_name = tls.server_name or endpoint.host
        self._timeout_s = bounded(timeout_s)
        self._tls = None
        if endpoint.is_tls:
            import ssl  # noqa: PLC0415 - slow to load

            from kvstore.client.tls_context import CurrentTls  # noqa: PLC0415

            self._tls = CurrentTls(tls)
            self._tls.context()  # invalid settings raise here, instead of being retried
            self.would_block += (ssl.SSLWantReadError, ssl.SSLWantWriteError)

    def dial(self) -> socket.socket:
        """Return a connected, non-blocking socket, or raise OSError."""
        with contextlib.ExitStack() as on_failure:
            if self._endpoint.path is not None:
                opened = on_failure.enter_context(socket.socket(system_calls.unix_family()))
                opened.settimeout(self._timeout_s)
                opened.connect(self._endpoint.path)
            else:
                address = (_encoded(self._endpoint.host), self._endpoint.port)
                opened = socket.create_connection(address, self._timeout_s)  # type: ignore[arg-type]  # or bytes
                on_failure.enter_context(opened)
                opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._tls is not None:
                opened = self._tls.context().wrap_socket(opened, server_hostname=self._server_name)
            on_failure.pop_all()
        opened.settimeout(0)
        return opened


def _encoded(host: str) -> bytes:
    """Encode a host name, because a `str` makes `socket` import the slow IDNA codec."""
    return host.encode("ascii" if host.isascii() else "idna")


def _raise_if_from_a_signal(error: Exception) -> None:
    """Let through the TimeoutError of a SIGALRM handler, which is an OSError too."""
    if isinstance(error, TimeoutError) and error.errno is None:
        raise error


class _Connection:
    """Moves bytes between a socket and an `Http2Calls` state machine, which the lock guards."""

    def __init__(self, dialer: _Dialer, timing: Timing) -> None:
        self.calls = Http2Calls(COMMON_HEADERS)
        self.keepalive = Keepalive(self.calls, timing, now=monotonic())
        self.has_opened = Signal()
        """Set on the server's SETTINGS frame, or when the connection is lost."""
        self.error: Exception | None = None
        """Why the connection was lost."""
        self.is_standing_by = False
        """Whether the thread leaves the socket to the caller of the only call."""
        # eventlet allows one waiter per socket, even for a moment.
        self._may_stand_by = not (are_threads_green() or compatibility.is_simulated())
        self._overlapped_at = -math.inf
        self._receiver: dict[None, Http2Call] = {}
        """The call whose caller is receiving. A dict, because `setdefault` is atomic."""
        self._is_receiver_waiting = False
        self._actor: int | None = None
        """The thread that is running actions."""
        self._dialer = dialer
        self._timing = timing
        self._lock = threading.Lock()
        self._actions: deque[Callable[[], object]] = deque()
        self._unsent = bytearray()
        self._socket: socket.socket | None = None
        self._wakeup: tuple[socket.socket, ...] = ()
        """A socket pair. The thread waits on the first, and a receiving caller on the second."""
        self._thread = threading.Thread(target=self._run, name="kvstore-connection", daemon=True)
        self._thread.start()

    @property
    def is_lost(self) -> bool:
        """Whether the connection has ended."""
        return self.error is not None

    def submit(self, action: Callable[[], object]) -> None:
        """Run `action` under the lock and send its output, here or in the lock's holder."""
        self._actions.append(action)
        self._run_actions()

    def prepare_call(self) -> bool:
        """Return whether a new call may use the connection."""
        if self._actor == threading.get_ident():
            # A signal handler has interrupted the lock's holder, so waiting would deadlock.
            self.calls.is_closing = True
        elif self.is_standing_by and (opened := self._socket) and self._ready([opened], 0.0):
            # A write to a server that has just hung up would have an unknown outcome.
            self.submit(self._receive_pending)
        return self.calls.is_open and not self.calls.is_closing

    def start(self, call: Http2Call, sender: int) -> None:
        """Start a call, and have the thread receive unless `sender` will. An action."""
        if overlaps := not self.calls.is_idle:
            self._overlapped_at = monotonic()
        if self.is_standing_by and (overlaps or not call.is_unary or sender != self._actor):
            self._wake()
        self.calls.start(call)

    def receive_for(self, call: Http2Call, deadline: float) -> None:
        """Receive until `call` ends. If it returns sooner, the thread has taken over."""
        try:
            if self._receiver.setdefault(None, call) is call and call.is_unary:
                while call.end is None and self._wait_and_receive(call, deadline):
                    pass
        finally:
            if self._receiver.get(None) is call:
                self._is_receiver_waiting = False
                del self._receiver[None]
            if call.end is None:
                self.submit(self._wake)

    def _wait_and_receive(self, call: Http2Call, deadline: float) -> bool:
        self._is_receiver_waiting = True  # first, so that any change after the checks wakes it
        opened, wakeup, left_s = self._socket, self._wakeup, deadline - monotonic()
        if call.end is not None or not (self.is_standing_by and opened and wakeup and left_s > 0):
            return False
        ready = self._ready([opened, wakeup[1]], min(left_s, _STANDBY_S))
        self._is_receiver_waiting = False
        if opened in ready:
            self.submit(self._receive_once)
        if wakeup[1] in ready:
            self.submit(self._clear_receivers_wakeup)
        return bool(ready)

    def _ready(self, sockets: list[socket.socket], timeout_s: float) -> list[socket.socket]:
        try:
            return ready_sockets(sockets, None, timeout_s)
        except (OSError, ValueError):
            if self._socket is not None:
                raise
            return []  # the thread has closed them

    def _receive_pending(self) -> None:
        while self.calls.is_idle and self._receive_once():
            pass

    def _receive_once(self) -> bool:
        """Read in the thread's place, and return whether there was data. An action."""
        if self._socket is None or not self.is_standing_by:
            return False
        try:
            self._process(data := self._read(self._socket))
        except (OSError, ProtocolError) as error:
            _raise_if_from_a_signal(error)
            self.lose(str(error), error=error)
            return False
        return bool(data)

    def _clear_receivers_wakeup(self) -> None:
        if self._wakeup:
            with contextlib.suppress(BlockingIOError):  # an earlier action has read it
                self._wakeup[1].recv(_CHUNK_BYTES)

    def lose(
        self, text: str, code: Code = Code.UNAVAILABLE, *, error: Exception | None = None
    ) -> None:
        """Fail all calls and end the thread. The caller holds the lock."""
        self.error = self.error or error or ConnectionError(text)
        self.calls.fail(code, text)
        self.has_opened.set()
        self._wake()

    def close(self) -> None:
        """Cancel all calls, and wait for the thread unless it is still connecting."""
        self.submit(partial(self.lose, CLOSED, Code.CANCELLED))
        if self._socket is not None and self._thread is not threading.current_thread():
            self._thread.join(_CLOSING_S_MAX)

    def abandon(self) -> None:
        """See `Channel.abandon`. The threads that may have held the locks do not exist here."""
        self._lock, self.has_opened = threading.Lock(), Signal()
        self._actions.clear()
        self._close_sockets()
        self.lose(FORKED)

    def _run_actions(self) -> None:
        # The thread that releases the lock checks again, so no action is left behind.
        actor = threading.get_ident()
        while self._actions and not self._lock.locked():
            with self._lock:
                try:
                    self._actor = actor
                    while self._actions:
                        self._actions.popleft()()
                    if self._flush():
                        self._wake()
                    elif self._is_receiver_waiting:
                        self._send_wakeup(0)
                except BaseException:  # such as Ctrl-C, which may have torn a frame
                    self.lose("a thread was interrupted while it used the connection")
                    raise
                finally:
                    self._actor = None

    def _flush(self) -> bool:
        """Send what the socket accepts, and return whether anything is left."""
        if self._socket is None or self.is_lost:
            return False
        self._unsent += self.calls.data_to_send()
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
        except self._dialer.would_block:
            return True
        except OSError as error:
            _raise_if_from_a_signal(error)
            # The thread first receives what the server sent last, which may be the reason.
            self._unsent.clear()
            if not isinstance(error, BrokenPipeError | ConnectionResetError):
                self.lose(str(error), error=error)
        if self.calls.is_closing and self.calls.is_idle:
            self.lose("the server closed the connection")
        return False

    def _wake(self) -> None:
        """Have the thread serve the socket."""
        self.is_standing_by = False
        self._send_wakeup(1)
        if self._is_receiver_waiting:
            self._send_wakeup(0)

    def _send_wakeup(self, end: int) -> None:
        if self._wakeup:
            with contextlib.suppress(BlockingIOError):  # it has enough to wake up for
                self._wakeup[end].send(b"\0")

    def _run(self) -> None:
        error: Exception = ConnectionError("the connection's thread failed")
        try:
            opened = self._dialer.dial()
            with self._lock:
                self._socket = opened
                self._wakeup = socket.socketpair()
                for end in self._wakeup:
                    end.settimeout(0)
            self._serve(opened, self._wakeup[0])
        except (OSError, UnicodeError, ProtocolError) as failure:
            error = failure
        finally:
            with self._lock:
                self._close_sockets()
                self.lose(str(error), error=error)
            self._run_actions()

    def _serve(self, opened: socket.socket, wakeup: socket.socket) -> None:
        open_by = monotonic() + self._timing.connect_timeout_s
        data = b""
        while not self.is_lost:
            with self._lock:
                self._process(data)
                wait_s = self._check_timers(open_by)
                has_unsent = self._flush()
                stands_by = self.is_standing_by = not has_unsent and self._should_stand_by()
            self._run_actions()
            if stands_by:
                ready = ready_sockets([wakeup], None, min(wait_s, _STANDBY_S))
            else:
                ready = ready_sockets([wakeup, opened], opened if has_unsent else None, wait_s)
            if wakeup in ready:
                wakeup.recv(_CHUNK_BYTES)
            data = self._receive(opened) if opened in ready else b""

    def _receive(self, opened: socket.socket) -> bytes:
        with self._lock:  # a TLS socket cannot send and receive concurrently
            return self._read(opened)

    def _read(self, opened: socket.socket) -> bytes:
        try:
            data = opened.recv(_CHUNK_BYTES)
        except self._dialer.would_block:
            return b""
        if not data:
            raise ConnectionError("the server closed the connection")
        return data

    def _process(self, data: bytes) -> None:
        if data:
            self.keepalive.received_at = monotonic()
            self.calls.receive_data(data)

    def _should_stand_by(self) -> bool:
        since = monotonic() - _STANDBY_S
        if self._may_stand_by and self._overlapped_at < since < self.keepalive.received_at:
            return self.is_standing_by or (self.calls.is_open and self.calls.is_idle)
        if self.is_standing_by:
            self._wake()
        return False

    def _check_timers(self, open_by: float) -> float:
        """Return the seconds until the next timer."""
        now = monotonic()
        if self.calls.is_open:
            if not self.has_opened.is_set():
                self.has_opened.set()
            return self.keepalive.check(now)
        if now >= open_by:
            raise TimeoutError
        return open_by - now

    def _close_sockets(self) -> None:
        sockets, self._socket, self._wakeup = (self._socket, *self._wakeup), None, ()
        for sock in filter(None, sockets):
            sock.close()
