"""The calls behind the stand-ins for grpcio's channels, on kvstore's own asyncio transport.

grpcio does its I/O in C, where a simulation cannot reach it. A call here is a task of the calling
process, so faults hit it like any other. TLS, call credentials and compression are ignored.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import grpc

from kvstore.client.async_channel import AsyncChannel, AsyncStream
from kvstore.client.endpoints import Endpoint, Timing, Tls, split_endpoints
from kvstore.client.errors import AttemptFailed
from kvstore.simulation.fakes.blocking_sockets import network
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.sockets import address_of

_CODES = {code.value[0]: code for code in grpc.StatusCode}
_CONNECT_S = 20.0
_RECONNECT_S = 1.0
_NEVER_MS = 2**31 - 1
_KEEPALIVE_TIMEOUT_MS = 20_000
_RECEIVE_BYTES_MAX = 4 * 2**20
"""These five are gRPC's defaults."""
_CANCELED = "Locally cancelled by application!"


class Connections:
    """A channel's connections. Each process has its own, to the first address that accepts one."""

    def __init__(self, target: str, options: Iterable[tuple[str, Any]] | None) -> None:
        self.loop = network()
        self.state = grpc.ChannelConnectivity.IDLE
        self.listeners: list[Callable[[], None]] = []
        """Called when `state` changes."""
        self.calls: dict[Call, None] = {}
        settings = dict(options or ())
        self.receive_bytes_max = settings.get("grpc.max_receive_message_length", _RECEIVE_BYTES_MAX)
        """Negative if there is no limit."""
        self._endpoints = [Endpoint.parse(each, tls=False) for each in split_endpoints(target)]
        self._timing = Timing(
            timeout_s=_CONNECT_S,
            connect_timeout_s=_CONNECT_S,
            keepalive_time_s=settings.get("grpc.keepalive_time_ms", _NEVER_MS) / 1000,
            keepalive_timeout_s=settings.get("grpc.keepalive_timeout_ms", _KEEPALIVE_TIMEOUT_MS)
            / 1000,
        )
        self._channels: dict[Process, deque[AsyncChannel]] = {}
        self._connecting: asyncio.Task[None] | None = None

    @property
    def is_closed(self) -> bool:
        return self.state is grpc.ChannelConnectivity.SHUTDOWN

    def check_addresses(self) -> None:
        """Fail the run at the caller's line, if an address is outside of the simulation."""
        for each in self._endpoints:
            self.loop.check_listening(each.path or address_of(each.host, each.port))

    async def stream(
        self, path: str, timeout_s: float | None, metadata: Any, *, waits_for_ready: bool
    ) -> AsyncStream:
        """Start a call.

        Raises:
            AttemptFailed: no address accepts a connection.
        """
        channels = self._channels.setdefault(self.loop.current_process, deque())
        if not channels:
            channels += (AsyncChannel(each, Tls(), self._timing) for each in self._endpoints)
        while True:
            for attempt in range(1, len(channels) + 1):
                channel = channels[0]
                try:
                    stream = await channel.stream(path, timeout_s=timeout_s, metadata=metadata)
                except AttemptFailed:
                    if channel is channels[0]:
                        channels.rotate(-1)
                    if attempt == len(channels):
                        self._enter(grpc.ChannelConnectivity.TRANSIENT_FAILURE)
                        if not waits_for_ready:
                            raise
                else:
                    self._enter(grpc.ChannelConnectivity.READY)
                    return stream
            await asyncio.sleep(_RECONNECT_S)

    def connect(self) -> None:
        """Try in the background until there is a connection."""

        async def connect() -> None:
            (await self.stream("/", None, (), waits_for_ready=True)).cancel()

        if not self.is_closed and (self._connecting is None or self._connecting.done()):
            self._connecting = self.loop.create_task(connect())

    def close(self) -> None:
        """Cancel all calls, and close the connections."""
        self._enter(grpc.ChannelConnectivity.SHUTDOWN)
        if self._connecting is not None:
            self._connecting.cancel()
        for call in list(self.calls):
            call.cancel("Channel closed!")
        for channels in self._channels.values():
            for channel in channels:
                channel.close()

    def _enter(self, state: grpc.ChannelConnectivity) -> None:
        if state is not self.state and not self.is_closed:
            self.state = state
            for listener in list(self.listeners):
                listener()


