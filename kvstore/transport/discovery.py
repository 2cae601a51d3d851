"""Lets a joining member fetch the cluster's description from a peer port, without a handshake.

    request  := kind 5 (u8) magic (8 bytes) version (u16)
    response := kind 6 (u8) cluster id (u64) membership     (kvstore.raft.membership)

Both are control messages in the frames of `session`. A member responds with the membership that it
has applied, which is therefore committed. It includes the joining member if that has been added.

A member under repair sends its request in the same way, as kind 9, and gets a response of kind 10.
`kvstore.member.repair.messages` defines their content. A keyspace takes many, on one connection.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from struct import Struct
from typing import NamedTuple

from kvstore.base.errors import ProtocolError
from kvstore.base.ids import ClusterId
from kvstore.raft.consensus import Membership
from kvstore.raft.membership import decode_membership, encode_membership
from kvstore.transport.address import PeerAddress
from kvstore.transport.dialing import connect
from kvstore.transport.session import (
    DESCRIBE_REQUEST,
    DESCRIPTION_KIND,
    FRAME,
    REPAIR_REQUEST_KIND,
    REPAIR_RESPONSE_KIND,
    Channel,
    control_frame,
    frame_payload,
)

ContextFor = Callable[[PeerAddress], ssl.SSLContext | None]
"""Returns the TLS context for dialing an address; None for cleartext."""

_CLUSTER = Struct("<Q")
_RESPONSE_BYTES_MAX = 1024 * 1024
_END_OF_HTTP_HEADERS = b"\r\n\r\n"
"""Makes an HTTP server reject the request immediately; a member waits for the rest of a frame."""
_IS_ETCD = (
    "this is an HTTP server, probably etcd. kvstore cannot join an etcd cluster, since their "
    "members speak different protocols: take a snapshot there, and start a new cluster with "
    "`kvstorectl snapshot restore`. If the cluster is kvstore's, give its peer URL, not its "
    "client URL"
)


class ClusterDescription(NamedTuple):
    """The ID and the membership of a cluster."""

    cluster_id: ClusterId
    membership: Membership

    def encode(self) -> bytes:
        """Encode the response, without its kind byte."""
        return _CLUSTER.pack(self.cluster_id) + encode_membership(self.membership)

    @classmethod
    def decode(cls, data: bytes) -> "ClusterDescription":
        """Decode a response.

        Raises:
            ProtocolError: `data` is malformed.
        """
        if len(data) < _CLUSTER.size:
            raise ProtocolError("malformed cluster description")
        (cluster_id,) = _CLUSTER.unpack_from(data)
        return cls(ClusterId(cluster_id), decode_membership(data[_CLUSTER.size :]))


class CannotDescribe(Exception):
    """No member responded; the message gives the reason for each."""


async def describe_cluster(
    urls: Iterable[str],
    context_for: ContextFor,
    *,
    timeout_s: float,
) -> ClusterDescription:
    """Query the members at `urls` one by one, with a timeout of `timeout_s` for each.

    Raises:
        CannotDescribe: none of them responds.
    """
    problems = []
    for url in urls:
        try:
            async with asyncio.timeout(timeout_s):
                response = await _exchange(url, context_for, DESCRIBE_REQUEST, DESCRIPTION_KIND)
                return ClusterDescription.decode(response)
        except TimeoutError:
            problems.append(f"{url}: no response within {timeout_s:g} s")
        except (OSError, EOFError, ProtocolError, ValueError) as problem:
            problems.append(f"{url}: {str(problem) or type(problem).__name__}")
    raise CannotDescribe("; ".join(problems) or "no other member is listed")


async def ask_for_repair(
    url: str,
    context_for: ContextFor,
    request: bytes,
    connect_s: float,
) -> bytes:
    """Send a repair request, which is JSON, and return the response.

    Raises:
        OSError, EOFError, ProtocolError, ValueError: there is no response.
    """
    return await _exchange(url, context_for, _padded(request), REPAIR_RESPONSE_KIND, connect_s)


@asynccontextmanager
async def repair_connection(
    url: str, context_for: ContextFor, connect_s: float
) -> AsyncIterator[Callable[[bytes], Awaitable[bytes]]]:
    """Yield a function like `ask_for_repair`, for one request after another to a known member."""
    async with _connected(url, context_for, connect_s) as (transport, reader):

        async def ask(request: bytes) -> bytes:
            transport.write(control_frame(_padded(request)))
            return await read_response(reader, REPAIR_RESPONSE_KIND)

        yield ask


def _padded(request: bytes) -> bytes:
    payload = bytes([REPAIR_REQUEST_KIND]) + request
    # The frame starts with the low byte of its length, which as a letter would pass for HTTP.
    return payload + b" " * (-len(payload) % 256)


async def _exchange(
    url: str,
    context_for: ContextFor,
    request: bytes,
    response_kind: int,
    connect_s: float | None = None,
) -> bytes:
    async with _connected(url, context_for, connect_s) as (transport, reader):
        transport.write(control_frame(request) + _END_OF_HTTP_HEADERS)
        try:
            return await read_response(reader, response_kind)
        except ConnectionError as problem:  # unlike one while connecting, this came from the peer
            raise EOFError(str(problem)) from problem


@asynccontextmanager
async def _connected(
    url: str, context_for: ContextFor, connect_s: float | None
) -> AsyncIterator[tuple[asyncio.Transport, asyncio.StreamReader]]:
    address, reader = PeerAddress.of(url), asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    async with asyncio.timeout(connect_s):
        transport = await connect(address, context_for(address), protocol)
    try:
        yield transport, reader
    finally:
        transport.abort()


async def read_response(reader: asyncio.StreamReader, kind: int) -> bytes:
    """Read a control message of this kind, and return it without its kind byte."""
    header = await reader.readexactly(FRAME.size)
    if header.startswith(b"HTTP/"):
        raise ProtocolError(_IS_ETCD)
    length = FRAME.unpack(header)[0]
    if length > _RESPONSE_BYTES_MAX:
        raise ProtocolError(f"description of {length} bytes")
    channel, payload = frame_payload(header, await reader.readexactly(length))
    if channel != Channel.CONTROL or payload[:1] != bytes([kind]):
        raise ProtocolError("the response is not a cluster description")
    return payload[1:]
