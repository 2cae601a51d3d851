"""The call objects that the JSON gateway passes to services; they respond in JSON."""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from kvstore.base.errors import Code, RpcError
from kvstore.member.interfaces import Scheduler
from kvstore.rpc.call import BufferedBody, StreamHandler, StreamMethod
from kvstore.rpc.gateway.message_text import json_of
from kvstore.rpc.gateway.protojson import json_text
from kvstore.rpc.gateway.responses import SLICE_BYTES, JsonWriter
from kvstore.rpc.gateway.routes import GatewayRoute
from kvstore.rpc.steps import step_soon
from kvstore.wire.grpc.tallies import Tally
from kvstore.wire.http import Body, BodyEvents, HttpResponse, Respond
from kvstore.wire.meters import Meter, start_of

_REQUESTS_PER_STEP: Final = 256
_STATUS = {
    Code.OK: 200,
    Code.CANCELLED: 499,
    Code.UNKNOWN: 500,
    Code.INVALID_ARGUMENT: 400,
    Code.DEADLINE_EXCEEDED: 504,
    Code.NOT_FOUND: 404,
    Code.ALREADY_EXISTS: 409,
    Code.PERMISSION_DENIED: 403,
    Code.RESOURCE_EXHAUSTED: 429,
    Code.FAILED_PRECONDITION: 400,
    Code.ABORTED: 409,
    Code.OUT_OF_RANGE: 400,
    Code.UNIMPLEMENTED: 501,
    Code.INTERNAL: 500,
    Code.UNAVAILABLE: 503,
    Code.DATA_LOSS: 500,
    Code.UNAUTHENTICATED: 401,
}
_JSON = "application/json"
_HEADERS = {"grpc-metadata-content-type": "application/grpc"}
_HEAD = HttpResponse(status=200, content_type=_JSON, headers=_HEADERS)


def error_response(code: int, text: str, *, is_stream: bool = False) -> HttpResponse:
    """Format a gRPC status as etcd's gateway does."""
    status = {"code": int(code), "message": text}
    body = json_text({"error": status} if is_stream else status).encode()
    return HttpResponse(status=_STATUS.get(Code(code), 500), body=body, content_type=_JSON)


class CallContext(NamedTuple):
    """The inputs that unary and streaming gateway calls share."""

    route: GatewayRoute
    meter: Meter
    """Has the call's metadata and origin."""
    respond: Respond
    tally: Tally
    scheduler: Scheduler


