"""In-flight gRPC calls; a service keeps each one until it has responded.

A call may outlive its stream. Once the client has disconnected, responses are dropped here.
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, Protocol

from kvstore.base import fast_paths
from kvstore.base.errors import Code
from kvstore.wire.grpc.metadata import OWN_USER_AGENT, timeout_s
from kvstore.wire.grpc.replies import (
    OK_TRAILERS,
    begin_message,
    send_messages,
    send_replies,
    send_reply,
    send_status,
)
from kvstore.wire.grpc.tallies import UNCOUNTED, Tally
from kvstore.wire.http import BodyEvents
from kvstore.wire.http2.sender import Sender
from kvstore.wire.http2.stream import Stream
from kvstore.wire.meters import Meter
from kvstore.wire.origin import Origin

_ARE_FAST: Final = fast_paths.ARE_ON


class _Call:
    """The state that unary and streaming calls have in common."""

    __slots__ = ("_rpc", "_sender", "_stream", "received_at", "request")

    def __init__(
        self, sender: Sender, stream: Stream, rpc: "Rpc", request: bytes, received_at: float
    ) -> None:
        self.request = request
        """The latest request message; empty until one is complete."""
        self.received_at = received_at
        self._sender = sender
        self._stream = stream
        self._rpc = rpc

    @property
    def metadata(self) -> Mapping[str, str]:
        """Request metadata; shared with other calls, so it must not be modified."""
        return self._rpc.metadata

    @property
    def client_name(self) -> str:
        """The common name of the client's verified certificate; empty without one."""
        return self._sender.client_name

    @property
    def origin(self) -> Origin:
        """The connection on which the call arrived."""
        return self._sender.origin

    @property
    def timeout_s(self) -> float | None:
        """The client's `grpc-timeout` in seconds."""
        own = self._stream.timeout
        return timeout_s(own) if own else self._rpc.timeout_s

    @property
    def is_open(self) -> bool:
        """Whether anything can still reach the client."""
        stream = self._stream
        return stream.is_open and stream.trailers is None

    @property
    def is_from_library(self) -> bool:
        """Whether the client has a user agent, as every gRPC library does, and it is not ours."""
        return self._rpc.is_from_library

    @property
    def meter(self) -> Meter:
        """Counts what this call costs."""
        return self._rpc.meter

    def charge(self, seconds: float) -> None:
        """Count loop time that was spent on this call after its handler had returned."""
        self._rpc.meter.charge(seconds, self.request)

    def defer(self) -> None:
        """Promise that no handler sees this call before `resume`."""
        self._sender.deferred.add(self._stream.id)

    def resume(self) -> None:
        """Take that promise back. The call is closed if it has been declined meanwhile."""
        self._sender.deferred.discard(self._stream.id)

    def decline(self, cause: str) -> bool:
        """Send the client away with its deferred calls; return whether this one is closed."""
        # Even after a cancellation: only the end of the connection frees the deferred IDs.
        self._sender.decline_deferred(cause)
        return not self._stream.is_open


class UnaryCall(_Call):
    """One unary RPC. Only the first response is sent; later ones are dropped."""

    __slots__ = ()

    def reply(self, message: bytes) -> None:
        """Complete the call with status OK and `message`."""
        stream = self._stream
        self._rpc.meter.responded(self.request, len(message), self.received_at)
        if stream.is_open and stream.trailers is None:
            self._rpc.tally.sent += 1
            if _ARE_FAST:
                send_replies(self._sender, [stream], [message])
            else:
                send_reply(self._sender, stream, message)
        else:
            self._rpc.tally.ended[Code.CANCELLED] += 1

    def begin(self, message_bytes: int, events: BodyEvents) -> "ReplyBody":
        """Start an OK response whose message of `message_bytes` is written in chunks."""
        self._rpc.tally.sent += 1
        self._rpc.meter.responded(self.request, message_bytes, self.received_at)
        return ReplyBody(self._sender, self._stream, message_bytes, events)

    def fail(self, code: int, text: str) -> None:
        """Complete the call with an error status."""
        assert code, "a unary call that succeeds has a message"
        if self.is_open:
            self._rpc.tally.ended[code] += 1
            self._rpc.meter.responded(self.request, 0, self.received_at)
            send_status(self._sender, self._stream, code, text)


