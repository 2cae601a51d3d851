"""Deletes the UDP conntrack entries that point to removed endpoints.

A TCP connection dies with its endpoint, but the kernel would keep sending a UDP flow to the same
endpoint for as long as the client keeps its source port. The conntrack table is accessed over
netlink (linux/netfilter/nfnetlink_conntrack.h).
"""

import socket
import struct
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from kvstore_kube.kube_proxy.rules import Backend, Frontend

_NETLINK_NETFILTER = 12
_GET, _DELETE = 0x101, 0x102
"""Subsystem 1, conntrack; messages 1 and 2."""
_ERROR, _DONE = 2, 3
_REQUEST, _ACKNOWLEDGE, _DUMP = 0x1, 0x4, 0x300
_HEADER = struct.Struct("=IHHII")
_FAMILY = struct.pack("=BBH", socket.AF_INET, 0, 0)
_ATTRIBUTE = struct.Struct("=HH")
_TYPE_MASK = 0x3FFF
_TUPLE_ORIGINAL, _TUPLE_REPLY = 1, 2
_TUPLE_IP, _TUPLE_PROTOCOL = 1, 2
_IP_SOURCE, _IP_DESTINATION = 1, 2
_PROTOCOL_NUMBER, _SOURCE_PORT, _DESTINATION_PORT = 1, 2, 3
_NEST = 0x8000
_RECEIVED_MAX = 1 << 17
_AF_NETLINK = 16  # `socket` has it only on Linux


class Entry(NamedTuple):
    """A conntrack entry."""

    protocol: int
    destination: tuple[str, int]
    """The original destination: the address that the client sends to."""
    endpoint: tuple[str, int]
    """The source of replies: the endpoint."""
    original: bytes
    """The CTA_TUPLE_ORIG attribute, which identifies the entry."""


def forget_stale(wanted: Mapping[Frontend, frozenset[Backend]]) -> None:
    """Delete the UDP entries for `wanted` frontends whose endpoint is no longer a backend."""
    if not wanted:
        return
    by_address = {
        (frontend.address, frontend.port): backends for frontend, backends in wanted.items()
    }
    with socket.socket(_AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as link:
        link.bind((0, 0))
        stale = [
            entry
            for entry in _entries(link)
            if entry.protocol == socket.IPPROTO_UDP
            and entry.destination in by_address
            and Backend(*entry.endpoint) not in by_address[entry.destination]
        ]
        for entry in stale:
            _send(link, _DELETE, _ACKNOWLEDGE, entry.original)
            link.recv(_RECEIVED_MAX)  # the ack, or an error if the entry was already gone


def _entries(link: socket.socket) -> Iterator[Entry]:
    _send(link, _GET, _DUMP)
    while True:
        received = memoryview(link.recv(_RECEIVED_MAX))
        while received:
            length, kind, *_ = _HEADER.unpack_from(received)
            if kind == _DONE:
                return
            if kind == _ERROR:
                number = -struct.unpack_from("=i", received, _HEADER.size)[0]
                raise OSError(number, "cannot dump the conntrack table")
            yield _entry(received[_HEADER.size + len(_FAMILY) : length])
            received = received[_aligned(length) :]


def _entry(message: memoryview) -> Entry:
    found = _attributes(message)
    destination, endpoint = (
        {kind: _attributes(value) for kind, value in _attributes(found[side]).items()}
        for side in (_TUPLE_ORIGINAL, _TUPLE_REPLY)
    )
    original = bytes(found[_TUPLE_ORIGINAL])
    return Entry(
        protocol=destination[_TUPLE_PROTOCOL][_PROTOCOL_NUMBER][0],
        destination=_place(destination, _IP_DESTINATION, _DESTINATION_PORT),
        endpoint=_place(endpoint, _IP_SOURCE, _SOURCE_PORT),
        original=_ATTRIBUTE.pack(_ATTRIBUTE.size + len(original), _NEST | _TUPLE_ORIGINAL)
        + original,
    )


def _place(side: dict[int, dict[int, memoryview]], address: int, port: int) -> tuple[str, int]:
    """Return an address and port from a tuple; the port is 0 if the protocol has none."""
    number = side[_TUPLE_PROTOCOL].get(port, b"\0\0")
    return socket.inet_ntoa(side[_TUPLE_IP][address]), int.from_bytes(number)


def _attributes(message: memoryview) -> dict[int, memoryview]:
    found = {}
    while len(message) >= _ATTRIBUTE.size:
        length, kind = _ATTRIBUTE.unpack_from(message)
        found[kind & _TYPE_MASK] = message[_ATTRIBUTE.size : length]
        message = message[_aligned(length) :]
    return found


def _send(link: socket.socket, kind: int, flags: int, attributes: bytes = b"") -> None:
    body = _FAMILY + attributes
    link.send(_HEADER.pack(_HEADER.size + len(body), kind, _REQUEST | flags, 0, 0) + body)


def _aligned(length: int) -> int:
    return (length + 3) & ~3
