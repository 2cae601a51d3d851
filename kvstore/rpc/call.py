"""The interfaces between the wire layer and the services.

A handler is an ordinary function. It may respond immediately, or keep the call and respond in a
later loop iteration; there is no task or future per call. All responses of one iteration are sent
in one write per connection.
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, Protocol, runtime_checkable

from kvstore.wire.http import Body, BodyEvents
from kvstore.wire.origin import Origin


class Caller(Protocol):
    """The parts of a call that identify its caller."""

    @property
    def metadata(self) -> Mapping[str, str]:
        """Request metadata, with lowercase keys and `-bin` values base64-decoded as latin-1."""
        ...

    @property
    def client_name(self) -> str:
        """The common name of the client's verified certificate; empty without one."""
        ...

    @property
    def origin(self) -> Origin:
        """The connection on which the call arrived."""
        ...


class Call(Caller, Protocol):
    """An in-flight RPC of either kind."""

    @property
    def is_open(self) -> bool:
        """Whether a response can still reach the client."""
        ...

    def charge(self, seconds: float) -> None:
        """Count loop time that was spent on this call outside its handler."""
        ...


class UnaryCall(Call, Protocol):
    """An in-flight unary RPC. It gets one response, which is dropped if the client has left."""

    @property
    def timeout_s(self) -> float | None:
        """The client's `grpc-timeout` in seconds; None without one."""
        ...

    def reply(self, message: bytes) -> None:
        """Complete the call with status OK and `message`."""
        ...

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        """Start an OK response whose message of `message_bytes` is written in chunks."""
        ...

    def fail(self, code: int, text: str) -> None:
        """Complete the call with a gRPC error status."""
        ...


@runtime_checkable
class DeclinableCall(Protocol):
    """A call that came over HTTP/2, whose client retries it if the server has not processed it."""

    @property
    def timeout_s(self) -> float | None:
        """The client's `grpc-timeout` in seconds; None without one."""
        ...

    @property
    def is_from_library(self) -> bool:
        """Whether the client has a user agent, as every gRPC library does, and it is not ours."""
        ...

    def defer(self) -> None:
        """Promise that no handler sees this call before `resume`."""
        ...

    def resume(self) -> None:
        """Take that promise back. The call is closed if it has been declined meanwhile."""
        ...

    def decline(self, cause: str) -> bool:
        """Send the client away with its deferred calls; return whether this one is closed."""
        ...


class BufferedBody:
    """A `Body` for calls that cannot stream: it buffers the chunks and responds at the end."""

    unsent_bytes = 0

    def __init__(self, reply: Callable[[bytes], None]) -> None:
        self._reply = reply
        self._parts: list[bytes] = []

    def write(self, data: bytes) -> None:
        """Buffer a chunk."""
        self._parts.append(data)

    def end(self) -> None:
        """Respond with the concatenated chunks."""
        self._reply(b"".join(self._parts))


class UnaryCalls(Protocol):
    """A batch of unary RPCs that arrived together, with the same method and metadata.

    Handling them as a batch is much cheaper than handling each one separately.
    """

    @property
    def metadata(self) -> Mapping[str, str]:
        """The request metadata that all calls of the batch share."""
        ...

    def one(self, index: int) -> UnaryCall:
        """Return one call of the batch, so that it can be handled separately."""
        ...

    def charge_each(self, first: int, seconds: list[float]) -> None:
        """Count loop time for consecutive calls, starting at index `first`."""
        ...

    def reply_each(self, first: int, messages: list[bytes]) -> None:
        """Complete consecutive calls with status OK, starting at index `first`."""
        ...

    def fail(self, code: int, text: str) -> None:
        """Fail every call of the batch that has no response yet."""
        ...


class StreamCall(Call, Protocol):
    """An in-flight streaming RPC, as seen by its handler."""

    @property
    def unsent_bytes(self) -> int:
        """Bytes passed to `send` that are held back by flow control or by a full socket."""
        ...

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        """Queue one message per item of `heads`, each followed by `body`; never blocks.

        For back-pressure, stop when `unsent_bytes` is high and resume on `drained`.
        """
        ...

    def finish(self, code: int = 0, text: str = "") -> None:
        """Close the stream with a gRPC status after all queued messages."""
        ...

    def pause_reading(self) -> None:
        """Apply back-pressure to the client; up to one flow-control window still arrives."""
        ...

    def resume_reading(self) -> None:
        """Undo `pause_reading`, if it was called; no message is delivered during this call."""
        ...


class StreamHandler(Protocol):
    """The server side of one streaming RPC."""

    def message_received(self, message: bytes) -> None:
        """Handle one complete message from the client."""
        ...

    def half_closed(self) -> None:
        """Handle the end of the client's messages."""
        ...

    def drained(self) -> None:
        """Resume sending: `unsent_bytes` is down to a quarter of the limit for watch streams."""
        ...

    def closed(self) -> None:
        """Release resources: the client canceled the stream or disconnected."""
        ...


class IgnoredStream:
    """The handler of a rejected stream, and the base of those that need only some events."""

    def message_received(self, message: bytes) -> None:
        pass

    def half_closed(self) -> None:
        pass

    def drained(self) -> None:
        pass

    def closed(self) -> None:
        pass


IGNORED_STREAM: Final = IgnoredStream()


class UnaryMethod(NamedTuple):
    """The handlers of a unary RPC, which receive the call and the encoded request."""

    handle: Callable[[UnaryCall, bytes], None]
    handle_each: Callable[[UnaryCalls, list[bytes]], None] | None = None
    """Fast path: handles a batch of calls that arrived together."""
    only_reads: bool = False
    """Whether the method is read-only, so that calls of other methods may be handled first."""


class StreamMethod(NamedTuple):
    """A streaming RPC; `open` returns the handler for a new stream."""

    open: Callable[[StreamCall], StreamHandler]


Method = UnaryMethod | StreamMethod
