"""Opens the sockets between members, with TLS or without: one listens, the other dials."""

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from kvstore.transport.address import PeerAddress
from kvstore.transport.dialing import connect

Certificate = Mapping[str, object]
"""A verified certificate, as `ssl` describes it."""


class ListeningPort(Protocol):
    """Accepts connections until it is closed."""

    def close(self) -> None:
        """Accept nothing any more."""
        ...


@dataclass(frozen=True, slots=True)
class PeerTls:
    """TLS between peers: its contexts, and the checks of certificates."""

    listen: Callable[[list[socket.socket], Callable[[], asyncio.Protocol]], ListeningPort]
    """Accepts connections on listening sockets, which it takes over."""
    client: Callable[[], ssl.SSLContext]
    """Returns a context for dialling, with the newest certificates."""
    objection: Callable[[Certificate | None, str], Awaitable[str]]
    """Returns why the owner of a certificate may not connect from an address; empty if it may."""


async def listen(
    address: PeerAddress,
    sockets_at: Callable[[str, int], list[socket.socket]],
    tls: PeerTls | None,
    accepted: Callable[[], asyncio.Protocol],
    ports: list[ListeningPort],
) -> None:
    """Accept connections at `address`; `sockets_at` returns a port's listening sockets.

    What listens is added to `ports`, which the caller closes, also after a failure.

    Raises:
        OSError: the address cannot be listened on.
        ValueError: it is one with TLS, and there are no certificates.
    """
    loop = asyncio.get_running_loop()
    if address.is_unix:
        ports.append(await loop.create_unix_server(accepted, address.host))
        return
    given = _tls_for(address, tls) if address.is_tls else None
    sockets = sockets_at(address.host, address.port)
    if given is not None:
        ports.append(given.listen(sockets, accepted))
        return
    ports += [await loop.create_server(accepted, sock=one) for one in sockets]


async def dial(address: PeerAddress, tls: PeerTls | None, connection: asyncio.Protocol) -> None:
    """Connect `connection` with `address`.

    Raises:
        OSError: nobody answers there.
        ValueError: the address is one with TLS, and there are no certificates.
    """
    try:
        context = _tls_for(address, tls).client() if address.is_tls else None
        await connect(address, context, connection)
    except BaseException:
        # Timed out or cancelled. If the socket was connected at that very moment, uvloop closes
        # it without telling the connection, which would go on to write.
        connection.connection_lost(None)
        raise


def _tls_for(address: PeerAddress, tls: PeerTls | None) -> PeerTls:
    if tls is None:
        raise ValueError(f"no certificates for {address.host}:{address.port}")
    return tls
