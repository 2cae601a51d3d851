"""Sans-I/O HTTP/1.1 for the client port, built on `h11`.

Serves `/health`, `/metrics`, `/version` and the JSON gateway. Requests are handled one at a time: a
pipelined request is parsed after the previous response has been sent. A request may upgrade the
connection to a WebSocket.
"""

from collections.abc import Callable, Mapping
from functools import partial
from http import HTTPStatus

import h11

from kvstore.wire.http import (
    TOO_LARGE,
    BodyEvents,
    HttpHandler,
    HttpRequest,
    HttpResponse,
    WebSocket,
    WebSocketEvents,
)
from kvstore.wire.origin import NO_CONNECTION, Origin
from kvstore.wire.websocket import WebSocketConnection, acceptance, handshake_refusal, is_handshake

_ERROR_HEADERS = [("content-type", "text/plain; charset=utf-8"), ("connection", "close")]
_REASONS = {status.value: status.phrase for status in HTTPStatus} | {499: "Client Closed Request"}
_UNSENT_BYTES_MAX = 1 << 20
"""No new request is handled while more than this is waiting to be sent."""

_METHODS = (b"GET", b"HEAD", b"POST", b"PUT", b"DELETE", b"OPTIONS", b"PATCH", b"CONNECT", b"TRACE")


def starts_http1(first_bytes: bytes) -> bool | None:
    """Return whether a client speaks HTTP/1; None if more bytes are needed to decide."""
    method, space, _ = first_bytes.partition(b" ")
    if space:
        return method in _METHODS
    return None if any(known.startswith(first_bytes) for known in _METHODS) else False


