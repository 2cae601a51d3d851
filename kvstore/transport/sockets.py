"""Opens the sockets between members, with or without TLS."""

import asyncio
import errno
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from kvstore.transport.address import PeerAddress
from kvstore.transport.dialing import connect

Certificate = Mapping[str, object]
"""A verified certificate, in the format of `ssl.SSLSocket.getpeercert`."""


class ListeningPort(Protocol):
    """Accepts connections until it is closed."""

    def close(self) -> None:
        """Stop accepting connections."""
        ...


@dataclass(frozen=True, slots=True)
class PeerTls:
    """The TLS contexts and certificate checks for peer connections."""

    listen: Callable[[list[socket.socket], Callable[[], asyncio.Protocol]], ListeningPort]
    """Takes ownership of listening sockets, and accepts TLS connections on them."""
    client: Callable[[], ssl.SSLContext]
    """Returns a client context with the current certificates."""
    rejection_reason: Callable[[Certificate | None, str], Awaitable[str]]
    """Returns why a certificate is not allowed from an IP address, or "" if it is allowed."""


async def listen(
    address: PeerAddress,
    sockets_at: Callable[[str, int], list[socket.socket]],
    tls: PeerTls | None,
    accepted: Callable[[], asyncio.Protocol],
    ports: list[ListeningPort],
) -> None:
    """Accept connections at `address`; `sockets_at` returns a port's listening sockets.

    The listeners are appended to `ports`, which the caller must close, even after a failure.

    Raises:
        OSError: the address cannot be bound.
        ValueError: the address requires TLS, and no certificates are configured.
    """
    loop = asyncio.get_running_loop()
    if address.is_unix:
        _require_unused(address.host)
        ports.append(await loop.create_unix_server(accepted, address.host))
        return
    given = _tls_for(address, tls) if address.is_tls else None
    sockets = sockets_at(address.host, address.port)
    if given is not None:
        ports.append(given.listen(sockets, accepted))
        return
    ports += [await loop.create_server(accepted, sock=sock) for sock in sockets]


def _require_unused(path: str) -> None:
    """Fail as a TCP port would. The event loop would unlink the socket of a running member."""
    with socket.socket(socket.AF_UNIX) as caller:
        caller.settimeout(0)
        if caller.connect_ex(path) in {0, errno.EAGAIN}:
            raise OSError(errno.EADDRINUSE, f"cannot bind {path}: address already in use")


async def dial(address: PeerAddress, tls: PeerTls | None, connection: asyncio.Protocol) -> None:
    """Connect `connection` to `address`.

    Raises:
        OSError: the connection failed.
        ValueError: the address requires TLS, and no certificates are configured.
    """
    try:
        context = _tls_for(address, tls).client() if address.is_tls else None
        await connect(address, context, connection)
    except BaseException:
        # Timed out or canceled. If the socket connected at that very moment, uvloop closes it
        # without notifying the protocol, which would keep writing.
        connection.connection_lost(None)
        raise


def _tls_for(address: PeerAddress, tls: PeerTls | None) -> PeerTls:
    if tls is None:
        raise ValueError(f"no certificates for {address.host}:{address.port}")
    return tls
