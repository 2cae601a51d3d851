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
            handle_each = rpc.route.handle_each
            if messages is not None:
                tally = rpc.tally
                tally.started += len(streams)
                if handle_each is not None and len(streams) > 1 and tally.clock is None:
                    handle_each(UnaryCalls(self.sender, streams, rpc), messages)
                    return
                handle = rpc.route.handle
                for index, stream in enumerate(streams):
                    if tally.clock is None:
                        handle(UnaryCall(self.sender, stream, rpc), messages[index])
                    else:
                        handle(TimedUnaryCall(self.sender, stream, rpc), messages[index])
                return
        for stream, body in zip(streams, bodies, strict=True):
            stream.consumer = consumer = self.open(stream, head)
            if body:
                consumer.data(body)
            if stream.is_open:
                consumer.ended()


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
