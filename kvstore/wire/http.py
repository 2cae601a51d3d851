"""Request and response types for everything that is not gRPC, over HTTP/1.1 or HTTP/2."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from kvstore.wire.origin import NO_CONNECTION, Origin


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpRequest:
    """A complete non-gRPC request; header names are lowercase."""

    method: str
    path: str
    query: str
    headers: Mapping[str, str]
    body: bytes
    client_name: str = ""
    """The common name of the client's verified certificate; empty without one."""
    origin: Origin = NO_CONNECTION
    is_secure: bool = False
    """Whether the request arrived over TLS."""
    upgrade: "Upgrade | None" = None
    """Set for a WebSocket handshake; a handler may ignore it and respond as usual."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpResponse:
    """A complete response; `content-length` is added when it is sent."""

    status: int
    body: bytes = b""
    content_type: str = "text/plain; charset=utf-8"
    headers: Mapping[str, str] = field(default_factory=dict)

    def header_fields(self) -> list[tuple[str, str]]:
        """Return the headers to send, including `content-type`."""
        return list({"content-type": self.content_type, **self.headers}.items())


class BodyEvents(Protocol):
    """Callbacks for the producer of a streamed response body."""

    def drained(self) -> None:
        """Resume writing: `unsent_bytes` has fallen below the low-water mark."""
        ...

    def closed(self) -> None:
        """Stop writing: the client has disconnected."""
        ...


class Body(Protocol):
    """A response body that is written in chunks."""

    @property
    def unsent_bytes(self) -> int:
        """Bytes held back by flow control or by a full socket."""
        ...

    def write(self, data: bytes) -> None:
        """Queue bytes; never blocks."""
        ...

    def end(self) -> None:
        """Finish the response after all queued data."""
        ...


class WebSocketEvents(BodyEvents, Protocol):
    """Callbacks for a WebSocket handler; none follows `closed`, or the handler's own `close`."""

    def message_received(self, message: bytes) -> None:
        """Handle one complete text or binary message from the client."""
        ...


class WebSocket(Protocol):
    """An open WebSocket."""

    @property
    def unsent_bytes(self) -> int:
        """Bytes waiting to be written to the socket."""
        ...

    def send(self, text: bytes) -> None:
        """Queue a UTF-8 text message; never blocks."""
        ...

    def close(self) -> None:
        """Close normally after all queued messages."""
        ...

    def pause_reading(self) -> None:
        """Stop delivering messages."""
        ...

    def resume_reading(self) -> None:
        """Resume delivering messages, but not from within this call."""
        ...


Upgrade = Callable[[Mapping[str, str], WebSocketEvents], WebSocket | None]
"""Accepts a WebSocket with extra response headers; used instead of `Respond`.

Returns None if the handshake is invalid, in which case an error response has been sent.
"""


class Respond(Protocol):
    """Sends the response to a request, now or later; a second response is dropped."""

    @property
    def is_open(self) -> bool:
        """Whether a response can still reach the client."""
        ...

    def __call__(self, response: HttpResponse) -> None:
        """Send a complete response."""
        ...

    def begin(self, head: HttpResponse, events: BodyEvents) -> Body:
        """Send the status and headers of `head`; the body is streamed afterwards."""
        ...


HttpHandler = Callable[[HttpRequest, Respond], None]
"""Handles a request and responds through `Respond`, now or later."""

TOO_LARGE = HttpResponse(status=413, body=b"Request Entity Too Large\n")
