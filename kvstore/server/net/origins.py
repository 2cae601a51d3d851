"""Finds out who is at the other end of a socket."""

import asyncio

from kvstore.base import system_calls
from kvstore.wire.origin import Origin


def origin_of(transport: asyncio.BaseTransport) -> Origin:
    """Return the origin of a new connection."""
    name = transport.get_extra_info("peername")
    if isinstance(name, tuple):
        host: str = name[0]
        # A dual-stack socket shows an IPv4 client in IPv6 notation.
        return Origin(host.removeprefix("::ffff:") if "." in host else host, name[1])
    sock = transport.get_extra_info("socket")
    pid = 0 if sock is None else system_calls.peer_pid(sock)
    return Origin(f"unix:{pid}" if pid else "unix")
