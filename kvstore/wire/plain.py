"""Requests that are not gRPC, over any version of HTTP."""

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol


class PlainRequest(NamedTuple):
    """A whole request; header names in lower case."""

    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes
    client_name: str = ""
    """The common name of the client's verified certificate; empty without one."""
    is_secure: bool = False
    """Whether it came over TLS."""
    upgrade: "Upgrade | None" = None
    """Set if the request asks for a websocket; a handler may ignore that and respond as usual."""


class PlainResponse(NamedTuple):
    """A whole response; `content-length` is added when it is sent."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class BodyEvents(Protocol):
    """Events for the sender of a response's body."""

    def drained(self) -> None:
        """`unsent_bytes` is low again, after it was not."""
        ...

    def closed(self) -> None:
        """The client has gone; nothing can be sent any more."""
        ...


class Body(Protocol):
    """The body of a response, written in pieces."""

    @property
    def unsent_bytes(self) -> int:
        """Bytes that the client's windows and socket have not taken yet."""
        ...

    def write(self, data: bytes) -> None:
        """Queue bytes; never waits."""
        ...

    def end(self) -> None:
        """End the response, after everything queued."""
        ...


class WebSocketEvents(BodyEvents, Protocol):
    """Events for the handler of a websocket; none follows `closed`, or its own `close`."""

    def message_received(self, message: bytes) -> None:
        """A whole message of the client, text or binary."""
        ...


class WebSocket(Protocol):
    """An open websocket."""

    @property
    def unsent_bytes(self) -> int:
        """Bytes that the socket has not taken yet."""
        ...

    def send(self, text: bytes) -> None:
        """Queue a text message in UTF-8; never waits."""
        ...

    def close(self) -> None:
        """Close normally, after everything queued."""
        ...

    def pause_reading(self) -> None:
        """Deliver no further message."""
        ...

    def resume_reading(self) -> None:
        """Deliver messages again; none during this call."""
        ...


Upgrade = Callable[[Mapping[str, str], WebSocketEvents], WebSocket | None]
"""Accepts a websocket, with further response headers, in place of `Respond`.

Returns None if the handshake is not valid; it has been refused then.
"""


class Respond(Protocol):
    """Answers a request once, now or later; a second answer is dropped."""

    @property
    def is_open(self) -> bool:
        """Whether an answer can still reach the client."""
        ...

    def __call__(self, response: PlainResponse) -> None:
        """Answer with a whole response."""
        ...

    def begin(self, status: int, headers: Mapping[str, str], events: BodyEvents) -> Body:
        """Answer with a response whose body follows."""
        ...


ServePlain = Callable[[PlainRequest, Respond], None]
"""Answers a request by way of `Respond`."""

TOO_LARGE = PlainResponse(
    413, {"content-type": "text/plain; charset=utf-8"}, b"Request Entity Too Large\n"
)
