"""Tells which member has opened a connection to a proxy.

A kvstore member says so in its first message. For connections that do not, such as etcd's, only
Linux can tell, by the socket's owner.
"""

import contextlib
import json
from pathlib import Path
from struct import Struct
from typing import NamedTuple

_CONNECTIONS = Path("/proc/net/tcp")
_BODY_START = 11
"""After the header and the kind of a frame of `kvstore.transport.session`."""
_HELLO = Struct("<8s10xQ16xQ")
"""The magic, and the IDs of the sender and of the receiver."""


class Introduction(NamedTuple):
    """What a first message says: a hello has the IDs, and a repair request the sender's URLs."""

    sender: int = 0
    receiver: int = 0
    urls: tuple[str, ...] = ()


def introduction(first: bytes) -> Introduction:
    """Read the first bytes of a connection."""
    body = first[_BODY_START:]
    if body.startswith(b"kvs-peer") and len(body) >= _HELLO.size:
        _, sender, receiver = _HELLO.unpack_from(body)
        return Introduction(sender, receiver)
    try:
        request, _ = json.JSONDecoder().raw_decode(body.decode(errors="replace"))
        return Introduction(urls=tuple(request["peer_urls"]))
    except (ValueError, LookupError, TypeError):
        return Introduction()


def shows_socket_owners() -> bool:
    """Whether `socket_inode` and `has_socket` work on this system."""
    try:
        with _CONNECTIONS.open() as table:
            return bool(table.readline() and table.readline())  # the proxies listen, at least
    except OSError:
        return False


def socket_inode(port: int, remote_port: int) -> str | None:
    """Return the inode of the socket from `port` to `remote_port` on loopback.

    The local port alone is ambiguous: Linux reuses it for connections to different destinations.
    """
    ends = [f"0100007F:{number:04X}" for number in (port, remote_port)]
    for line in _CONNECTIONS.read_text().splitlines()[1:]:
        columns = line.split()
        if columns[1:3] == ends and columns[9] != "0":
            return columns[9]
    return None


def has_socket(pid: int, inode: str) -> bool:
    """Whether a process has this socket open."""
    with contextlib.suppress(OSError):  # it has ended
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                if str(entry.readlink()) == f"socket:[{inode}]":
                    return True
    return False
