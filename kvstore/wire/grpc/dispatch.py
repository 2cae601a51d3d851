"""Routes HTTP/2 requests to gRPC methods, or rejects them with grpc-go's error messages."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from kvstore.base.errors import Code
from kvstore.wire.grpc.calls import (
    Refusal,
    Rpc,
    StreamCall,
    StreamHandler,
    StreamRoute,
    TimedUnaryCall,
    UnaryCall,
    UnaryRoute,
)
from kvstore.wire.grpc.framing import BadMessage, MessageReader
from kvstore.wire.grpc.metadata import BadMetadata, metadata_of
from kvstore.wire.grpc.replies import send_status
from kvstore.wire.grpc.tallies import UNCOUNTED, UNKNOWN, Tallies, Tally
from kvstore.wire.grpc.turns import StreamTurns
from kvstore.wire.http2.request_head import RequestHead
from kvstore.wire.http2.sender import Sender
from kvstore.wire.http2.stream import Consumer, Stream
from kvstore.wire.meters import Meter, Meters, start_of
from kvstore.wire.request_id import ALIASED

HELD_BYTES_MAX: Final = 64 << 20
"""Default limit on the bytes of incomplete messages that one connection may buffer."""
_HELD_MESSAGES_MIN: Final = 8
"""The limit is raised so that this many messages of the maximum size fit."""

OpenHttp = Callable[[Sender, Stream, RequestHead], Consumer]
"""Returns the consumer for a non-gRPC request."""


_NOT_GRPC: Final = object()
"""Sentinel route for non-gRPC requests."""


class Routes:
    """The methods of a server by path, shared by its connections."""

    def __init__(
        self,
        methods: Mapping[str, UnaryRoute | StreamRoute],
        tallies: Tallies | None = None,
        meters: Meters | None = None,
    ) -> None:
        self.tallies = tallies or Tallies()
        self.meters = meters or Meters()
        self._methods = dict(methods)
        self._services = {path.rpartition("/")[0] for path in methods}

    def find(self, head: RequestHead) -> UnaryRoute | StreamRoute | Refusal:
        """Return the route for `head`, or the error with which grpc-go would reject it."""
        if head.method != "POST":
            text = f'Received a HEADERS frame with :method "{head.method}" which should be POST'
            return Refusal(Code.INTERNAL, text, 405)
        encoding = head.headers.get("grpc-encoding", "identity")
        if encoding not in ("identity", "gzip"):
            text = f'grpc: Decompressor is not installed for grpc-encoding "{encoding}"'
            return Refusal(Code.UNIMPLEMENTED, text)
        route = self._methods.get(head.path)
        if route is not None:
            return route
        service, slash, method = head.path.removeprefix("/").rpartition("/")
        if not slash:
            return Refusal(Code.UNIMPLEMENTED, f'malformed method name: "{head.path}"')
        if f"/{service}" in self._services:
            text = f"unknown method {method} for service {service}"
            return Refusal(Code.UNIMPLEMENTED, text)
        return Refusal(Code.UNIMPLEMENTED, f"unknown service {service}")

    def tally(self, head: RequestHead, route: UnaryRoute | StreamRoute | Refusal) -> Tally:
        """Return the counters for this method and client version."""
        if isinstance(route, Refusal):
            return UNCOUNTED
        version = head.headers.get("client-api-version", UNKNOWN)
        return self.tallies.of(head.path, version, is_stream=isinstance(route, StreamRoute))


class Dispatcher:
    """Dispatches the requests of one connection (implements `http2.connection.Requests`)."""

    def __init__(
        self, sender: Sender, routes: Routes, open_http: OpenHttp, *, message_bytes_max: int
    ) -> None:
        self.held_bytes = 0
        self.sender = sender
        self.turns = StreamTurns(routes.meters)
        self._routes = routes
        self._open_http = open_http
        self.message_bytes_max = message_bytes_max
        self.held_bytes_max = max(HELD_BYTES_MAX, _HELD_MESSAGES_MIN * message_bytes_max)

    def prepare(self, head: RequestHead) -> None:
        """Detect gRPC by the content type, and look up the method."""
        if not head.headers.get("content-type", "").startswith("application/grpc"):
            head.route = _NOT_GRPC
            return
        # So every check, limit and metric of a method also covers its requests with an ID.
        head.path = ALIASED.get(head.path, head.path)
        try:
            route = self._routes.find(head)
            path = UNKNOWN if isinstance(route, Refusal) else head.path
            meter = self._meter(path, metadata_of(head.headers))
            rpc = Rpc(route, head.headers, meter, self._routes.tally(head, route))
        except BadMetadata as error:
            rpc = Rpc(Refusal(Code.INTERNAL, str(error), 400), {}, self._meter(UNKNOWN, {}))
        head.route = rpc

    def open(self, stream: Stream, head: RequestHead) -> Consumer:
        """Return the consumer for the body of a new request."""
        rpc = head.route
        if type(rpc) is not Rpc:
            return self._open_http(self.sender, stream, head)
        route = rpc.route
        if isinstance(route, Refusal):
            rpc.meter.handled(1, 0, b"")
            return self._refuse(stream, route)
        reader = MessageReader(message_bytes_max=self.message_bytes_max, encoding=rpc.encoding)
        if isinstance(route, UnaryRoute):
            rpc.tally.started += 1
            kind = UnaryCall if rpc.tally.clock is None else TimedUnaryCall
            unary = kind(self.sender, stream, rpc, b"", self._routes.meters.received_at)
            return _UnaryConsumer(self, route, unary, reader)
        call = StreamCall(self.sender, stream, rpc)
        handler = route.open(call)
        rpc.meter.handled(0, 0, b"")
        return _StreamConsumer(self, handler, call, reader)

    def _meter(self, path: str, metadata: Mapping[str, str]) -> Meter:
        sender = self.sender
        return Meter(self._routes.meters, path, sender.origin, metadata, sender.client_name)

    def _refuse(self, stream: Stream, refusal: Refusal) -> Consumer:
        send_status(
            self.sender,
            stream,
            refusal.code,
            refusal.text,
            http_status=refusal.http_status,
        )
        return _DISCARD


class _DiscardingConsumer:
    """Discards the body of a request that has already been rejected."""

    expects_end = False

    def data(self, payload: bytes) -> None:
        pass

    def ended(self) -> None:
        pass

    def drained(self) -> None:
        pass

    def released(self) -> None:
        pass

    def aborted(self) -> None:
        pass


_DISCARD: Final = _DiscardingConsumer()


class _Body:
    """Charges the bytes buffered for one call against the connection's limit."""

    __slots__ = ("_dispatcher", "_held_bytes", "_reader")

    def __init__(self, dispatcher: Dispatcher, reader: MessageReader) -> None:
        self._dispatcher = dispatcher
        self._reader = reader
        self._held_bytes = 0

    def messages(self, payload: bytes) -> list[bytes]:
        """Return the messages that `payload` completes."""
        messages = list(self._reader.messages(payload))
        self._hold(self._reader.held_bytes)
        if self._dispatcher.held_bytes > self._dispatcher.held_bytes_max:
            raise BadMessage(Code.RESOURCE_EXHAUSTED, "grpc: too many unfinished messages")
        return messages

    @property
    def is_unfinished(self) -> bool:
        """Whether a message has been only partly received."""
        return self._held_bytes > 0

    def drop(self) -> None:
        """Return the buffered bytes to the connection's budget."""
        self._hold(0)

    def _hold(self, held_bytes: int) -> None:
        self._dispatcher.held_bytes += held_bytes - self._held_bytes
        self._held_bytes = held_bytes