class Http1Connection:
    """One client's HTTP/1.1 connection.

    `is_closing` becomes true after an error, or when either side disables keep-alive. The caller
    must then flush and close the socket.
    """

    def __init__(  # noqa: PLR0913  # all but the first are keyword-only
        self,
        serve: HttpHandler,
        *,
        body_bytes_max: int,
        header_bytes_max: int,
        wake: Callable[[], None],
        client_name: str = "",
        origin: Origin = NO_CONNECTION,
        is_secure: bool = False,
    ) -> None:
        """`client_name` is the common name in the client's verified certificate."""
        self.is_closing = False
        self.is_ready = False
        """Whether a complete request head has arrived."""
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=header_bytes_max)
        self._serve = serve
        self._body_bytes_max = body_bytes_max
        self._wake = wake
        self._out: list[bytes] = []
        self.unsent_bytes = 0
        """Bytes waiting to be written to the socket."""
        self._unread_bytes = 0
        """Bytes received since the parser last ran out of input, i.e. pipelined requests."""
        self._unread_bytes_max = header_bytes_max
        self._websocket: WebSocketConnection | None = None
        self._request: h11.Request | None = None
        self._body = bytearray()
        self._idle_since: float | None = None
        """When the client last sent data; None while it is waiting for a response."""
        self._is_serving = False
        self._is_reading = False
        self._is_draining = False
        self._client_name = client_name
        self._origin = origin
        self._is_secure = is_secure
        self._exchange: _Exchange | None = None
        """The request being handled."""
        self.is_writable = True
        """Whether the socket accepts more data; if not, output is buffered here."""

    @property
    def is_idle(self) -> bool:
        """Whether no request is in progress and no output is buffered."""
        return not self._is_serving and not self._out

    @property
    def is_congested(self) -> bool:
        """Whether the client has to read before more of its input is processed."""
        return self.unsent_bytes > _UNSENT_BYTES_MAX

    @property
    def wants_input(self) -> bool:
        """Whether the socket should be read; may change in `receive` or during a flush."""
        if self._websocket is not None:
            return not self._websocket.has_backlog
        return self._unread_bytes <= self._unread_bytes_max

    def receive(self, data: bytes, now: float) -> None:
        """Process bytes received at `now`; `b""` means EOF.

        As in Go, EOF aborts a streaming response. Otherwise a watch on idle keys would never close.
        """
        self._idle_since = now
        if self.is_closing:
            return
        is_streamed = self._exchange is not None and self._exchange.is_streamed
        if not data and (is_streamed or self._websocket is not None):
            self.lost()
        elif self._websocket is not None:
            self._websocket.receive(data)
        else:
            self._unread_bytes += len(data)
            self._http.receive_data(data)
            self._read()

    def tick(self, now: float, *, stalled_timeout_s: float, idle_timeout_s: float) -> None:
        """Close a connection that has been silent for too long; called every second."""
        if self._websocket is not None:
            self._websocket.tick(now, stalled_timeout_s=stalled_timeout_s)
        elif self._is_serving:
            self._idle_since = None
        elif self._idle_since is None:
            self._idle_since = now
        elif now - self._idle_since >= (
            idle_timeout_s if self._request is None else stalled_timeout_s
        ):
            self.close()

    def begin_shutdown(self) -> None:
        """Finish the current request, then close."""
        self._is_draining = True
        if self._websocket is not None:
            self._websocket.shut_down()
        elif not self._is_serving:
            self.close()

    def set_writable(self, *, is_writable: bool) -> None:
        """Record whether the socket accepts more data."""
        self.is_writable = is_writable
        if is_writable:
            self._wake()

    def lost(self) -> None:
        """Abort the current request or WebSocket, because the connection was lost."""
        self.is_closing = True
        self._is_serving = False
        self.take()
        exchange, self._exchange = self._exchange, None
        if exchange is not None:
            exchange.lost()
        websocket, self._websocket = self._websocket, None
        if websocket is not None:
            websocket.lost()

    def take(self) -> bytes:
        """Return the bytes to write now; when closing, all remaining bytes."""
        if not self.is_writable and not self.is_closing:
            return b""
        data = b"".join(self._out)
        self._out.clear()
        self.unsent_bytes = 0
        return data

    def flushed(self) -> None:
        """Resume work that waited for the socket; call it after writing the result of `take`."""
        if self._out or self.is_closing:
            return
        if self._websocket is not None:
            self._websocket.flushed()
        elif self._exchange is not None:
            self._exchange.drained()
        else:
            self._read()

    def put(self, data: bytes) -> None:
        """Queue `data`, which may be empty, and request a flush."""
        if data:
            self._out.append(data)
            self.unsent_bytes += len(data)
        self._wake()

    def _read(self) -> None:
        if self._is_reading:
            return  # reentered by a synchronous response; the loop below continues
        self._is_reading = True
        try:
            while not self._is_serving and not self.is_closing:
                if self.is_congested and self._request is None:
                    return
                event = self._http.next_event()
                if event is h11.NEED_DATA or event is h11.PAUSED:
                    self._unread_bytes = 0
                    return
                self._handle_event(event)
        except h11.RemoteProtocolError as error:
            self._refuse(error.error_status_hint)
        finally:
            self._is_reading = False

    def _handle_event(self, event: object) -> None:
        if isinstance(event, h11.Request):
            self.is_ready = True
            self._request = event
            if self._http.they_are_waiting_for_100_continue:
                self._send(_head(100, []))
        elif isinstance(event, h11.Data):
            self._body += event.data
            if len(self._body) > self._body_bytes_max:
                self._send_response(TOO_LARGE, must_close=True)
        elif isinstance(event, h11.EndOfMessage):
            assert self._request is not None
            headers: dict[str, str] = {}
            for name, value in self._request.headers:
                text = value.decode("latin-1")
                key = name.decode("latin-1")
                headers[key] = f"{headers[key]},{text}" if key in headers else text
            method = self._request.method.decode("latin-1")
            path, _, query = self._request.target.decode("latin-1").partition("?")
            request = HttpRequest(
                method=method,
                path=path,
                query=query,
                headers=headers,
                body=bytes(self._body),
                client_name=self._client_name,
                origin=self._origin,
                is_secure=self._is_secure,
                upgrade=partial(self._upgrade, method, headers) if is_handshake(headers) else None,
            )
            self._body.clear()
            self._is_serving = True
            self._exchange = _Exchange(self)
            self._serve(request, self._exchange)
        elif isinstance(event, h11.ConnectionClosed):
            self.close()

    def _upgrade(
        self,
        method: str,
        request_headers: Mapping[str, str],
        headers: Mapping[str, str],
        events: WebSocketEvents,
    ) -> WebSocket | None:
        """Upgrade the current request to a WebSocket (implements `Upgrade`)."""
        exchange = self._exchange
        assert exchange is not None
        if (refusal := handshake_refusal(method, request_headers)) is not None:
            exchange(refusal)
            return None
        exchange.lost()  # no HTTP response can follow
        self._exchange = None
        self._send(_head(101, [*acceptance(request_headers).items(), *headers.items()]))
        received, _ = self._http.trailing_data
        self._websocket = WebSocketConnection(
            self, events, received, message_bytes_max=self._body_bytes_max
        )
        return self._websocket

    def respond(self, response: HttpResponse) -> None:
        """Send a complete response to the current request."""
        if self.is_closing:
            return
        self._send_response(response, must_close=self._is_draining)
        self._served()

    def begin(self, head: HttpResponse) -> None:
        """Send the status and headers of a response with a chunked body."""
        if not self.is_closing:
            self._send(_head(head.status, head.header_fields()))

    def write(self, data: bytes) -> None:
        """Send a chunk of the response body."""
        if not self.is_closing:
            self._send(h11.Data(data=data))

    def end(self) -> None:
        """Finish the chunked response body."""
        if not self.is_closing:
            self._send(h11.EndOfMessage())
            self._served()

    def _served(self) -> None:
        self._is_serving = False
        self._request = None
        self._exchange = None
        if self.is_closing:
            return
        if self._is_draining:
            self.close()
            return
        if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE:
            self._http.start_next_cycle()
            self._read()
        else:
            self.close()

    def _send_response(self, response: HttpResponse, *, must_close: bool) -> None:
        headers = [*response.header_fields(), ("content-length", str(len(response.body)))]
        if must_close:
            headers.append(("connection", "close"))
        self._send(_head(response.status, headers))
        if response.body and not (self._request and self._request.method == b"HEAD"):
            self._send(h11.Data(data=response.body))
        self._send(h11.EndOfMessage())
        if must_close:
            self.close()

    def _refuse(self, status: int) -> None:
        """Reject a malformed request, unless a response has already started, and close."""
        if self._http.our_state in {h11.IDLE, h11.SEND_RESPONSE}:
            headers = [*_ERROR_HEADERS, ("content-length", "0")]
            self._send(_head(status, headers))
            self._send(h11.EndOfMessage())
        self.close()

    def _send(
        self, event: h11.InformationalResponse | h11.Response | h11.Data | h11.EndOfMessage
    ) -> None:
        if data := self._http.send(event):
            self.put(data)

    def close(self) -> None:
        """Close the socket after all queued data."""
        self.is_closing = True
        self._wake()


