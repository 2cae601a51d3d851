"""Listens on the peer port while no member runs, to learn whose peer URL leads to this process.

Peers keep dialing a member that is down, and their hellos name it. Those get no response, except
that a node without data asks for the caller's membership. Other nodes that run no member may get a
response to their requests.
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
from kvstore.raft.consensus import Membership
from kvstore.transport.address import PeerAddress
from kvstore.transport.discovery import ClusterDescription, read_response
from kvstore.transport.session import (
    DESCRIBE_REQUEST,
    DESCRIPTION_KIND,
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
async def noting_callers(  # noqa: PLR0913
    urls: Iterable[str],
    sockets_at: Callable[[str, int], list[socket.socket]],
    tls: PeerTls | None,
    dialed_as: Callable[[MemberId], None],
    serve_repair: ServeRepair = lambda _request, _is_trusted: None,
    *,
    called_by: Callable[[Membership], None] | None = None,
    must_listen: bool = False,
) -> AsyncIterator[None]:
    """Call `dialed_as` for each hello that arrives at `urls`, and `called_by` for its sender.

    Raises:
        OSError: a URL cannot be bound. Without `must_listen`, it is skipped.
    """
    ports: list[ListeningPort] = []
    callers = _Callers(tls, dialed_as, serve_repair, called_by)
    try:
        for url in urls:
            try:
                await listen(PeerAddress.of(url), sockets_at, tls, callers.protocol, ports)
            except OSError as problem:  # the member itself may be running on this machine
                if must_listen:
                    raise
                logger.warning("cannot listen for peers", extra={"url": url, "error": str(problem)})
        yield
    finally:
        for port in ports:
            port.close()
        callers.close()


class _Callers:
    """The accepted connections."""

    def __init__(
        self,
        tls: PeerTls | None,
        dialed_as: Callable[[MemberId], None],
        serve_repair: ServeRepair,
        called_by: Callable[[Membership], None] | None,
    ) -> None:
        self._called_by = called_by
        self._is_closed = False
        self._tls = tls
        self._dialed_as = dialed_as
        self._serve_repair = serve_repair
        self._open: list[asyncio.StreamWriter] = []
        self._tasks: set[asyncio.Task[None]] = set()

    def protocol(self) -> asyncio.Protocol:
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(), self._accepted)

    def _accepted(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # Not left to the protocol: on Python 3.11.7, that raises if its task is canceled.
        task = asyncio.get_running_loop().create_task(self._serve(reader, writer))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def close(self) -> None:
        self._is_closed = True
        for writer in self._open:
            writer.transport.abort()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._is_closed:  # it was accepted just before the port closed
            writer.transport.abort()
            return
        self._open.append(writer)
        try:
            is_trusted = await self._is_trusted(writer)
            frame = await _read_frame(reader)
            if self._called_by and is_trusted and member_wanted_by(frame):
                self._called_by(await _membership_of_caller(reader, writer))
            while response := self._response_to(frame, is_trusted=is_trusted):
                writer.write(control_frame(bytes([REPAIR_RESPONSE_KIND]) + response))
                async with asyncio.timeout(_TIMEOUT_S):
                    await writer.drain()
                frame = await _read_frame(reader)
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
        if self._is_closed:  # a member may be running by now
            return None
        if member := member_wanted_by(frame):
            self._dialed_as(member)
            return None
        _, payload = frame_payload(frame[: FRAME.size], frame[FRAME.size :])
        is_request = payload[:1] == bytes([REPAIR_REQUEST_KIND])
        return self._serve_repair(payload[1:], is_trusted) if is_request else None


async def _membership_of_caller(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> Membership:
    writer.write(control_frame(DESCRIBE_REQUEST))
    async with asyncio.timeout(_TIMEOUT_S):
        return ClusterDescription.decode(await read_response(reader, DESCRIPTION_KIND)).membership


async def _read_frame(reader: asyncio.StreamReader) -> bytes:
    async with asyncio.timeout(_TIMEOUT_S):
        header = await reader.readexactly(FRAME.size)
        if (length := FRAME.unpack(header)[0]) > _REQUEST_BYTES_MAX:
            raise ProtocolError(f"frame of {length} bytes")
        return header + await reader.readexactly(length)