class _UnaryConsumer:
    """Collects the single request message of a unary call."""

    __slots__ = ("_body", "_call", "_message", "_route", "expects_end")

    def __init__(
        self, dispatcher: Dispatcher, route: UnaryRoute, call: UnaryCall, reader: MessageReader
    ) -> None:
        self.expects_end = True
        self._body = _Body(dispatcher, reader)
        self._route = route
        self._call = call
        self._message: bytes | None = None

    def data(self, payload: bytes) -> None:
        self._call.meter.handled(0, len(payload), b"")
        try:
            messages = self._body.messages(payload)
        except BadMessage as error:
            self._fail(error.code, error.text)
            return
        for message in messages:
            if self._message is not None:
                self._fail(
                    Code.INTERNAL,
                    "cardinality violation: received multiple request messages for "
                    "non-client-streaming RPC",
                )
                return
            self._message = message

    def ended(self) -> None:
        self.expects_end = False
        if self._body.is_unfinished:
            self._fail(Code.INTERNAL, "unexpected EOF")
        elif self._message is None:
            self._fail(
                Code.INTERNAL,
                "cardinality violation: received no request message from non-client-streaming RPC",
            )
        elif self._call.is_open:
            call, message = self._call, self._message
            call.request, call.received_at = message, call.meter.meters.received_at
            self._route.handle(call, message)
            call.meter.handled(1, 0, message)

    def drained(self) -> None:
        pass

    def released(self) -> None:
        self._body.drop()

    def aborted(self) -> None:
        pass

    def _fail(self, code: Code, text: str) -> None:
        self._body.drop()
        self._call.fail(code, text)


class _StreamConsumer:
    """Passes a streaming call's messages to its handler, in its connection's turns."""

    __slots__ = ("_body", "_call", "_handler", "_is_closed", "_turns", "expects_end")

    def __init__(
        self,
        dispatcher: Dispatcher,
        handler: StreamHandler,
        call: StreamCall,
        reader: MessageReader,
    ) -> None:
        self.expects_end = False
        self._body = _Body(dispatcher, reader)
        self._handler = handler
        self._turns = dispatcher.turns
        self._call = call
        self._is_closed = False

    def data(self, payload: bytes) -> None:
        if self._turns.must_wait():
            self._turns.add(partial(self._deliver, payload))
        else:
            self._deliver(payload)

    def ended(self) -> None:
        if self._turns.must_wait():
            self._turns.add(self._half_close)
        else:
            self._half_close()

    def _deliver(self, payload: bytes) -> None:
        if not self._call.is_open:
            return  # we finished the call, but the response is still being sent
        try:
            messages = self._body.messages(payload)
        except BadMessage as error:
            self._fail(error.code, error.text)
            return
        # The stall timeout applies within a message; between messages a client may be idle.
        self.expects_end = self._body.is_unfinished
        self._turns.messages += len(messages)
        self._call.count_received(len(messages))
        for message in messages:
            if not self._call.is_open:
                break
            self._call.request = start_of(message)
            self._handler.message_received(message)
        self._call.meter.handled(len(messages), len(payload), self._call.request)

    def _half_close(self) -> None:
        self.expects_end = False
        if not self._call.is_open:
            return
        if self._body.is_unfinished:
            self._fail(Code.INTERNAL, "unexpected EOF")
        else:
            self._handler.half_closed()

    def drained(self) -> None:
        if self._call.is_open:
            self._handler.drained()

    def released(self) -> None:
        self._body.drop()

    def aborted(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._call.count_end(Code.CANCELLED)
            self._handler.closed()

    def _fail(self, code: Code, text: str) -> None:
        self._body.drop()
        self._call.finish(code, text)
        self.aborted()