class ReplyBody:
    """Writes a unary response in chunks, and forwards the stream's events to the producer."""

    expects_end = False

    def __init__(
        self, sender: Sender, stream: Stream, message_bytes: int, events: BodyEvents
    ) -> None:
        self._sender = sender
        self._stream = stream
        self._events = events
        self._left_bytes = message_bytes
        if stream.is_open:
            stream.consumer = self
            begin_message(sender, stream, message_bytes)

    @property
    def unsent_bytes(self) -> int:
        """Bytes held back by flow control or by a full socket."""
        return self._sender.unsent_bytes(self._stream)

    def write(self, data: bytes) -> None:
        """Queue a chunk; never blocks."""
        self._left_bytes -= len(data)
        assert self._left_bytes >= 0, "message is longer than announced"
        self._sender.data(self._stream, data)

    def end(self) -> None:
        """Complete the call with status OK after all queued data."""
        assert not self._left_bytes or not self._stream.is_open, "message is truncated"
        self._sender.end(self._stream, OK_TRAILERS)

    # --- `Consumer` methods; the request is already complete

    def data(self, payload: bytes) -> None:
        """Do nothing: the request is already complete."""

    def ended(self) -> None:
        """Do nothing: the request is already complete."""

    def drained(self) -> None:
        """Let the producer resume writing."""
        self._events.drained()

    def released(self) -> None:
        """Do nothing: no request data is buffered."""

    def aborted(self) -> None:
        """Notify the producer that the client has disconnected."""
        self._events.closed()


class TimedUnaryCall(UnaryCall):
    """A unary call that records its latency, from complete request to response."""

    __slots__ = ("_started",)

    def __init__(
        self, sender: Sender, stream: Stream, rpc: "Rpc", request: bytes, received_at: float
    ) -> None:
        super().__init__(sender, stream, rpc, request, received_at)
        self._started = _now(rpc.tally)

    def reply(self, message: bytes) -> None:
        """Record the latency and complete the call with status OK."""
        self._measure()
        super().reply(message)

    def begin(self, message_bytes: int, events: BodyEvents) -> ReplyBody:
        """Record the latency up to this point and start a chunked response."""
        self._measure()
        return super().begin(message_bytes, events)

    def fail(self, code: int, text: str) -> None:
        """Record the latency and complete the call with an error status."""
        self._measure()
        super().fail(code, text)

    def _measure(self) -> None:
        tally = self._rpc.tally
        tally.seconds.observe(_now(tally) - self._started)


def _now(tally: Tally) -> float:
    assert tally.clock is not None, "latency is not measured for this method"
    return tally.clock()


class UnaryCalls:
    """A batch of unary RPCs that arrived together on one connection with identical metadata."""

    __slots__ = ("_received_at", "_requests", "_rpc", "_sender", "_streams")

    def __init__(
        self, sender: Sender, streams: list[Stream], rpc: "Rpc", requests: list[bytes]
    ) -> None:
        self._requests = requests
        self._received_at = rpc.meter.meters.received_at
        self._sender = sender
        self._streams = streams
        self._rpc = rpc

    @property
    def metadata(self) -> Mapping[str, str]:
        """Request metadata; shared with other calls, so it must not be modified."""
        return self._rpc.metadata

    def one(self, index: int) -> UnaryCall:
        """Return one call of the batch, so that it can be handled separately."""
        return UnaryCall(
            self._sender, self._streams[index], self._rpc, self._requests[index], self._received_at
        )

    def charge_each(self, first: int, seconds: list[float]) -> None:
        """Count loop time for consecutive calls, starting at index `first`."""
        self._rpc.meter.charge(sum(seconds), self._requests[first])

    def reply_each(self, first: int, messages: list[bytes]) -> None:
        """Complete consecutive calls with status OK, starting at index `first`."""
        self._rpc.tally.sent += len(messages)
        self._rpc.meter.responded_each(self._requests, first, messages, self._received_at)
        send_replies(self._sender, self._streams[first : first + len(messages)], messages)

    def fail(self, code: int, text: str) -> None:
        """Fail every call of the batch that has no response yet."""
        for index in range(len(self._streams)):
            self.one(index).fail(code, text)