@dataclass(frozen=True, slots=True)
class Method:
    """What a stub knows about one of its methods."""

    connections: Connections
    path: str
    serialize: Callable[[Any], bytes] | None
    deserialize: Callable[[bytes], Any] | None
    has_request_stream: bool
    has_response_stream: bool


class Call:
    """One call, from its start to its status."""

    def __init__(
        self, method: Method, timeout_s: float | None, metadata: Any, *, waits_for_ready: bool
    ) -> None:
        loop = method.connections.loop
        method.connections.check_addresses()
        self.method = method
        self.responses: deque[Any] = deque()
        self.code: grpc.StatusCode | None = None
        """None while the call is in progress."""
        self.details = ""
        self.was_canceled = False
        self.has_sent_all = False
        self.listeners: list[Callable[[], None]] = []
        """Called when the call has started, when a response has arrived, and when it has ended."""
        self.stream: AsyncStream | None = None
        self._unsent: list[bytes] = []
        self._deadline = None if timeout_s is None else loop.time() + timeout_s
        opening = tuple(metadata or ()), waits_for_ready
        self._task = loop.create_task(self._run(*opening))
        method.connections.calls[self] = None

    @property
    def remaining_s(self) -> float | None:
        now = self.method.connections.loop.time()
        return None if self._deadline is None else max(self._deadline - now, 0.0)

    def send(self, request: Any) -> None:
        """Send a request, as soon as there is a connection."""
        serialize = self.method.serialize
        message = request if serialize is None else serialize(request)
        if self.stream is None:
            self._unsent.append(message)
        elif self.code is None:
            self.stream.send(message)

    def half_close(self) -> None:
        """Tell the server that no request follows."""
        if not self.has_sent_all and self.stream is not None:
            self.stream.half_close()
        self.has_sent_all = True

    def cancel(self, details: str = _CANCELED) -> bool:
        """End the call; return False if it has ended before."""
        if self.code is not None:
            return False
        self.was_canceled = details == _CANCELED
        self.fail(grpc.StatusCode.CANCELLED, details)
        return True

    def fail(self, code: grpc.StatusCode, details: str) -> None:
        """End the call with a status of the client's own."""
        self._task.cancel()
        self._end(code, details)

    async def _run(self, metadata: Any, waits_for_ready: bool) -> None:  # noqa: FBT001
        method = self.method
        try:
            async with asyncio.timeout_at(self._deadline):
                stream = self.stream = await method.connections.stream(
                    method.path, self.remaining_s, metadata, waits_for_ready=waits_for_ready
                )
                for message in self._unsent:
                    stream.send(message)
                if self.has_sent_all:
                    stream.half_close()
                while True:
                    self._notify()
                    message = await stream.read()
                    if 0 <= (limit := method.connections.receive_bytes_max) < len(message):
                        text = f"Received message larger than max ({len(message)} vs. {limit})"
                        self._end(grpc.StatusCode.RESOURCE_EXHAUSTED, text)
                        return
                    self.responses.append((method.deserialize or bytes)(message))
        except AttemptFailed as end:
            self._end(_CODES[end.code], end.text)
        except TimeoutError:
            self._end(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")
        except Exception as error:  # nobody awaits this task
            method.connections.loop.failed(error)
        finally:
            self._end(grpc.StatusCode.CANCELLED, "Cancelled")

    def _end(self, code: grpc.StatusCode, details: str) -> None:
        if self.code is None:
            self.code, self.details = code, details
            del self.method.connections.calls[self]
            if self.stream is not None:
                self.stream.cancel()
            self._notify()

    def _notify(self) -> None:
        for listener in list(self.listeners):
            listener()


class Methods:
    """The part of a channel that a stub's constructor uses."""

    def __init__(self, connections: Connections, invoker: Callable[[Method], Any]) -> None:
        self._connections = connections
        self._invoker = invoker

    def _method(
        self,
        streams: tuple[bool, bool],
        method: str,
        request_serializer: Any = None,
        response_deserializer: Any = None,
        _registered_method: object = None,
    ) -> Any:
        return self._invoker(
            Method(self._connections, method, request_serializer, response_deserializer, *streams)
        )

    def unary_unary(self, *args: Any, **options: Any) -> Any:
        return self._method((False, False), *args, **options)

    def unary_stream(self, *args: Any, **options: Any) -> Any:
        return self._method((False, True), *args, **options)

    def stream_unary(self, *args: Any, **options: Any) -> Any:
        return self._method((True, False), *args, **options)

    def stream_stream(self, *args: Any, **options: Any) -> Any:
        return self._method((True, True), *args, **options)
