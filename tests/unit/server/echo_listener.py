"""A listener with an echo service, and a raw client for it."""

import asyncio
import ssl
from collections.abc import Callable

from kvstore.base.limits import Limits
from kvstore.rpc.call import StreamCall, StreamMethod, UnaryCall, UnaryMethod
from kvstore.server.net.listener import Listener
from kvstore.server.net.sockets import listening_sockets
from kvstore.wire.http import HttpRequest, HttpResponse
from kvstore.wire.meters import Meters
from tests.support.simulated.manual_clock import ManualClock

STREAM_HEAD = b"\x83\x86\x04\x0e/t.Echo/Stream\x0f\x10\x10application/grpc"
"""The header block of a call of /t.Echo/Stream."""


class Stream:
    """Echoes each message; responds to `many:N` with N messages."""

    def __init__(self, call: StreamCall) -> None:
        self.call = call
        self.is_closed = asyncio.Event()

    def message_received(self, message: bytes) -> None:
        if message.startswith(b"many:"):
            for number in range(int(message[5:])):
                self.call.send(b"%d" % number)
        elif message == b"fail":
            self.call.finish(9, "as asked: ü")
        else:
            self.call.send(message)

    def half_closed(self) -> None:
        self.call.finish()

    def drained(self) -> None:
        pass

    def closed(self) -> None:
        self.is_closed.set()


class Collect(Stream):
    """Client streaming: responds with the concatenation of all messages."""

    def __init__(self, call: StreamCall) -> None:
        super().__init__(call)
        self.parts: list[bytes] = []

    def message_received(self, message: bytes) -> None:
        self.parts.append(message)

    def half_closed(self) -> None:
        self.call.send(b"".join(self.parts))
        self.call.finish()


class World:
    """A listener, its address, and what its handlers saw."""

    def __init__(
        self,
        limits: Limits | None = None,
        *,
        meters: Callable[[ManualClock], Meters] = lambda _: Meters(),
        keepalive_interval_s: float = 7200.0,
    ) -> None:
        self.clock = ManualClock(1000.0)
        self.kept: list[UnaryCall] = []
        self.metadata: list[dict[str, str]] = []
        self.streams: list[Stream] = []
        self.listener = Listener(
            {
                "/t.Echo/Unary": UnaryMethod(self.unary),
                "/t.Echo/Keep": UnaryMethod(lambda call, _request: self.kept.append(call)),
                "/t.Echo/Fail": UnaryMethod(lambda call, _request: call.fail(9, "as asked: ü")),
                "/t.Echo/Stream": StreamMethod(self.open_stream),
                "/t.Echo/Collect": StreamMethod(Collect),
            },
            self.http,
            limits=limits or Limits(),
            clock=self.clock,
            meters=meters(self.clock),
            keepalive_interval_s=keepalive_interval_s,
        )
        self.address = ""
        self.port = 0

    async def start(self, tls: ssl.SSLContext | None = None) -> "World":
        sockets = listening_sockets("127.0.0.1", 0)
        host, self.port = sockets[0].getsockname()
        if tls is None:
            await self.listener.listen(sockets)
        else:
            self.listener.listen_tls(sockets, lambda: tls)
        self.address = f"{host}:{self.port}"
        return self

    def unary(self, call: UnaryCall, request: bytes) -> None:
        self.metadata.append(dict(call.metadata))
        call.reply(request)

    def open_stream(self, call: StreamCall) -> Stream:
        self.streams.append(Stream(call))
        return self.streams[-1]

    def http(self, request: HttpRequest, respond: Callable[[HttpResponse], None]) -> None:
        text = f"{request.method} {request.path}?{request.query} ".encode()
        respond(HttpResponse(status=200, body=text + request.body, headers={"x-test": "1"}))


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(10):
        while not condition():  # noqa: ASYNC110 - the condition is another library's state
            await asyncio.sleep(0.001)


class RawClient:
    """A socket that is read to its end."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    @classmethod
    async def connect(cls, world: World) -> "RawClient":
        return cls(*await asyncio.open_connection("127.0.0.1", world.port))

    async def rest(self) -> bytes:
        """Read until the connection is closed or reset."""
        async with asyncio.timeout(10):
            try:
                return await self.reader.read()
            except ConnectionResetError:
                return b""

    async def close(self) -> None:
        self.writer.close()
        try:
            await self.writer.wait_closed()
        except ConnectionError:
            return
