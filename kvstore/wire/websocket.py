"""The server side of a WebSocket (RFC 6455), without I/O; `wsproto` does the framing."""

from collections.abc import Mapping
from typing import Final, Protocol

from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import CloseConnection, Event, Message, Ping, TextMessage
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import generate_accept_token

from kvstore.wire.http import HttpResponse, WebSocketEvents

_VERSION: Final = "13"
_KEY_CHARACTERS: Final = 24
"""Sixteen bytes in base64."""
_EVENTS_PER_STEP: Final = 256
"""One read can contain 40,000 frames; other connections are served between batches of this size."""
_CLOSE_TIMEOUT_S: Final = 2.0


def is_handshake(headers: Mapping[str, str]) -> bool:
    """Return whether a request is a WebSocket handshake."""
    return all(
        token in map(str.strip, headers.get(name, "").lower().split(","))
        for name, token in (("upgrade", "websocket"), ("connection", "upgrade"))
    )


def handshake_refusal(method: str, headers: Mapping[str, str]) -> HttpResponse | None:
    """Return the error response for an invalid handshake, or None for a valid one."""
    if method != "GET":
        status, text = 405, "a websocket handshake must use GET"
    elif _VERSION not in map(str.strip, headers.get("sec-websocket-version", "").split(",")):
        status, text = 400, f"Sec-WebSocket-Version must be {_VERSION}"
    elif len(headers.get("sec-websocket-key", "")) != _KEY_CHARACTERS:
        status, text = 400, "Sec-WebSocket-Key must be 16 bytes in base64"
    else:
        return None
    fields = {"sec-websocket-version": _VERSION}
    return HttpResponse(status=status, headers=fields, body=f"{text}\n".encode())


def acceptance(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the headers of the 101 response to a valid handshake."""
    token = generate_accept_token(headers["sec-websocket-key"].encode("latin-1"))
    return {"Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Accept": token.decode()}


class Output(Protocol):
    """The connection that carries a WebSocket."""

    @property
    def unsent_bytes(self) -> int: ...

    @property
    def is_congested(self) -> bool:
        """Whether so much is unsent that no input should be processed."""
        ...

    def put(self, data: bytes) -> None:
        """Queue `data`, which may be empty; `WebSocketConnection.flushed` is called later."""
        ...

    def close(self) -> None:
        """Close the socket after all queued data."""
        ...


class WebSocketConnection:
    """One WebSocket after its handshake; implements `http.WebSocket`."""

    def __init__(
        self, output: Output, events: WebSocketEvents, received: bytes, *, message_bytes_max: int
    ) -> None:
        """`received` is data that followed the handshake; the first `flushed` processes it."""
        self.has_backlog = bool(received)
        """Whether received bytes are still unprocessed; if so, the socket should not be read."""
        self._frames = Connection(ConnectionType.SERVER, trailing_data=received)
        self._output = output
        self._events: WebSocketEvents | None = events
        """None once either side has begun to close."""
        self._message_bytes_max = message_bytes_max
        self._message = bytearray()
        self._is_paused = False
        self._waiting_since: float | None = None
        """When we began waiting for the rest of a message, or for the client's close frame."""

    # --- called by the handler

    @property
    def unsent_bytes(self) -> int:
        """Bytes waiting to be written to the socket."""
        return self._output.unsent_bytes

    def send(self, text: bytes) -> None:
        """Queue a text message in one frame, as etcd does: some clients cannot join fragments."""
        if self._events is not None:
            self._output.put(self._frames.send(TextMessage(text.decode())))

    def close(self) -> None:
        """Close normally after all queued messages."""
        self._begin_close(CloseReason.NORMAL_CLOSURE)

    def pause_reading(self) -> None:
        """Stop delivering messages."""
        self._is_paused = True

    def resume_reading(self) -> None:
        """Resume delivering messages at the next flush."""
        self._is_paused = False
        if self.has_backlog:
            self._output.put(b"")

    # --- called by the connection

    def receive(self, data: bytes) -> None:
        """Process received bytes."""
        if self._events is not None:
            self._waiting_since = None
        self._frames.receive_data(data)
        self._process()

    def flushed(self) -> None:
        """Resume after all queued output has been written."""
        if self._events is not None:
            self._events.drained()
        if self.has_backlog:
            self._process()

    def tick(self, now: float, *, stalled_timeout_s: float) -> None:
        """Close if the client stalls within a message, or ignores our close frame."""
        if self._events is None:
            is_waiting, timeout_s = not self.unsent_bytes, _CLOSE_TIMEOUT_S
        else:
            is_waiting, timeout_s = bool(self._message) and not self.has_backlog, stalled_timeout_s
        if not is_waiting:
            self._waiting_since = None
        elif self._waiting_since is None:
            self._waiting_since = now
        elif now - self._waiting_since >= timeout_s:
            self._abandon(CloseReason.POLICY_VIOLATION, "the rest of a message did not arrive")
            self._output.close()

    def shut_down(self) -> None:
        """Close because the server is stopping."""
        self._abandon(CloseReason.GOING_AWAY, "the server is stopping")

    def lost(self) -> None:
        """Notify the handler that the connection was lost."""
        events, self._events = self._events, None
        if events is not None:
            events.closed()

    # --- internals

    def _process(self) -> None:
        self.has_backlog = True
        for _ in range(_EVENTS_PER_STEP):
            if self._is_paused or self._output.is_congested:
                return
            event = next(self._frames.events(), None)
            if event is None or isinstance(event, CloseConnection):
                self.has_backlog = False
                if event is not None:
                    self._receive_close(event)
                return
            self._receive_event(event)
        self._output.put(b"")

    def _receive_close(self, event: CloseConnection) -> None:
        """Handle the client's close frame; `wsproto` reports a malformed frame in the same way."""
        self._abandon(event.code, event.reason or "")
        self._output.close()

    def _receive_event(self, event: Event) -> None:
        if self._events is None:
            return
        if isinstance(event, Ping):
            self._output.put(self._frames.send(event.response()))
        elif isinstance(event, Message):
            self._message += event.data.encode() if isinstance(event.data, str) else event.data
            if len(self._message) > self._message_bytes_max:
                reason = f"a message may have {self._message_bytes_max} bytes (--max-request-bytes)"
                self._abandon(CloseReason.MESSAGE_TOO_BIG, reason)
            elif event.message_finished:
                message, self._message = bytes(self._message), bytearray()
                self._events.message_received(message)

    def _abandon(self, code: int, reason: str) -> None:
        """Close on the server's initiative, and notify the handler."""
        events = self._events
        self._begin_close(code, reason)
        if events is not None:
            events.closed()

    def _begin_close(self, code: int, reason: str = "") -> None:
        """Send the close frame.

        The socket stays open until the client's close frame arrives. Closing it with unread input
        would reset the connection, and the client could lose our last messages.
        """
        if self._events is None:
            return
        self._events = None
        self._message.clear()
        self._is_paused = False
        self._waiting_since = None
        assert self._frames.state is not ConnectionState.CLOSED
        self._output.put(self._frames.send(CloseConnection(code, reason)))
