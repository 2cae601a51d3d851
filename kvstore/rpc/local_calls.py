"""In-process calls from one service to another, on behalf of a client.

They go through the same handlers as remote calls, with the client's identity. So the Lock service
can do only what the KV service would allow that client to do.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.errors import Code, RequestRefused, RpcError
from kvstore.member.failures import deliver_result, request_failed
from kvstore.member.interfaces import Scheduler
from kvstore.rpc.call import BufferedBody, Call, Method, StreamHandler, StreamMethod, UnaryMethod
from kvstore.rpc.streams import RETRYING_CLIENT
from kvstore.wire.http import Body, BodyEvents

_Reply = TypeVar("_Reply", bound=Message)

UNSENT_BYTES_MAX = 4 << 20


class CallFailed(RequestRefused):
    """The error status of a local call; its message is passed on to the client."""

    def __init__(self, code: int, message: str) -> None:
        self.code = Code(code)
        self.message = message
        super().__init__()


class LocalCalls:
    """Invokes this member's gRPC methods in process."""

    def __init__(self, methods: Mapping[str, Method], scheduler: Scheduler) -> None:
        self._methods = methods
        self._scheduler = scheduler

    def unary(
        self,
        path: str,
        request: Message,
        reply: type[_Reply],
        client: Call,
        done: Callable[[_Reply | RpcError], None],
    ) -> None:
        """Call a unary method; `done` receives the response or the error, now or later."""
        method = self._methods[path]
        assert isinstance(method, UnaryMethod)

        def finished(message: bytes | RpcError) -> None:
            deliver_result(
                done, message if isinstance(message, RpcError) else reply.FromString(message)
            )

        method.handle(_UnaryCall(client, finished), request.SerializeToString())

    def stream(
        self,
        path: str,
        request: Message,
        client: Call,
        received: Callable[[bytes], None],
        ended: Callable[[RpcError | None], None],
    ) -> Callable[[], None]:
        """Open a streaming method with one request; return a function that closes the stream.

        `received` is called with each message; if it raises, the stream fails. `ended` is called
        once, unless the caller closes the stream first.
        """
        method = self._methods[path]
        assert isinstance(method, StreamMethod)
        call = _StreamCall(client, self._scheduler, received, ended)
        handler = method.open(call)
        call.handler = handler
        if call.is_open:
            handler.message_received(request.SerializeToString())
        return call.close


class _UnaryCall:
    """A `UnaryCall` that passes its response to a callback."""

    timeout_s: float | None = None

    def __init__(self, client: Call, done: Callable[[bytes | RpcError], None]) -> None:
        self._done: Callable[[bytes | RpcError], None] | None = done
        self.metadata, self.client_name = client.metadata, client.client_name
        self.origin, self.charge = client.origin, client.charge

    @property
    def is_open(self) -> bool:
        # Stays open even if the client has left, because work done for it may need undoing.
        return self._done is not None

    def reply(self, message: bytes) -> None:
        self._complete(message)

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        return BufferedBody(self.reply)

    def fail(self, code: int, text: str) -> None:
        self._complete(CallFailed(code, text))

    def _complete(self, result: bytes | RpcError) -> None:
        done, self._done = self._done, None
        if done is not None:
            done(result)


class _StreamCall:
    """A `StreamCall` that passes each message to a callback in a later loop iteration.

    Delivery is deferred because the sender, such as a publishing watch hub, may not be reentrant.
    """

    unsent_bytes = 0

    def __init__(
        self,
        client: Call,
        scheduler: Scheduler,
        received: Callable[[bytes], None],
        ended: Callable[[RpcError | None], None],
    ) -> None:
        self._scheduler = scheduler
        self._received = received
        self._ended = ended
        self.is_open = True
        self._is_closed = False
        """Whether the caller has closed the stream; nothing is delivered afterwards."""
        self.handler: StreamHandler | None = None
        """Notified when the caller closes the stream."""
        self.metadata = dict(client.metadata)
        self.metadata.pop(RETRYING_CLIENT, None)  # nobody would resume this on another member
        self.client_name, self.origin = client.client_name, client.origin
        self.charge = client.charge

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        for head in heads:
            self._scheduler.soon(partial(self._deliver, head + body))

    def finish(self, code: int = 0, text: str = "") -> None:
        if self.is_open:
            self.is_open = False
            error = CallFailed(code, text) if code else None
            self._scheduler.soon(partial(self._end, error))

    def pause_reading(self) -> None:
        """Do nothing: the caller sends only one request."""

    def resume_reading(self) -> None:
        """Do nothing: reading is never paused."""

    def close(self) -> None:
        self._is_closed = True
        if self.is_open:
            self.is_open = False
            if self.handler is not None:
                self.handler.closed()

    def _deliver(self, message: bytes) -> None:
        if self._is_closed:
            return
        try:
            self._received(message)
        except Exception as cause:  # an error fails only this call
            self.close()
            deliver_result(self._ended, request_failed(cause))

    def _end(self, error: RpcError | None) -> None:
        if not self._is_closed:
            deliver_result(self._ended, error)
