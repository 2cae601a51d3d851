"""Listens on the peer port while no member runs, to learn whose peer URL leads to this process.

Peers keep dialing a member that is down, and their hellos name it. Those get no response. Other
members under repair may get one to their requests.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Final

from kvstore.base.errors import ProtocolError
from kvstore.base.ids import MemberId
from kvstore.base.limits import KIB
from kvstore.transport.address import PeerAddress
from kvstore.transport.session import (
    FRAME,
    REPAIR_REQUEST_KIND,
    REPAIR_RESPONSE_KIND,
    control_frame,
    frame_payload,
    member_wanted_by,
)
from kvstore.transport.sockets import ListeningPort, PeerTls, listen

logger = logging.getLogger(__name__)

ServeRepair = Callable[[bytes, bool], bytes | None]
"""Gets a repair request and whether its sender is authenticated; returns the response, if any."""

_TIMEOUT_S: Final = 5.0
_REQUEST_BYTES_MAX: Final = 64 * KIB


@contextlib.asynccontextmanager
async def noting_callers(
    urls: Iterable[str],
    sockets_at: Callable[[str, int], list[socket.socket]],
    tls: PeerTls | None,
    dialed_as: Callable[[MemberId], None],
    serve_repair: ServeRepair = lambda _request, _is_trusted: None,
) -> AsyncIterator[None]:
    """Call `dialed_as` for each hello that arrives at `urls`; skip those that cannot be bound."""
    ports: list[ListeningPort] = []
    callers = _Callers(tls, dialed_as, serve_repair)
    try:
        for url in urls:
            try:
                await listen(PeerAddress.of(url), sockets_at, tls, callers.protocol, ports)
            except OSError as problem:  # the member itself may be running on this machine
                logger.warning("cannot listen for peers", extra={"url": url, "error": str(problem)})
        yield
    finally:
        for port in ports:
            port.close()
        callers.close()


class _Callers:
    """The accepted connections."""

    def __init__(
        self, tls: PeerTls | None, dialed_as: Callable[[MemberId], None], serve_repair: ServeRepair
    ) -> None:
        self._tls = tls
        self._dialed_as = dialed_as
        self._serve_repair = serve_repair
        self._open: list[asyncio.StreamWriter] = []

    def protocol(self) -> asyncio.Protocol:
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(), self._serve)

    def close(self) -> None:
        for writer in self._open:
            writer.transport.abort()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._open.append(writer)
        try:
            is_trusted = await self._is_trusted(writer)
            while response := self._response_to(await _read_frame(reader), is_trusted=is_trusted):
                writer.write(control_frame(bytes([REPAIR_RESPONSE_KIND]) + response))
                async with asyncio.timeout(_TIMEOUT_S):
                    await writer.drain()
        except (OSError, EOFError, ProtocolError) as problem:
            logger.debug("closing peer connection", extra={"reason": repr(problem)})
        finally:
            self._open.remove(writer)
            writer.transport.abort()

    async def _is_trusted(self, writer: asyncio.StreamWriter) -> bool:
        """Whether the caller has an allowed certificate, or TLS is not in use."""
        if self._tls is None or writer.get_extra_info("ssl_object") is None:
            return True
        certificate, address = writer.get_extra_info("peercert"), writer.get_extra_info("peername")
        return bool(certificate) and not await self._tls.rejection_reason(certificate, address[0])

    def _response_to(self, frame: bytes, *, is_trusted: bool) -> bytes | None:
        if member := member_wanted_by(frame):
            self._dialed_as(member)
            return None
        _, payload = frame_payload(frame[: FRAME.size], frame[FRAME.size :])
        is_request = payload[:1] == bytes([REPAIR_REQUEST_KIND])
        return self._serve_repair(payload[1:], is_trusted) if is_request else None


async def _read_frame(reader: asyncio.StreamReader) -> bytes:
    async with asyncio.timeout(_TIMEOUT_S):
        header = await reader.readexactly(FRAME.size)
        if (length := FRAME.unpack(header)[0]) > _REQUEST_BYTES_MAX:
            raise ProtocolError(f"frame of {length} bytes")
        return header + await reader.readexactly(length)
