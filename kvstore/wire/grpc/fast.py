"""Fast path: dispatches batches of single-frame unary requests without a consumer for each."""

from kvstore.wire.grpc.calls import Rpc, TimedUnaryCall, UnaryCall, UnaryCalls, UnaryRoute
from kvstore.wire.grpc.dispatch import Dispatcher
from kvstore.wire.grpc.framing import PREFIX_BYTES
from kvstore.wire.http2.request_head import RequestHead
from kvstore.wire.http2.stream import Stream


class FastDispatcher(Dispatcher):
    """A dispatcher that accepts complete unary requests in batches."""

    def prepare(self, head: RequestHead) -> None:
        """Look up the method, and enable batching if it is unary."""
        super().prepare(head)
        rpc = head.route
        if type(rpc) is Rpc and type(rpc.route) is UnaryRoute:
            head.serve_batch = self.serve_batch
            head.only_reads = rpc.route.only_reads

    def serve_batch(self, head: RequestHead, streams: list[Stream], bodies: list[bytes]) -> None:
        """Dispatch a batch of requests, each with its complete body."""
        rpc = head.route
        if type(rpc) is Rpc and type(rpc.route) is UnaryRoute:
            messages = _messages(bodies, self.message_bytes_max)
            if messages is not None:
                self._handle(rpc, rpc.route, streams, messages)
                return
        for stream, body in zip(streams, bodies, strict=True):
            stream.consumer = consumer = self.open(stream, head)
            if body:
                consumer.data(body)
            if stream.is_open:
                consumer.ended()

    def _handle(
        self, rpc: Rpc, route: UnaryRoute, streams: list[Stream], messages: list[bytes]
    ) -> None:
        tally, meter, sender = rpc.tally, rpc.meter, self.sender
        count = len(streams)
        tally.started += count
        if route.handle_each is not None and count > 1 and tally.clock is None:
            route.handle_each(UnaryCalls(sender, streams, rpc, messages), messages)
            meter.handled(count, sum(map(len, messages)), messages[-1])
            return
        handle, now = route.handle, meter.meters.received_at
        for index, stream in enumerate(streams):
            message = messages[index]
            if tally.clock is None:
                handle(UnaryCall(sender, stream, rpc, message, now), message)
            else:
                handle(TimedUnaryCall(sender, stream, rpc, message, now), message)
            meter.handled(1, len(message), message)


def _messages(bodies: list[bytes], bytes_max: int) -> list[bytes] | None:
    """Return the single uncompressed message of each body; None if any body is different."""
    for body in bodies:
        size = len(body) - PREFIX_BYTES
        if not 0 <= size <= bytes_max:
            return None
        # A body is one frame, so its length fits in two bytes.
        if body[0] or body[1] or body[2] or body[3] * 256 + body[4] != size:
            return None
    return [body[PREFIX_BYTES:] for body in bodies]
