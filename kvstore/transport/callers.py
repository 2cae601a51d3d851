"""Listens on the peer port while no member runs, to learn whose peer URL leads to this process.

Peers keep dialing a member that is down, and their hellos name it. Nothing is sent back.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Final, cast

from kvstore.base.ids import MemberId
from kvstore.transport.address import PeerAddress
from kvstore.transport.session import FRAME, HELLO_FRAME_BYTES, member_wanted_by
from kvstore.transport.sockets import ListeningPort, PeerTls, listen

logger = logging.getLogger(__name__)

_HELLO_TIMEOUT_S: Final = 5.0


@contextlib.asynccontextmanager
async def noting_callers(
    urls: Iterable[str],
    sockets_at: Callable[[str, int], list[socket.socket]],
    tls: PeerTls | None,
    dialed_as: Callable[[MemberId], None],
) -> AsyncIterator[None]:
    """Call `dialed_as` for each hello that arrives at `urls`; skip those that cannot be bound."""
    ports: list[ListeningPort] = []
    callers: set[asyncio.Transport] = set()
    try:
        for url in urls:
            try:
                address = PeerAddress.of(url)
                await listen(address, sockets_at, tls, lambda: _Caller(dialed_as, callers), ports)
            except OSError as problem:  # the member itself may be running on this machine
                logger.warning("cannot listen for peers", extra={"url": url, "error": str(problem)})
        yield
    finally:
        for port in ports:
            port.close()
        for caller in list(callers):
            caller.abort()


class _Caller(asyncio.Protocol):
    """Reads one hello, and closes the connection."""

    def __init__(
        self, dialed_as: Callable[[MemberId], None], callers: set[asyncio.Transport]
    ) -> None:
        self._dialed_as = dialed_as
        self._callers = callers
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports have the methods, but not the base class.
        self._transport = cast("asyncio.Transport", transport)
        self._callers.add(self._transport)
        self._timeout = asyncio.get_running_loop().call_later(
            _HELLO_TIMEOUT_S, self._transport.abort
        )

    def data_received(self, data: bytes) -> None:
        self._received += data
        is_hello = self._received[0] == HELLO_FRAME_BYTES - FRAME.size
        if is_hello and len(self._received) < HELLO_FRAME_BYTES:
            return
        if member := member_wanted_by(self._received[:HELLO_FRAME_BYTES]):
            self._dialed_as(member)
        self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timeout.cancel()
        self._callers.discard(self._transport)
