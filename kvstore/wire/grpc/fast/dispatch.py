"""Makes calls of requests that came together, each in one piece, without a consumer for each."""

from kvstore.wire.grpc.calls import Rpc, TimedUnaryCall, UnaryCall, UnaryCalls, UnaryRoute
from kvstore.wire.grpc.dispatch import Dispatcher
from kvstore.wire.grpc.framing import PREFIX_BYTES
from kvstore.wire.http2.request_head import RequestHead
from kvstore.wire.http2.stream import Stream


class FastDispatcher(Dispatcher):
    """A dispatcher that takes unary calls whole."""

    def prepare(self, head: RequestHead) -> None:
        """Find the method, and say whether its calls are taken whole."""
        super().prepare(head)
        rpc = head.route
        if type(rpc) is Rpc and type(rpc.route) is UnaryRoute:
            head.serve_whole = self.whole
            head.only_reads = rpc.route.only_reads

    def whole(self, head: RequestHead, streams: list[Stream], bodies: list[bytes]) -> None:
        """Serve requests that arrived together, each in one piece."""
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
    """Return the one uncompressed message in each body, or None if a body holds anything else."""
    for body in bodies:
        size = len(body) - PREFIX_BYTES
        if not 0 <= size <= bytes_max:
            return None
        # A body is one frame, so two bytes hold its length.
        if body[0] or body[1] or body[2] or body[3] * 256 + body[4] != size:
            return None
    return [body[PREFIX_BYTES:] for body in bodies]
