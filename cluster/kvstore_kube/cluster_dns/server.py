"""An authoritative DNS server for one zone, over UDP and TCP (RFC 1035, 6891, 7766)."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import cast

import dns.exception
import dns.flags
import dns.message
import dns.rcode
import dns.rdataclass
import dns.rdatatype
import dns.rrset

from kvstore_kube.cluster_dns.forwarding import Forwarder, Upstream
from kvstore_kube.cluster_dns.zone import TTL_S, Record, Zone

logger = logging.getLogger(__name__)

_DATAGRAM_BYTES = 512
_DATAGRAM_BYTES_MAX = 1232
_ALIASES_MAX = 8
_CONNECTIONS_MAX = 128
_IDLE_S = 30.0
_MESSAGE_BYTES_MIN = 12


@dataclass(slots=True)
class Reply:
    """The response to a query, built from the zone's records."""

    response: dns.message.Message
    query: dns.message.Message | None = None
    """None if the query is malformed."""
    bytes_max: int = 65535
    """The maximum response size; a larger response is truncated and has the TC flag."""
    target: str = ""
    """The target of a CNAME that points outside the zone, if any."""

    @property
    def is_refused(self) -> bool:
        """Whether the queried name is outside the zone."""
        return self.response.rcode() == dns.rcode.REFUSED

    def wire(self) -> bytes:
        """Encode the response in wire format."""
        try:
            return self.response.to_wire(max_size=self.bytes_max)
        except dns.exception.TooBig:
            assert self.query is not None, "a FORMERR response is never too big"
            cut = dns.message.make_response(self.query)
            cut.flags |= dns.flags.TC | dns.flags.AA
            return cut.to_wire()

    async def completed(self, forwarder: Forwarder, *, over_tcp: bool) -> bytes:
        """Forward the query or its CNAME target upstream, and return the encoded response."""
        assert self.query is not None, "malformed queries are not forwarded"
        if self.is_refused:
            found = await forwarder.forward(self.query, over_tcp=over_tcp)
            return self.wire() if found is None else found.to_wire()
        further = dns.message.make_query(self.target, self.query.question[0].rdtype)
        found = await forwarder.forward(further, over_tcp=over_tcp)
        if found is not None:
            self.response.answer += found.answer
            self.response.set_rcode(found.rcode())
        return self.wire()


def reply(zone: Zone, data: bytes, *, bytes_max: int = 65535) -> Reply | None:
    """Build the response to a message; None if the message must be dropped.

    `bytes_max` is the maximum response size, unless the query advertises one through EDNS.
    """
    try:
        query = dns.message.from_wire(data)
    except dns.exception.DNSException:
        return _malformed(data)
    if query.flags & dns.flags.QR:
        return None
    if bytes_max <= _DATAGRAM_BYTES and query.edns >= 0:
        bytes_max = min(max(query.payload, _DATAGRAM_BYTES), _DATAGRAM_BYTES_MAX)
    found = Reply(dns.message.make_response(query), query, bytes_max)
    if query.opcode() != 0:
        found.response.set_rcode(dns.rcode.NOTIMP)
    elif len(query.question) != 1:
        found.response.set_rcode(dns.rcode.FORMERR)
    else:
        found.target = _resolve(zone, query.question[0], found.response)
    return found


def _malformed(data: bytes) -> Reply | None:
    """Build a FORMERR response; None if the message is a response or lacks a full header."""
    if len(data) < _MESSAGE_BYTES_MIN or data[2] & 0x80:
        return None
    response = dns.message.Message(int.from_bytes(data[:2]))
    response.flags = dns.flags.QR | (data[2] & 0x79) << 8
    response.set_rcode(dns.rcode.FORMERR)
    return Reply(response)


def _resolve(zone: Zone, question: dns.rrset.RRset, response: dns.message.Message) -> str:
    """Add the zone's records to `response`. Return the CNAME target if it is outside the zone."""
    name = question.name.to_text()
    kind = dns.rdatatype.to_text(question.rdtype)
    if question.rdclass != dns.rdataclass.IN or not zone.covers(name):
        response.set_rcode(dns.rcode.REFUSED)
        return ""
    response.flags |= dns.flags.AA
    for _ in range(_ALIASES_MAX):
        found = zone.find(name, kind)
        if found is None:
            response.set_rcode(dns.rcode.NXDOMAIN)
            break
        _put(response, name, found)
        aliases = [record.data for record in found if record.kind == "CNAME"]
        if not aliases or kind in ("CNAME", "ANY"):
            break
        name = aliases[0]
        if not zone.covers(name):
            return name
    if not response.answer:
        soa = f"ns.dns.{zone.domain} hostmaster.{zone.domain} 1 7200 1800 86400 {TTL_S}"
        response.authority.append(dns.rrset.from_text(zone.domain, TTL_S, "IN", "SOA", soa))
    elif kind == "SRV":
        _add_targets(zone, response)
    return ""


