"""Makes the listening sockets, before the rest of a member is loaded.

Loading takes longer than all else at a start. Clients that connect meanwhile wait for it; a gRPC
client that was refused would not come again for a second or more.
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
"""Connections that may wait to be accepted."""
_NOT_HERE = {errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL}
"""The machine has no such address: no IPv6, or it is turned off."""

Reserved = dict[tuple[str, int], list[socket.socket]]
"""Listening sockets, by the host and port for which they were made."""


class ListeningSockets:
    """Makes the sockets of one member, and knows every address that it was told to listen at."""

    def __init__(self, urls: Iterable[Url], reserved: Reserved) -> None:
        """`reserved` are sockets that listen already; they are taken over."""
        self._reserved = reserved
        self._everywhere = {(_everywhere(url.host), url.port) for url in urls}

    def at(self, host: str, port: int) -> list[socket.socket]:
        """Return sockets that listen on every address of `host`, which do not block.

        `0.0.0.0` and `::` both mean every address of either family, as for etcd, unless the member
        was told both.

        Raises:
            OSError: one cannot be bound; none is left open.
        """
        found = self._reserved.pop((host, port), None) or listening_sockets(host, port)
        family = _everywhere(host)
        if family is None:
            return found
        other, name = (
            (socket.AF_INET6, "::") if family == socket.AF_INET else (socket.AF_INET, "0.0.0.0")  # noqa: S104 - the operator asked for it
        )
        if (other, port) not in self._everywhere:
            try:
                found.append(_listening(other, (name, port)))
            except OSError as problem:
                if problem.errno not in _NOT_HERE:
                    logger.warning(
                        "only one family of addresses is served",
                        extra={"host": host, "port": port, "error": str(problem)},
                    )
        return found


def reserved(urls: Iterable[Url]) -> Reserved:
    """Return sockets that listen at these addresses; unix sockets are left out.

    Raises:
        OSError: one cannot be bound.
    """
    wanted = dict.fromkeys(
        (url.host, url.port) for url in urls if not url.scheme.startswith("unix")
    )
    return {(host, port): listening_sockets(host, port) for host, port in wanted}


def listening_sockets(host: str, port: int) -> list[socket.socket]:
    """Return sockets that listen on every address of `host`, which do not block.

    An address that this machine does not have is left out while the name has another one: many
    containers know `localhost` as `::1` too, and have no IPv6.

    Raises:
        OSError: one cannot be bound; none is left open.
    """
    addresses = dict.fromkeys(
        (family, address)
        for family, _, _, _, address in socket.getaddrinfo(
            host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
    )
    with contextlib.ExitStack() as opened:
        found, missing = [], OSError(errno.EADDRNOTAVAIL, f"{host} has no address")
        for family, address in addresses:
            try:
                one = _listening(family, address)
            except OSError as problem:
                if problem.errno not in _NOT_HERE:
                    raise
                missing = problem
            else:
                found.append(opened.enter_context(contextlib.closing(one)))
        if not found:
            raise missing
        opened.pop_all()
        return found


def _listening(family: int, address: tuple[object, ...]) -> socket.socket:
    with contextlib.ExitStack() as opened:
        one = opened.enter_context(contextlib.closing(socket.socket(family, socket.SOCK_STREAM)))
        one.settimeout(0)
        one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            one.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        try:
            one.bind(address)
        except OSError as problem:
            why = str(problem.strerror).lower()
            text = f"cannot bind {address[0]}:{address[1]}: {why}"
            raise OSError(problem.errno, text) from None
        one.listen(BACKLOG)
        opened.pop_all()
        return one


def _everywhere(host: str) -> int | None:
    """Return the address family if `host` means all its addresses; None for any other host."""
    try:
        address = ip_address(host)
    except ValueError:
        return None
    if not address.is_unspecified:
        return None
    return socket.AF_INET if address.version == 4 else socket.AF_INET6  # noqa: PLR2004 - IPv4
