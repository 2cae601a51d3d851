"""Connects to a peer by name, trying its addresses concurrently (Happy Eyeballs, RFC 8305).

An address that drops packets must not hide one that works. The name is also resolved again while
attempts are pending, because the old address of a member that has moved may never respond.

uvloop has no `happy_eyeballs_delay`. Libraries that implement it return a connected socket, whose
descriptor is closed twice if uvloop is canceled while adopting it. So this module races whole
connections.
"""

import asyncio
import logging
import socket
import ssl
from ipaddress import ip_address
from typing import Final, cast

from kvstore.transport.address import PeerAddress

logger = logging.getLogger(__name__)

_NEXT_ATTEMPT_S: Final = 0.25
_RESOLVE_AGAIN_S: Final = 0.25


async def connect(
    address: PeerAddress, context: ssl.SSLContext | None, protocol: asyncio.Protocol
) -> asyncio.Transport:
    """Connect `protocol` to the first of the host's addresses that accepts; there is no timeout.

    Raises:
        OSError: the name cannot be resolved, or all its addresses have failed.
    """
    if address.is_unix:
        loop = asyncio.get_running_loop()
        return (await loop.create_unix_connection(lambda: protocol, address.host))[0]
    race = _Race(address, context, protocol)
    try:
        return await race.run()
    except BaseException:
        race.abandon()
        raise


class _Race(asyncio.Protocol):
    """The protocol of all attempts: passes the first connection on, and closes the others."""

    def __init__(
        self, address: PeerAddress, context: ssl.SSLContext | None, protocol: asyncio.Protocol
    ) -> None:
        self._address = address
        self._context = context
        self._protocol = protocol
        self._winner: asyncio.Transport | None = None
        self._is_decided = False
        self._is_winner_returned = False
        self._problems: list[Exception] = []
        self._ips: list[str] = []
        """All addresses that the name has resolved to so far, in the order of attempts."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports have the methods, but not the base class.
        transport = cast("asyncio.Transport", transport)
        if self._is_decided:
            transport.abort()
            return
        self._is_decided, self._winner = True, transport
        transport.set_protocol(self._protocol)
        self._protocol.connection_made(transport)

    def abandon(self) -> None:
        """Close the winning connection, if any, and every connection that is established later."""
        self._is_decided = True
        if self._winner is not None:
            self._winner.abort()

    async def run(self) -> asyncio.Transport:
        """Start a new attempt whenever the previous one fails or is slow, until one succeeds."""
        await self._resolve()
        attempts: set[asyncio.Task[asyncio.Transport | None]] = set()
        started = 0
        async with asyncio.TaskGroup() as tasks:
            resolving = tasks.create_task(self._keep_resolving())
            while attempts or started < len(self._ips):
                if started < len(self._ips):
                    attempts.add(tasks.create_task(self._attempt(self._ips[started])))
                    started += 1
                done, attempts = await asyncio.wait(
                    attempts, timeout=_NEXT_ATTEMPT_S, return_when=asyncio.FIRST_COMPLETED
                )
                if self._winner is not None and self._winner in [task.result() for task in done]:
                    break
            for task in (resolving, *attempts):
                task.cancel()
        if self._winner is not None:
            return self._winner
        # A TLS error is more informative than a refusal at an address where the peer is not
        # listening.
        raise max(self._problems, key=lambda problem: isinstance(problem, ssl.SSLError))

    async def _attempt(self, ip: str) -> asyncio.Transport | None:
        try:
            transport, _ = await asyncio.get_running_loop().create_connection(
                lambda: self,
                ip,
                self._address.port,
                ssl=self._context,
                server_hostname=None if self._context is None else self._address.host,
            )
        except (OSError, ValueError) as problem:
            self._problems.append(problem)
            return None
        except asyncio.CancelledError:
            # uvloop has just closed this attempt's socket, without notifying its protocol. That
            # cannot wait until the race has unwound: a write in between would raise.
            if self._winner is not None and not self._is_winner_returned:
                self._protocol.connection_lost(None)
            raise
        self._is_winner_returned |= transport is self._winner
        return transport

    async def _resolve(self) -> None:
        host = self._address.host
        try:
            ip_address(host)
        except ValueError:
            loop = asyncio.get_running_loop()
            entries = await loop.getaddrinfo(host, self._address.port, type=socket.SOCK_STREAM)
            ips = [str(socket_address[0]) for *_, socket_address in entries]
        else:
            ips = [host]
        self._ips = list(dict.fromkeys(self._ips + ips))

    async def _keep_resolving(self) -> None:
        while True:
            await asyncio.sleep(_RESOLVE_AGAIN_S)
            try:
                await self._resolve()
            except OSError as problem:  # pending attempts may still succeed
                fields = {"host": self._address.host, "error": str(problem)}
                logger.debug("failed to re-resolve peer host name", extra=fields)
