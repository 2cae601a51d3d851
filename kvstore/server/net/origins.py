"""Finds out who is at the other end of a socket."""

import asyncio
import socket
import struct

from kvstore.wire.origin import Origin

_UCRED = struct.Struct("iII")
"""Linux's `struct ucred`: process, user and group."""


def origin_of(transport: asyncio.BaseTransport) -> Origin:
    """Return the origin of a new connection."""
    name = transport.get_extra_info("peername")
    if isinstance(name, tuple):
        host: str = name[0]
        # A dual-stack socket shows an IPv4 client in IPv6 notation.
        return Origin(host.removeprefix("::ffff:") if "." in host else host, name[1])
    pid = _peer_pid(transport.get_extra_info("socket"))
    return Origin(f"unix:{pid}" if pid else "unix")


def _peer_pid(sock: socket.socket | None) -> int:
    """Return the process at a Unix socket; 0 if it is in another PID namespace, or unknown."""
    option = getattr(socket, "SO_PEERCRED", None)
    if sock is None or option is None:
        return 0
    try:
        pid: int = _UCRED.unpack(sock.getsockopt(socket.SOL_SOCKET, option, _UCRED.size))[0]
    except OSError:  # the client has already left
        return 0
    return pid