class StreamCall(_Call):
    """One streaming RPC, as seen by its handler."""

    __slots__ = ("_sent_bytes", "_started", "_tally")

    def __init__(self, sender: Sender, stream: Stream, rpc: "Rpc") -> None:
        super().__init__(sender, stream, rpc, b"", rpc.meter.meters.received_at)
        self._sent_bytes = 0
        self._tally: Tally | None = rpc.tally
        """None once the final status has been counted."""
        rpc.tally.started += 1
        self._started = rpc.tally.clock() if rpc.tally.clock is not None else 0.0

    @property
    def unsent_bytes(self) -> int:
        """Bytes passed to `send` that are held back by flow control or by a full socket."""
        return self._sender.unsent_bytes(self._stream)

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        """Queue one message per item of `heads`, each followed by `body`; never blocks."""
        stream = self._stream
        if stream.trailers is None:
            self._rpc.tally.sent += len(heads)
            sent_bytes = len(heads) * len(body)
            for head in heads:
                sent_bytes += len(head)
            self._sent_bytes += sent_bytes
            self._rpc.meter.streamed(sent_bytes, body)
            send_messages(self._sender, stream, heads, body)

    def finish(self, code: int = 0, text: str = "") -> None:
        """Close the stream with a status after all queued messages."""
        if self.is_open:
            self.count_end(code)
            send_status(self._sender, self._stream, code, text)

    def pause_reading(self) -> None:
        """Stop granting flow-control credit; data within the current window still arrives."""
        self._stream.is_paused = True

    def resume_reading(self) -> None:
        """Grant flow-control credit again."""
        stream = self._stream
        if stream.is_paused:
            stream.is_paused = False
            self._sender.replenish(stream)

    def count_received(self, messages: int) -> None:
        """Count messages received from the client."""
        self._rpc.tally.received += messages

    def count_end(self, code: int) -> None:
        """Count the stream's final status, at most once."""
        tally, self._tally = self._tally, None
        if tally is not None:
            tally.ended[code] += 1
            self._rpc.meter.stream_ended(self.request, self._sent_bytes, self.received_at)
            if tally.clock is not None:
                tally.seconds.observe(tally.clock() - self._started)


class StreamHandler(Protocol):
    """The service side of one streaming RPC; mirrors `StreamHandler` in `kvstore.rpc.call`."""

    def message_received(self, message: bytes) -> None:
        """Handle one complete message from the client."""
        ...

    def half_closed(self) -> None:
        """Handle the end of the client's messages."""
        ...

    def drained(self) -> None:
        """Resume sending: `unsent_bytes` has fallen below the low-water mark."""
        ...

    def closed(self) -> None:
        """Release resources: the stream is closed."""
        ...


class UnaryRoute(NamedTuple):
    """The handlers of a unary method."""

    handle: Callable[[UnaryCall, bytes], None]
    handle_each: Callable[[UnaryCalls, list[bytes]], None] | None = None
    """Fast path: handles a batch of calls that arrived together."""
    only_reads: bool = False
    """Whether the method is read-only, so that calls of other methods may be handled first."""


class StreamRoute(NamedTuple):
    """The handler factory of a streaming method."""

    open: Callable[[StreamCall], StreamHandler]


class Refusal(NamedTuple):
    """A route that fails every call with the same status."""

    code: int
    text: str
    http_status: int = 200


class Rpc:
    """The gRPC fields of a request head, parsed once per header block and cached as `route`."""

    __slots__ = ("encoding", "is_from_library", "metadata", "meter", "route", "tally", "timeout_s")

    def __init__(
        self,
        route: UnaryRoute | StreamRoute | Refusal,
        headers: Mapping[str, str],
        meter: Meter,
        tally: Tally = UNCOUNTED,
    ) -> None:
        """Raises BadMetadata if a header is malformed."""
        self.meter = meter
        self.route = route
        self.tally = tally
        self.encoding = headers.get("grpc-encoding")
        self.is_from_library = OWN_USER_AGENT not in headers.get("user-agent", OWN_USER_AGENT)
        timeout = headers.get("grpc-timeout")
        self.timeout_s = None if timeout is None else timeout_s(timeout)
        self.metadata: Mapping[str, str] = meter.metadata