class MeteredScheduler:
    """Charges the actions that it runs, such as encoding JSON, to one call."""

    def __init__(self, scheduler: Scheduler, meter: Meter) -> None:
        self._scheduler = scheduler
        self._meter = meter

    def soon(self, action: Callable[[], None]) -> None:
        """Run `action` in the next iteration of the loop."""
        self._scheduler.soon(partial(self._meter.run, action))

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run `action` after `delay_s` seconds."""
        self._scheduler.later(delay_s, partial(self._meter.run, action))


def _begin(tally: Tally) -> float:
    """Count a new call; return its start time, or 0 if latency is not measured."""
    tally.started += 1
    return 0.0 if tally.clock is None else tally.clock()


class JsonUnaryCall:
    """A `UnaryCall` that responds in JSON; large responses are streamed in chunks."""

    timeout_s: float | None = None
    client_name = ""
    """Gateway clients are authenticated by token only."""

    def __init__(self, context: CallContext, request: bytes) -> None:
        self._request = request
        self._received_at = context.meter.meters.clock()
        self.metadata = context.meter.metadata
        self.origin = context.meter.origin
        self._context = context
        self._started = _begin(context.tally)
        self._writer: JsonWriter | None = None
        self._source: BodyEvents | None = None

    @property
    def is_open(self) -> bool:
        """Whether a response can still reach the client."""
        return self._context.respond.is_open

    def reply(self, message: bytes) -> None:
        """Complete the call with status OK and `message`."""
        self._end(Code.OK, len(message))
        if len(message) <= SLICE_BYTES:
            clock = self._context.meter.meters.clock
            started = clock()
            body = json_of(self._context.route.reply.FromString(message)).encode()
            self.charge(clock() - started)
            self._context.respond(
                HttpResponse(status=200, body=body, content_type=_JSON, headers=_HEADERS)
            )
        elif self.is_open:
            writer = self._begin_chunks(len(message))
            writer.write(message)
            writer.end()

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        """Start an OK response whose message is written in chunks."""
        if message_bytes <= SLICE_BYTES:
            return BufferedBody(self.reply)
        self._end(Code.OK, message_bytes)
        if not self.is_open:
            self._context.scheduler.soon(events.closed)
            return BufferedBody(lambda _: None)
        self._source = events
        return self._begin_chunks(message_bytes)

    def fail(self, code: int, text: str) -> None:
        """Fail the call; a partly sent response is left as invalid JSON."""
        response = error_response(code, text)
        if self._writer is None:
            self._end(code, 0)
            self._context.respond(response)
        else:
            self._writer.abort(f"\n{response.body.decode()}\n")

    def charge(self, seconds: float) -> None:
        """Count loop time that was spent on this call after its handler had returned."""
        self._context.meter.charge(seconds, self._request)

    def drained(self) -> None:
        """Resume writing now that the client has caught up."""
        if self._writer is not None:
            self._writer.proceed()

    def closed(self) -> None:
        """Stop writing because the client has disconnected."""
        if self._writer is not None:
            self._writer.close()
        source, self._source = self._source, None
        if source is not None:
            source.closed()

    def _begin_chunks(self, message_bytes: int) -> JsonWriter:
        context = self._context
        body = context.respond.begin(_HEAD, self)
        self._writer = JsonWriter(body, context.scheduler, self._writer_drained, self._failed)
        self._writer.message(context.route.reply, message_bytes)
        return self._writer

    def _writer_drained(self) -> None:
        if self._source is not None:
            self._source.drained()

    def _failed(self, error: RpcError) -> None:
        self.fail(error.code, error.message)
        self.closed()

    def _end(self, code: int, sent_bytes: int) -> None:
        self._context.meter.responded(self._request, sent_bytes, self._received_at)
        tally = self._context.tally
        if tally.clock is not None:
            tally.seconds.observe(tally.clock() - self._started)
        if not self.is_open:
            tally.ended[Code.CANCELLED] += 1
        elif code:
            tally.ended[code] += 1
        else:
            tally.sent += 1


class JsonStreamCall:
    """A `StreamCall` that sends each message as one line of JSON."""

    client_name = ""

    def __init__(self, context: CallContext) -> None:
        self.metadata = context.meter.metadata
        self.origin = context.meter.origin
        self.is_open = True
        self._context = context
        self._started = _begin(context.tally)
        self._writer: JsonWriter | None = None
        self._handler: StreamHandler | None = None
        self._requests: deque[bytes] = deque()
        """Requests that have not been delivered to the handler yet."""
        self._delivered: Callable[[], None] | None = None
        self._is_paused = False
        self._request = b""
        self._sent_bytes = 0
        self._received_at = context.meter.meters.clock()

    def open(self, method: StreamMethod) -> None:
        """Start the handler."""
        self._handler = method.open(self)

    def receive(self, requests: list[bytes] | RpcError, then: Callable[[], None]) -> None:
        """Deliver requests in slices, then call `then`; an error closes the stream instead."""
        if isinstance(requests, RpcError):
            self._refuse(requests)
        elif self.is_open:
            self._requests.extend(requests)
            self._delivered = then
            self._deliver()

    def half_close(self) -> None:
        """Notify the handler that there are no more requests."""
        assert self._handler is not None
        self._handler.half_closed()

    # --- called by the handler

    @property
    def unsent_bytes(self) -> int:
        """Bytes that have not been sent to the client yet."""
        return 0 if self._writer is None else self._writer.unsent_bytes

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        """Queue one message per item of `heads`, each followed by `body`."""
        if not self.is_open or (writer := self._ensure_writer()) is None:
            return
        self._context.tally.sent += len(heads)
        sent_bytes = sum(map(len, heads)) + len(heads) * len(body)
        self._sent_bytes += sent_bytes
        self._context.meter.streamed(sent_bytes, body)
        for head in heads:
            writer.text('{"result":')
            writer.message(self._context.route.reply, len(head) + len(body))
            writer.write(head)
            writer.write(body)
            writer.text("}\n")

    def finish(self, code: int = 0, text: str = "") -> None:
        """Close the stream with a status after all queued messages."""
        if not self.is_open:
            return
        self._end(code)
        if code and self._writer is None:
            self._context.respond(error_response(code, text, is_stream=True))
        elif (writer := self._ensure_writer()) is not None:
            if code:
                writer.text(error_response(code, text, is_stream=True).body.decode() + "\n")
            writer.end()

    def charge(self, seconds: float) -> None:
        """Count loop time that was spent on this call outside its handler's methods."""
        self._context.meter.charge(seconds, self._request)

    def pause_reading(self) -> None:
        """Stop delivering requests."""
        self._is_paused = True

    def resume_reading(self) -> None:
        """Resume delivering requests in the next loop iteration."""
        if self._is_paused:
            self._is_paused = False
            self._deliver_soon()

    # --- `BodyEvents`

    def drained(self) -> None:
        """Resume writing now that the client has caught up."""
        if self._writer is not None:
            self._writer.proceed()

    def closed(self) -> None:
        """Stop writing because the client has disconnected."""
        if self._writer is not None:
            self._writer.close()
        if self.is_open:
            self._end(Code.CANCELLED)
            if self._handler is not None:
                self._handler.closed()

    # --- internals

    def _deliver(self) -> None:
        assert self._handler is not None
        for _ in range(_REQUESTS_PER_STEP):
            if not self._requests:
                delivered, self._delivered = self._delivered, None
                if delivered is not None:
                    delivered()
                return
            if self._is_paused:
                return
            self._context.tally.received += 1
            request = self._requests.popleft()
            self._request = start_of(request)
            self._handler.message_received(request)
            self._context.meter.handled(1, len(request), request)
        self._deliver_soon()

    def _deliver_soon(self) -> None:
        step_soon(self._context.scheduler, self._deliver, self._refuse)

    def _refuse(self, error: RpcError) -> None:
        if self.is_open and self._handler is not None:
            self._handler.closed()
        self.finish(error.code, error.message)

    def _writer_drained(self) -> None:
        if self.is_open and self._handler is not None:
            self._handler.drained()

    def _writer_failed(self, error: RpcError) -> None:
        assert self._writer is not None
        response = error_response(error.code, error.message, is_stream=True)
        self._writer.abort(f"\n{response.body.decode()}\n")
        self._refuse(error)

    def _end(self, code: int) -> None:
        self.is_open = False
        self._requests.clear()
        self._delivered = None
        self._context.meter.stream_ended(self._request, self._sent_bytes, self._received_at)
        tally = self._context.tally
        tally.ended[code] += 1
        if tally.clock is not None:
            tally.seconds.observe(tally.clock() - self._started)

    def _ensure_writer(self) -> JsonWriter | None:
        """Return the body's writer, starting the response if needed; None if the client left."""
        context = self._context
        if self._writer is None:
            if not context.respond.is_open:
                context.scheduler.soon(self.closed)  # deferred: the handler is running
                return None
            body = context.respond.begin(_HEAD, self)
            self._writer = JsonWriter(
                body, context.scheduler, self._writer_drained, self._writer_failed
            )
        return self._writer
