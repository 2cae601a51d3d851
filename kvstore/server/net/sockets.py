"""Binds the listening sockets, before the rest of the server is imported.

Imports dominate the startup time. Clients that connect meanwhile wait in the backlog, whereas a
gRPC client that is refused backs off for a second or more.
"""

import contextlib
import errno
import logging
import socket
from collections.abc import Iterable
from ipaddress import ip_address

from kvstore.base.urls import Url

logger = logging.getLogger(__name__)

BACKLOG = 1024
"""The listen backlog: connections that may wait to be accepted."""
_UNAVAILABLE = {errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL}
"""Errors that mean that this machine does not have the address, typically for lack of IPv6."""

Reserved = dict[tuple[str, int], list[socket.socket]]
"""Listening sockets, by the host and port that they were bound for."""


class ListeningSockets:
    """Provides the listening sockets of one member, given all of its listen URLs."""

    def __init__(self, urls: Iterable[Url], reserved: Reserved) -> None:
        """Take ownership of the already listening sockets in `reserved`."""
        self._reserved = reserved
        self._wildcards = {(_wildcard_family(url.host), url.port) for url in urls}

    def close(self) -> None:
        """Close the reserved sockets that nobody has taken."""
        while self._reserved:
            for sock in self._reserved.popitem()[1]:
                sock.close()

    def at(self, host: str, port: int) -> list[socket.socket]:
        """Return non-blocking sockets that listen on every address of `host`.

        As in etcd, `0.0.0.0` and `::` each cover both IPv4 and IPv6, unless both are configured.

        Raises:
            OSError: a socket cannot be bound; none is left open.
        """
        sockets = self._reserved.pop((host, port), None) or listening_sockets(host, port)
        family = _wildcard_family(host)
        if family is None:
            return sockets
        other, name = (
            (socket.AF_INET6, "::") if family == socket.AF_INET else (socket.AF_INET, "0.0.0.0")  # noqa: S104  # a wildcard address was configured
        )
        if (other, port) not in self._wildcards:
            try:
                sockets.append(_listening(other, (name, port)))
            except OSError as problem:
                if problem.errno not in _UNAVAILABLE:
                    logger.warning(
                        "listening on only one of IPv4 and IPv6",
                        extra={"host": host, "port": port, "error": str(problem)},
                    )
        return sockets


def reserved(urls: Iterable[Url]) -> Reserved:
    """Bind listening sockets for these URLs, except for Unix sockets.

    Raises:
        OSError: a socket cannot be bound.
    """
    wanted = dict.fromkeys(
        (url.host, url.port) for url in urls if not url.scheme.startswith("unix")
    )
    return {(host, port): listening_sockets(host, port) for host, port in wanted}


def listening_sockets(host: str, port: int) -> list[socket.socket]:
    """Return non-blocking sockets that listen on every address of `host`.

    An address that this machine does not have is skipped if the name has another one: many
    containers resolve `localhost` to `::1` as well, but have no IPv6.

    Raises:
        OSError: a socket cannot be bound; none is left open.
    """
    addresses = dict.fromkeys(
        (family, address)
        for family, _, _, _, address in socket.getaddrinfo(
            host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
    )
    with contextlib.ExitStack() as opened:
        sockets, missing = [], OSError(errno.EADDRNOTAVAIL, f"{host} has no address")
        for family, address in addresses:
            try:
                sock = _listening(family, address)
            except OSError as problem:
                if problem.errno not in _UNAVAILABLE:
                    raise
                missing = problem
            else:
                sockets.append(opened.enter_context(contextlib.closing(sock)))
        if not sockets:
            raise missing
        opened.pop_all()
        return sockets


def _listening(family: int, address: tuple[object, ...]) -> socket.socket:
    with contextlib.ExitStack() as opened:
        sock = opened.enter_context(contextlib.closing(socket.socket(family, socket.SOCK_STREAM)))
        sock.settimeout(0)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        try:
            sock.bind(address)
        except OSError as problem:
            why = str(problem.strerror).lower()
            text = f"cannot bind {address[0]}:{address[1]}: {why}"
            raise OSError(problem.errno, text) from None
        sock.listen(BACKLOG)
        opened.pop_all()
        return sock


def _wildcard_family(host: str) -> int | None:
    """Return the address family if `host` is a wildcard address, or else None."""
    try:
        address = ip_address(host)
    except ValueError:
        return None
    if not address.is_unspecified:
        return None
    return socket.AF_INET if address.version == 4 else socket.AF_INET6  # noqa: PLR2004 - IPv4
