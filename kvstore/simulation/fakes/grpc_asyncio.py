"""A stand-in for `grpc.aio.Channel`. It also serves a loop that a simulated thread runs."""

import asyncio
import contextlib
from collections.abc import AsyncIterable, AsyncIterator, Callable, Generator
from typing import Any, Self

import grpc

from kvstore.simulation.fakes.blocking_sockets import network
from kvstore.simulation.fakes.grpc_calls import Call, Connections, Method, Methods


async def _until(is_ready: Callable[[], object], listeners: list[Callable[[], None]]) -> None:
    loop, changed = asyncio.get_running_loop(), asyncio.Event()

    def listener() -> None:
        if not loop.is_closed():
            loop.call_soon_threadsafe(changed.set)

    listeners.append(listener)
    try:
        while not is_ready():
            await changed.wait()
            changed.clear()
    finally:
        listeners.remove(listener)


class AioCall(grpc.aio.Call):
    """A call of any of the four kinds."""

    def __init__(self, call: Call, request: Any) -> None:
        self._call = call
        self._loop = asyncio.get_running_loop()
        if not call.method.has_request_stream:
            call.send(request)
            call.half_close()
        elif request is not None:
            sending = self._loop.create_task(self._send_all(request))
            self.add_done_callback(lambda _: sending.cancel())

    async def _send_all(self, requests: Any) -> None:
        try:
            if isinstance(requests, AsyncIterable):
                async for request in requests:
                    self._call.send(request)
            else:
                for request in requests:
                    self._call.send(request)
        except AssertionError:
            raise
        except Exception:  # grpcio cancels the call
            self.cancel()
        else:
            self._call.half_close()

    async def _wait(self, is_ready: Callable[[], object]) -> None:
        try:
            await _until(lambda: is_ready() or self.done(), self._call.listeners)
        except asyncio.CancelledError:
            self.cancel()
            raise

    def _raise_for_status(self) -> None:
        call = self._call
        is_ours = call.was_canceled or call.method.connections.is_closed
        if is_ours and call.code is grpc.StatusCode.CANCELLED:
            raise asyncio.CancelledError
        if call.code not in {None, grpc.StatusCode.OK}:
            empty = grpc.aio.Metadata()
            raise grpc.aio.AioRpcError(call.code, empty, empty, call.details, call.details)

    # --- responses

    async def _response(self) -> Any:
        await self._wait(bool)
        self._raise_for_status()
        return next(iter(self._call.responses), None)

    def __await__(self) -> Generator[Any, None, Any]:
        return self._response().__await__()

    async def read(self) -> Any:
        responses = self._call.responses
        await self._wait(lambda: responses)
        if responses and not self.cancelled():
            return responses.popleft()
        self._raise_for_status()
        return grpc.aio.EOF

    def __aiter__(self) -> AsyncIterator[Any]:
        return self

    async def __anext__(self) -> Any:
        if (response := await self.read()) is grpc.aio.EOF:
            raise StopAsyncIteration
        return response

    # --- requests

    async def write(self, request: Any) -> None:
        if self.done() or self._call.has_sent_all:
            raise asyncio.InvalidStateError("RPC already finished.")
        await self.wait_for_connection()
        self._call.send(request)

    async def done_writing(self) -> None:
        self._call.half_close()

    # --- the rest of the interface

    async def wait_for_connection(self) -> None:
        await self._wait(lambda: self._call.stream)
        self._raise_for_status()

    async def initial_metadata(self) -> grpc.aio.Metadata:
        await self._wait(lambda: self._call.stream)
        return grpc.aio.Metadata()

    async def trailing_metadata(self) -> grpc.aio.Metadata:
        await self._wait(bool)
        return grpc.aio.Metadata()

    async def code(self) -> grpc.StatusCode:
        await self._wait(bool)
        assert self._call.code is not None
        return self._call.code

    async def details(self) -> str:
        await self._wait(bool)
        return self._call.details

    debug_error_string = details

    def cancel(self) -> bool:
        return self._call.cancel()

    def cancelled(self) -> bool:
        return self._call.was_canceled

    def done(self) -> bool:
        return self._call.code is not None

    def time_remaining(self) -> float | None:
        return self._call.remaining_s

    def add_done_callback(self, callback: Callable[[Any], object]) -> None:
        def changed() -> None:
            if self.done() and not self._loop.is_closed():
                self._loop.call_soon_threadsafe(callback, self)

        self._call.listeners.append(changed)
        changed()


def _invoker(method: Method) -> Callable[..., AioCall]:
    def invoke(
        request: Any = None,
        timeout: float | None = None,
        metadata: Any = None,
        *,
        request_iterator: Any = None,
        wait_for_ready: object = None,
        **_: object,
    ) -> AioCall:
        if method.connections.is_closed:
            raise grpc.aio.UsageError("Channel is closed.")
        call = Call(method, timeout, metadata, waits_for_ready=bool(wait_for_ready))
        return AioCall(call, request if request_iterator is None else request_iterator)

    return invoke


class Channel(Methods, grpc.aio.Channel):
    """What `grpc.aio.insecure_channel` and `grpc.aio.secure_channel` return in a simulation."""

    def __init__(
        self, target: str, options: Any, _: object, __: object, interceptors: object = None
    ) -> None:
        if interceptors:
            network().refuse("interceptors of grpc.aio are not simulated. Leave them out")
        super().__init__(Connections(target, options), _invoker)

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:  # noqa: FBT001, FBT002
        if try_to_connect:
            self._connections.connect()
        return self._connections.state

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        connections = self._connections
        await _until(lambda: connections.state is not last_observed_state, connections.listeners)

    async def channel_ready(self) -> None:
        while (state := self.get_state(try_to_connect=True)) is not grpc.ChannelConnectivity.READY:
            if self._connections.is_closed:
                raise grpc.aio.UsageError("Channel is closed.")
            await self.wait_for_state_change(state)

    async def close(self, grace: float | None = None) -> None:
        if grace:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(grace):
                    for call in list(self._connections.calls):
                        await _until(lambda: call.code, call.listeners)  # noqa: B023
        self._connections.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
