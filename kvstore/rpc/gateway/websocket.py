"""The JSON gateway over a WebSocket: one message per request and per line of output.

Browsers cannot set WebSocket headers, so as in etcd the token comes in a cookie or a subprotocol.
"""

from collections.abc import Callable, Mapping

from kvstore.wire.http import Body, BodyEvents, HttpResponse, Upgrade, WebSocket

_BEARER = "Bearer"
_TOKEN_COOKIE = "token"  # noqa: S105 - the cookie's name


def with_token(headers: Mapping[str, str]) -> Mapping[str, str]:
    """Return `headers` with `authorization` set from the token cookie or subprotocol, if any."""
    for cookie in headers.get("cookie", "").split(";"):
        name, _, value = cookie.strip().partition("=")
        if name == _TOKEN_COOKIE:
            return {**headers, "authorization": value.strip('"')}
    _, bearer, token = headers.get("sec-websocket-protocol", "").partition(f"{_BEARER},")
    return {**headers, "authorization": token.strip()} if bearer else headers


class WebSocketExchange:
    """Adapts a WebSocket to the `Respond` and `Body` interfaces of an HTTP exchange."""

    def __init__(self) -> None:
        self.is_open = False
        self.received: Callable[[bytes], None] = lambda _: None
        """Called with each message from the client."""
        self.events: BodyEvents | None = None
        self._socket: WebSocket | None = None
        self._line: list[bytes] = []

    def accept(self, upgrade: Upgrade, headers: Mapping[str, str]) -> WebSocket | None:
        """Complete the handshake; return None if it was rejected."""
        has_token = headers.get("sec-websocket-protocol", "").startswith(_BEARER)
        self._socket = upgrade({"Sec-WebSocket-Protocol": _BEARER} if has_token else {}, self)
        self.is_open = self._socket is not None
        return self._socket

    # --- the response; a WebSocket cannot carry its status or headers

    def __call__(self, response: HttpResponse) -> None:
        """Send the body, and close."""
        self.write(response.body)
        self.end()

    def begin(self, head: HttpResponse, events: BodyEvents) -> Body:
        """Start a streamed body."""
        del head
        self.events = events
        return self

    @property
    def unsent_bytes(self) -> int:
        """Bytes of complete lines waiting to be written to the socket."""
        return 0 if self._socket is None else self._socket.unsent_bytes

    def write(self, data: bytes) -> None:
        """Send the lines that `data` completes."""
        if self._socket is None:
            return
        *complete, rest = data.split(b"\n")
        for end in complete:
            parts, self._line = self._line, []
            if line := b"".join([*parts, end]):
                self._socket.send(line)
        self._line.append(rest)

    def end(self) -> None:
        """Send the last line, and close."""
        self.write(b"\n")
        if self._socket is not None:
            self._socket.close()
        self._release()

    # --- `WebSocketEvents`

    def message_received(self, message: bytes) -> None:
        """Forward a message, unless it is blank."""
        if message.strip():
            self.received(message)

    def drained(self) -> None:
        """Notify the producer that the client has caught up."""
        if self.events is not None:
            self.events.drained()

    def closed(self) -> None:
        """Notify the producer that the client has disconnected."""
        events = self.events
        self._release()
        if events is not None:
            events.closed()

    def _release(self) -> None:
        self.is_open = False
        self.received = lambda _: None
        self.events = self._socket = None
        self._line.clear()
