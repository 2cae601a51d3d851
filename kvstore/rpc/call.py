"""The ports between the wire and the services: calls that may be answered later.

A handler is an ordinary function. It may answer at once, or keep the call and answer in a later
turn; no task or future stands behind a call. The answers of one turn leave in one write for each
connection.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from kvstore.wire.plain import Body, BodyEvents, Upgrade


class UnaryCall(Protocol):
    """One unary rpc in progress. Answered once; answers after the client left are dropped."""

    @property
    def metadata(self) -> Mapping[str, str]:
        """Request metadata; keys in lower case; `-bin` values base64-decoded as latin-1."""
        ...

    @property
    def client_name(self) -> str:
        """The common name of the client's verified certificate; empty without one."""
        ...

    @property
    def timeout_s(self) -> float | None:
        """The client's `grpc-timeout` in seconds; None without one."""
        ...

    @property
    def is_open(self) -> bool:
        """Whether an answer can still reach the client."""
        ...

    def reply(self, message: bytes) -> None:
        """End the call with OK and `message`."""
        ...

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        """End the call with OK and a message of `message_bytes`, which is written in pieces."""
        ...

    def fail(self, code: int, text: str) -> None:
        """End the call with a gRPC status other than OK."""
        ...


class WholeReply:
    """The `Body` of a call that can only be answered whole: it keeps the pieces until the end."""

    unsent_bytes = 0

    def __init__(self, reply: Callable[[bytes], None]) -> None:
        self._reply = reply
        self._parts: list[bytes] = []

    def write(self, data: bytes) -> None:
        """Take a piece."""
        self._parts.append(data)

    def end(self) -> None:
        """Answer with all pieces."""
        self._reply(b"".join(self._parts))


class UnaryCalls(Protocol):
    """Unary rpcs of one method that arrived together, with the same metadata.

    Each costs a fraction of a single call.
    """

    @property
    def metadata(self) -> Mapping[str, str]:
        """The metadata that they share, as in `UnaryCall`."""
        ...

    def one(self, index: int) -> UnaryCall:
        """Return one of them, to answer it alone."""
        ...

    def reply_each(self, first: int, messages: list[bytes]) -> None:
        """End the calls from `first` on with OK, each with its message."""
        ...

    def fail(self, code: int, text: str) -> None:
        """End all that have not been answered with a status other than OK."""
        ...


class StreamCall(Protocol):
    """One streaming rpc in progress, as its handler may use it."""

    @property
    def metadata(self) -> Mapping[str, str]:
        """Request metadata, as in `UnaryCall`."""
        ...

    @property
    def client_name(self) -> str:
        """The client's certified name, as in `UnaryCall`."""
        ...

    @property
    def is_open(self) -> bool:
        """Whether a message can still reach the client."""
        ...

    @property
    def unsent_bytes(self) -> int:
        """Bytes handed to `send` that the client's windows and socket have not taken yet."""
        ...

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        """Queue a message for each of `heads`, all with the same `body` after it; never waits.

        Watch `unsent_bytes`, and resume at `drained`.
        """
        ...

    def finish(self, code: int = 0, text: str = "") -> None:
        """End the stream with a gRPC status, after everything queued."""
        ...

    def pause_reading(self) -> None:
        """Apply back-pressure to the client; up to one flow-control window still arrives."""
        ...

    def resume_reading(self) -> None:
        """Undo `pause_reading`, if it was called; no message is delivered during this call."""
        ...


class StreamHandler(Protocol):
    """The server's side of one streaming rpc."""

    def message_received(self, message: bytes) -> None:
        """A whole message of the client."""
        ...

    def half_closed(self) -> None:
        """The client sends no more."""
        ...

    def drained(self) -> None:
        """`unsent_bytes` has fallen to at most a quarter of the limit for watch streams."""
        ...

    def closed(self) -> None:
        """The client cancelled or its connection is gone; nothing can be sent any more."""
        ...


class UnaryMethod(NamedTuple):
    """A route to a unary handler, called with the call and the request's bytes."""

    handle: Callable[[UnaryCall, bytes], None]
    handle_each: Callable[[UnaryCalls, list[bytes]], None] | None = None
    """The same for calls that arrived together, and their requests: a fast path."""
    only_reads: bool = False
    """Whether no call changes anything, so that calls of other methods may overtake it."""


class StreamMethod(NamedTuple):
    """A route to a streaming rpc: `open` returns the handler of one new stream."""

    open: Callable[[StreamCall], StreamHandler]


Method = UnaryMethod | StreamMethod


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpRequest:
    """A request that is not gRPC, over HTTP/1.1 or HTTP/2."""

    method: str
    path: str
    query: str
    headers: Mapping[str, str]
    body: bytes
    client_name: str = ""
    """The common name of the client's verified certificate; empty without one."""
    is_secure: bool = False
    """Whether it came over TLS."""
    upgrade: Upgrade | None = None
    """Set if the request asks for a websocket."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpResponse:
    """A whole answer to a `HttpRequest`."""

    status: int
    body: bytes = b""
    content_type: str = "text/plain; charset=utf-8"
    headers: Mapping[str, str] = field(default_factory=dict)


class Respond(Protocol):
    """Answers a `HttpRequest` once, now or later."""

    @property
    def is_open(self) -> bool:
        """Whether an answer can still reach the client."""
        ...

    def __call__(self, response: HttpResponse) -> None:
        """Answer with a whole response."""
        ...

    def begin(self, head: HttpResponse, events: BodyEvents) -> Body:
        """Answer with the status and headers of `head`; its body follows."""
        ...


HttpHandler = Callable[[HttpRequest, Respond], None]
"""Called with the request and the `Respond` that answers it."""
