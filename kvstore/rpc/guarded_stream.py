"""An unforeseen exception in a stream's handler ends that stream, and nothing else."""

from collections.abc import Callable

from kvstore.base.errors import RpcError
from kvstore.member.guarded import request_failed
from kvstore.rpc.call import StreamCall, StreamHandler


class GuardedStream:
    """Wraps a stream's handler so that an exception in it fails only that stream."""

    __slots__ = ("_call", "_handler")

    def __init__(self, call: StreamCall, open_: Callable[[StreamCall], StreamHandler]) -> None:
        self._call = call
        self._handler: StreamHandler | None = None
        try:
            self._handler = open_(call)
        except Exception as cause:
            self._fail(request_failed(cause))

    def message_received(self, message: bytes) -> None:
        """Forward a message to the handler."""
        if self._handler is not None:
            try:
                self._handler.message_received(message)
            except Exception as cause:
                self._fail(request_failed(cause))

    def half_closed(self) -> None:
        """Forward the client's half-close to the handler."""
        if self._handler is not None:
            try:
                self._handler.half_closed()
            except Exception as cause:
                self._fail(request_failed(cause))

    def drained(self) -> None:
        """Forward the drain event to the handler."""
        if self._handler is not None:
            try:
                self._handler.drained()
            except Exception as cause:
                self._fail(request_failed(cause))

    def closed(self) -> None:
        """Close the handler, at most once."""
        handler, self._handler = self._handler, None
        if handler is not None:
            try:
                handler.closed()
            except Exception as cause:
                request_failed(cause)  # only logs: the stream is already closed

    def _fail(self, error: RpcError) -> None:
        """Let the handler release its resources, then send the error status."""
        self.closed()
        self._call.finish(error.code, error.message)