def _put(response: dns.message.Message, name: str, found: list[Record]) -> None:
    for kind in sorted({record.kind for record in found}):
        texts = [record.data for record in found if record.kind == kind]
        response.answer.append(dns.rrset.from_text(name, TTL_S, "IN", kind, *texts))


def _add_targets(zone: Zone, response: dns.message.Message) -> None:
    """Add the addresses of SRV targets to the additional section, saving clients a query."""
    targets = sorted({record.target.to_text() for rrset in response.answer for record in rrset})
    for target in targets:
        for kind in ("A", "AAAA"):
            texts = [record.data for record in zone.find(target, kind) or () if record.kind == kind]
            if texts:
                response.additional.append(dns.rrset.from_text(target, TTL_S, "IN", kind, *texts))


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, zone: Callable[[], Zone], forwarder: Forwarder) -> None:
        self._zone = zone
        self._forwarder = forwarder
        self._transport: asyncio.DatagramTransport | None = None
        self._forwarding: set[asyncio.Task[None]] = set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # Some event loops' datagram transports do not subclass `DatagramTransport`.
        self._transport = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        found = reply(self._zone(), data, bytes_max=_DATAGRAM_BYTES)
        if found is None:
            return
        if found.is_refused or found.target:
            task = asyncio.ensure_future(self._complete(found, addr))
            self._forwarding.add(task)
            task.add_done_callback(self._forwarding.discard)
        else:
            self._send(found.wire(), addr)

    async def _complete(self, found: Reply, addr: tuple[str, int]) -> None:
        self._send(await found.completed(self._forwarder, over_tcp=False), addr)

    def _send(self, response: bytes, addr: tuple[str, int]) -> None:
        if self._transport is not None:
            self._transport.sendto(response, addr)


class DnsServer:
    """Serves the zone that `zone` returns at the time of each query.

    Queries for other names are forwarded to `others`, and refused if none of them responds.
    """

    def __init__(
        self,
        zone: Callable[[], Zone],
        *,
        address: str,
        port: int,
        others: Sequence[Upstream] = (),
    ) -> None:
        self._zone = zone
        self._forwarder = Forwarder(others)
        self._address = address
        self.port = port
        """The listening port. Port 0 is replaced by the assigned port in `start`."""
        self._datagrams: asyncio.BaseTransport | None = None
        self._server: asyncio.Server | None = None
        self._connections = 0

    async def start(self) -> None:
        """Listen on TCP and UDP.

        Raises:
            OSError: the port is in use, or this user may not bind it.
        """
        self._server = await asyncio.start_server(self._serve, self._address, self.port)
        self.port = self._server.sockets[0].getsockname()[1]
        loop = asyncio.get_running_loop()
        try:
            self._datagrams, _ = await loop.create_datagram_endpoint(
                lambda: _Datagrams(self._zone, self._forwarder),
                local_addr=(self._address, self.port),
            )
        except OSError:
            self._server.close()
            raise

    async def stop(self) -> None:
        """Stop listening."""
        if self._datagrams is not None:
            self._datagrams.close()
        if self._server is not None:
            self._server.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve the queries of one TCP connection until it closes or times out."""
        self._connections += 1
        try:
            if self._connections > _CONNECTIONS_MAX:
                return
            with suppress(TimeoutError, asyncio.IncompleteReadError, ConnectionError):
                while True:
                    async with asyncio.timeout(_IDLE_S):
                        size = int.from_bytes(await reader.readexactly(2))
                        data = await reader.readexactly(size)
                        found = reply(self._zone(), data)
                        if found is None:
                            return
                        response = found.wire()
                        if found.is_refused or found.target:
                            response = await found.completed(self._forwarder, over_tcp=True)
                        writer.write(len(response).to_bytes(2) + response)
                        await writer.drain()
        finally:
            self._connections -= 1
            writer.close()
