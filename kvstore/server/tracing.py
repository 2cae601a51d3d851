"""Distributed tracing with OpenTelemetry's SDK, which is in the extra `tracing`.

A sampled call is wrapped, and gets its spans when it ends; all others take the usual path. A write
also gets a span for each phase of its batch. No span has a key, a value or a token.
"""

import logging
import math
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, cast

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.sampling import ALWAYS_ON
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from kvstore.base.entropy import Entropy
from kvstore.base.errors import Code
from kvstore.member import Member
from kvstore.rpc.call import (
    Method,
    StreamCall,
    StreamHandler,
    StreamMethod,
    UnaryCall,
    UnaryCalls,
    UnaryMethod,
)
from kvstore.server.config.tracing import TracingSettings
from kvstore.wire.http import Body, BodyEvents

_PROPAGATOR: Final = TraceContextTextMapPropagator()
_PARENT: Final = "traceparent"
_SERVER_FAULTS: Final = (
    *(Code.UNKNOWN, Code.DEADLINE_EXCEEDED, Code.UNIMPLEMENTED),
    *(Code.INTERNAL, Code.UNAVAILABLE, Code.DATA_LOSS),
)
"""By OpenTelemetry's conventions, which etcd follows, only these make a server's span an error."""
_EXPORT_TIMEOUT_S: Final = 2
"""A collector that is down delays a member's stop by about this."""
_BATCHES_MAX: Final = 4096
"""The sending times that are kept. A lost batch never removes its own."""

_End = Callable[[int, str], None]
"""Ends a call's span with its gRPC status."""


class Tracing:
    """Traces the calls of one member. A thread exports the spans from a bounded queue."""

    def __init__(self, settings: TracingSettings, member: Member, entropy: Entropy) -> None:
        attributes = {
            "service.name": settings.service_name,
            "service.instance.id": settings.instance_id or member.config.name,
        }
        self._provider = TracerProvider(
            ALWAYS_ON, Resource.create(attributes), shutdown_on_exit=False
        )
        exporter = OTLPSpanExporter(
            settings.address,
            insecure=not settings.address.startswith("https://"),
            timeout=_EXPORT_TIMEOUT_S,
        )
        self._provider.add_span_processor(BatchSpanProcessor(exporter))
        self._tracer = self._provider.get_tracer("kvstore")
        # It warns of each malformed `tracestate`, and quotes it.
        logging.getLogger("opentelemetry.trace.span").setLevel(logging.ERROR)
        self._member = member
        self._clock = member.clock.monotonic
        self._entropy = entropy
        self._share = settings.sampled_share
        self._unsampled = self._next_gap()
        """How many calls without a trace will pass before one is sampled."""
        self._sent_at: dict[int, float] = {}
        self._responding_sent_at: float | None = None
        member.proposals.observer = self

    def traced(self, path: str, method: Method) -> Method:
        """Return `method`, with spans for the calls that are sampled."""
        if isinstance(method, StreamMethod):
            return StreamMethod(partial(self._open, path, method))
        handle_each = method.handle_each and partial(self._handle_each, path, method)
        return method._replace(handle=partial(self._handle, path, method), handle_each=handle_each)

    def close(self) -> None:
        """Export the remaining spans."""
        self._provider.shutdown()

    # --- BatchObserver

    def sent(self, sequence: int) -> None:
        self._sent_at[sequence] = self._clock()
        self._sent_at.pop(sequence - _BATCHES_MAX, None)

    def responding(self, sequence: int | None) -> None:
        self._responding_sent_at = None if sequence is None else self._sent_at.pop(sequence, None)

    # --- calls

    def _handle(self, path: str, method: UnaryMethod, call: UnaryCall, message: bytes) -> None:
        end = self._begin(path, call.metadata)
        method.handle(call if end is None else cast("UnaryCall", _Traced(call, end)), message)

    def _handle_each(
        self, path: str, method: UnaryMethod, calls: UnaryCalls, messages: list[bytes]
    ) -> None:
        assert method.handle_each is not None
        if _PARENT not in calls.metadata and self._unsampled >= len(messages):
            self._unsampled -= len(messages)
            method.handle_each(calls, messages)
            return
        for index, message in enumerate(messages):
            self._handle(path, method, calls.one(index), message)

    def _open(self, path: str, method: StreamMethod, call: StreamCall) -> StreamHandler:
        end = self._begin(path, call.metadata)
        if end is None:
            return method.open(call)
        handler = method.open(cast("StreamCall", _Traced(call, end)))
        return cast("StreamHandler", _Traced(handler, end))

    def _begin(self, path: str, metadata: Mapping[str, str]) -> _End | None:
        """Return what ends the call's span; None if the call is not sampled."""
        context = _PROPAGATOR.extract(metadata) if _PARENT in metadata else Context()
        if context:
            if not trace.get_current_span(context).get_span_context().trace_flags.sampled:
                return None
        elif self._unsampled >= 1:
            self._unsampled -= 1
            return None
        else:
            self._unsampled = self._next_gap()
        began_at, has_ended = self._clock(), False

        def end(code: int, text: str) -> None:
            nonlocal has_ended
            if not has_ended:
                has_ended = True
                self._record(path, context, began_at, code, text)

        return end

    def _next_gap(self) -> float:
        """Draw from the geometric distribution, which spares a random number for each call."""
        if self._share in (0, 1):
            return 0 if self._share else math.inf
        return math.log1p(-self._entropy.fraction()) // math.log1p(-self._share)

    def _record(self, path: str, context: Context, began_at: float, code: int, text: str) -> None:
        now, now_ns = self._clock(), round(self._member.clock.unix() * 1e9)

        def unix_ns(moment: float) -> int:
            return now_ns - round((now - moment) * 1e9)

        _, service, method = path.split("/")
        attributes: dict[str, str | int] = {
            "rpc.system.name": "grpc",
            "rpc.response.status_code": Code(code).name,
            # The names before etcd 3.7, which existing queries use.
            "rpc.system": "grpc",
            "rpc.service": service,
            "rpc.method": method,
            "rpc.grpc.status_code": int(code),
        }
        span = self._tracer.start_span(
            path[1:], context, trace.SpanKind.SERVER, attributes, start_time=unix_ns(began_at)
        )
        if code in _SERVER_FAULTS:
            span.set_status(trace.StatusCode.ERROR, text)
        sent_at, applying_at = self._responding_sent_at, self._member.metrics.apply_started_at
        if sent_at is not None and began_at <= sent_at <= applying_at:
            inner = trace.set_span_in_context(span)
            for name, start, end in (
                ("queue", began_at, sent_at),
                ("commit", sent_at, applying_at),
                ("apply", applying_at, now),
            ):
                self._tracer.start_span(name, inner, start_time=unix_ns(start)).end(unix_ns(end))
        span.end(now_ns)


class _Traced:
    """Stands in for a call, its response body or a handler, and notices the end of the call."""

    def __init__(self, inner: Any, end: _End) -> None:
        self._inner = inner
        self._end = end

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def reply(self, message: bytes) -> None:
        self._end(0, "")
        self._inner.reply(message)

    def fail(self, code: int, text: str) -> None:
        self._end(code, text)
        self._inner.fail(code, text)

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        body = self._inner.begin(message_bytes, _Traced(events, self._end))
        return cast("Body", _Traced(body, self._end))

    def end(self) -> None:
        self._end(0, "")
        self._inner.end()

    def finish(self, code: int = 0, text: str = "") -> None:
        self._end(code, text)
        self._inner.finish(code, text)

    def closed(self) -> None:
        self._end(Code.CANCELLED, "canceled by the client")
        self._inner.closed()
