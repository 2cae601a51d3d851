"""A stand-in for `grpc.Channel`. As in grpcio, callbacks and request iterators get threads."""

import threading
from collections.abc import Callable, Iterable
from typing import Any, Self

import grpc

from kvstore.simulation.fakes.grpc_calls import Call, Connections, Method, Methods
from kvstore.simulation.fakes.threads import Waiters, wait_until


def _in_thread(function: Callable[..., object], *args: object) -> None:
    threading.Thread(target=function, args=args, name="grpc", daemon=True).start()


class Rendezvous(grpc.RpcError, grpc.Call, grpc.Future):  # type: ignore[type-arg]
    """A call, its future, the iterator of its responses and its error in one, as in grpcio."""

    def __init__(self, call: Call) -> None:
        super().__init__()
        self._call = call
        self._changes = Waiters()
        call.listeners.append(self._changes.wake)

    def __str__(self) -> str:
        return f"<RPC with the status {self._call.code}: {self._call.details}>"

    __repr__ = __str__

    def _wait(self, is_ready: Callable[[], object], timeout_s: float | None = None) -> None:
        if not wait_until("a blocking gRPC call", is_ready, [self._changes], timeout_s):
            raise grpc.FutureTimeoutError

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        call = self._call
        self._wait(lambda: call.responses or self.done())
        if call.responses and not call.was_canceled:
            return call.responses.popleft()
        raise StopIteration if call.code is grpc.StatusCode.OK else self

    next = __next__

    # --- as a call

    def is_active(self) -> bool:
        return not self.done()

    def time_remaining(self) -> Any:
        return self._call.remaining_s

    def cancel(self) -> bool:
        return self._call.cancel()

    def add_callback(self, callback: Callable[[], object]) -> bool:
        def changed() -> None:
            if self.done():
                _in_thread(callback)

        self._call.listeners.append(changed)
        return not self.done()

    def initial_metadata(self) -> Any:
        self._wait(lambda: self._call.stream or self.done())
        return ()

    def trailing_metadata(self) -> Any:
        self._wait(self.done)
        return ()

    def code(self) -> grpc.StatusCode:
        self._wait(self.done)
        assert self._call.code is not None
        return self._call.code

    def details(self) -> str:
        self._wait(self.done)
        return self._call.details

    debug_error_string = details

    # --- as a future

    def cancelled(self) -> bool:
        return self._call.was_canceled

    def running(self) -> bool:
        return not self.done()

    def done(self) -> bool:
        return self._call.code is not None

    def exception(self, timeout: float | None = None) -> Exception | None:
        self._wait(self.done, timeout)
        if self.cancelled():
            raise grpc.FutureCancelledError
        return None if self._call.code is grpc.StatusCode.OK else self

    def result(self, timeout: float | None = None) -> Any:
        if (error := self.exception(timeout)) is not None:
            raise error
        return next(iter(self._call.responses), None)

    def traceback(self, timeout: float | None = None) -> Any:
        return self.exception(timeout) and self.__traceback__

    def add_done_callback(self, fn: Callable[[Any], object]) -> None:
        if not self.add_callback(lambda: fn(self)):
            fn(self)


def _send_all(call: Call, requests: Iterable[Any]) -> None:
    try:
        for request in requests:
            if call.code is not None:
                return
            call.send(request)
    except AssertionError:
        raise
    except Exception:  # grpcio turns it into the call's status
        call.fail(grpc.StatusCode.UNKNOWN, "Exception iterating requests!")
    else:
        call.half_close()


class _Invoker:
    def __init__(self, method: Method) -> None:
        self._method = method

    def future(  # noqa: PLR0913, PLR0917  # grpcio's signature
        self,
        request: Any = None,
        timeout: float | None = None,
        metadata: Any = None,
        credentials: object = None,
        wait_for_ready: object = None,
        compression: object = None,
        *,
        request_iterator: Any = None,
    ) -> Rendezvous:
        method = self._method
        if method.connections.is_closed:
            raise ValueError("Cannot invoke RPC on closed channel!")
        call = Call(method, timeout, metadata, waits_for_ready=bool(wait_for_ready))
        if method.has_request_stream:
            _in_thread(_send_all, call, request if request_iterator is None else request_iterator)
        else:
            call.send(request)
            call.half_close()
        return Rendezvous(call)

    def with_call(self, *args: Any, **options: Any) -> tuple[Any, Rendezvous]:
        call = self.future(*args, **options)
        return call.result(), call

    def __call__(self, *args: Any, **options: Any) -> Any:
        call = self.future(*args, **options)
        return call if self._method.has_response_stream else call.result()


class Channel(Methods, grpc.Channel):
    """What `grpc.insecure_channel` and `grpc.secure_channel` return in a simulation."""

    def __init__(self, target: str, options: Any, *_: object) -> None:
        super().__init__(Connections(target, options), _Invoker)
        self._subscriptions: dict[object, Callable[[], None]] = {}

    def subscribe(self, callback: Any, try_to_connect: bool = False) -> None:  # noqa: FBT001, FBT002
        def changed() -> None:
            _in_thread(lambda: callback(self._connections.state))

        self._subscriptions[callback] = changed
        self._connections.listeners.append(changed)
        changed()
        if try_to_connect:
            self._connections.connect()

    def unsubscribe(self, callback: Any) -> None:
        if changed := self._subscriptions.pop(callback, None):
            self._connections.listeners.remove(changed)

    def close(self) -> None:
        self._connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