def _head(status: int, headers: list[tuple[str, str]]) -> h11.InformationalResponse | h11.Response:
    """Build a response head with its reason phrase; some health checks match on `200 OK`."""
    kind = h11.InformationalResponse if status < HTTPStatus.OK else h11.Response
    return kind(status_code=status, headers=headers, reason=_REASONS.get(status, ""))


class _Exchange:
    """One request and its response; implements `Respond` and `Body`."""

    def __init__(self, connection: Http1Connection) -> None:
        self._connection = connection
        self._has_responded = False
        self._is_lost = False
        self._events: BodyEvents | None = None

    @property
    def is_open(self) -> bool:
        return not self._has_responded and not self._is_lost

    @property
    def is_streamed(self) -> bool:
        """Whether a chunked body is being sent."""
        return self._events is not None

    def __call__(self, response: HttpResponse) -> None:
        if self.is_open:
            self._has_responded = True
            self._connection.respond(response)

    def begin(self, head: HttpResponse, events: BodyEvents) -> "_Exchange":
        assert not self._has_responded
        self._has_responded = True
        self._events = events
        self._connection.begin(head)
        return self

    @property
    def unsent_bytes(self) -> int:
        return self._connection.unsent_bytes

    def write(self, data: bytes) -> None:
        if self._events is not None:
            self._connection.write(data)

    def end(self) -> None:
        if self._events is not None:
            self._events = None
            self._connection.end()

    def drained(self) -> None:
        """Notify the body's producer that the socket is writable again."""
        if self._events is not None:
            self._events.drained()

    def lost(self) -> None:
        """Notify the body's producer that the connection was lost."""
        self._is_lost = True
        events, self._events = self._events, None
        if events is not None:
            events.closed()
