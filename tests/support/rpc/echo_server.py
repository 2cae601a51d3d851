"""An echo server for testing third-party clients: `python -m tests.support.rpc.echo_server`.

Prints its port, and serves `/echo.Echo/Unary`, `/echo.Echo/Stream` and non-gRPC HTTP until SIGTERM.
"""

import asyncio
import signal
from collections.abc import Callable

import uvloop

from kvstore.base.clock import SystemClock
from kvstore.base.limits import Limits
from kvstore.rpc.call import StreamCall, StreamMethod, UnaryCall, UnaryMethod
from kvstore.server.net.listener import Listener
from kvstore.server.net.sockets import listening_sockets
from kvstore.wire.http import HttpRequest, HttpResponse


class _Echo:
    def __init__(self, call: StreamCall) -> None:
        self._call = call

    def message_received(self, message: bytes) -> None:
        self._call.send(message)

    def half_closed(self) -> None:
        self._call.finish()

    def drained(self) -> None:
        pass

    def closed(self) -> None:
        pass


def _echo(call: UnaryCall, request: bytes) -> None:
    call.reply(request)


def _http(request: HttpRequest, respond: Callable[[HttpResponse], None]) -> None:
    respond(HttpResponse(status=200, body=request.body or b"hello\n"))


async def main() -> None:
    """Serve until SIGTERM."""
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    listener = Listener(
        {"/echo.Echo/Unary": UnaryMethod(_echo), "/echo.Echo/Stream": StreamMethod(_Echo)},
        _http,
        limits=Limits(),
        clock=SystemClock(),
    )
    sockets = listening_sockets("127.0.0.1", 0)
    _, port = sockets[0].getsockname()
    await listener.listen(sockets)
    print(port, flush=True)
    await stopped.wait()
    await listener.close(grace_s=1.0)


if __name__ == "__main__":
    uvloop.run(main())
