"""The unprivileged data plane: a userspace proxy that listens on each Service address.

Sockets use SO_REUSEPORT: the proxies of several nodes on one host all listen on a Service's
address, and the kernel assigns each connection to one of them.
"""

import asyncio
import logging
import socket
from collections import OrderedDict
from collections.abc import Callable, Container, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from ipaddress import ip_address
from typing import Any, cast

from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore_kube.kube_proxy.rules import Backend, Frontend, Rule

logger = logging.getLogger(__name__)

_CONNECT_TIMEOUT_S = 2.0
_CHUNK_BYTES = 64 * 1024
_STICKY_CLIENTS_MAX = 10_000
"""The limit on session affinity entries per frontend; beyond it, the oldest is evicted."""

_UDP_IDLE_S = 60.0
_UDP_CLIENTS_MAX = 1024
"""The limit on UDP clients per frontend; beyond it, the least recently active is evicted."""
_DATAGRAM_BYTES_MAX = 65536


class LoadBalancer:
    """Balances clients over backends, by session affinity or round robin."""

    def __init__(self, entropy: Entropy) -> None:
        self._next = entropy.bits(16)
        self._sticky: dict[str, tuple[Backend, float]] = {}

    def order(self, rule: Rule, client: str, now: float) -> list[Backend]:
        """Return all backends in the order in which to try them."""
        backends = list(rule.backends)
        if not backends:
            return []
        self._next += 1
        start = self._next % len(backends)
        ordered = backends[start:] + backends[:start]
        known = self._sticky.get(client) if rule.affinity_s else None
        if known is not None and known[1] > now and known[0] in backends:
            ordered.remove(known[0])
            ordered.insert(0, known[0])
        return ordered

    def chosen(self, rule: Rule, client: str, backend: Backend, now: float) -> None:
        """Record a client's backend, if the rule has session affinity."""
        if not rule.affinity_s:
            return
        self._sticky.pop(client, None)
        self._sticky[client] = (backend, now + rule.affinity_s)
        if len(self._sticky) > _STICKY_CLIENTS_MAX:
            del self._sticky[next(iter(self._sticky))]


class Relay:
    """Listens on every frontend that has backends, and proxies its traffic."""

    def __init__(self, clock: Clock, entropy: Entropy) -> None:
        self._clock = clock
        self._entropy = entropy
        self._rules: Mapping[Frontend, Rule] = {}
        self._balancers: dict[Frontend, LoadBalancer] = {}
        self._servers: dict[Frontend, asyncio.Server] = {}
        self._udp: dict[Frontend, tuple[asyncio.DatagramTransport, UdpFrontend]] = {}
        self._connections: set[asyncio.Task[None]] = set()

    async def apply(self, rules: Mapping[Frontend, Rule]) -> list[str]:
        """Switch to `rules`, and return an error message for each frontend that cannot be bound."""
        self._rules = rules
        wanted = {
            frontend
            for frontend, rule in rules.items()
            if rule.backends and frontend.protocol != "SCTP"
        }
        for frontend in set(self._servers) - wanted:
            self._servers.pop(frontend).close()
        for frontend in set(self._udp) - wanted:
            self._udp.pop(frontend)[0].close()
        for frontend, (_, clients) in self._udp.items():
            clients.keep_only(rules[frontend].backends)
        await asyncio.sleep(0)  # let the transports finish closing
        for frontend in set(self._balancers) - set(rules):
            del self._balancers[frontend]
        failures: list[str] = []
        for frontend in sorted(wanted - set(self._servers) - set(self._udp)):
            self._balancers.setdefault(frontend, LoadBalancer(self._entropy))
            try:
                await self._listen(frontend)
            except OSError as error:
                failures.append(f"{frontend.address}:{frontend.port}: {error}")
        return failures

    async def close(self) -> None:
        """Stop listening, and close every connection."""
        await self.apply({})
        for task in self._connections:
            task.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    async def _listen(self, frontend: Frontend) -> None:
        if frontend.protocol == "UDP":
            loop = asyncio.get_running_loop()
            self._udp[frontend] = await loop.create_datagram_endpoint(
                lambda: UdpFrontend(partial(self._choose, frontend)),
                local_addr=(frontend.address, frontend.port),
                reuse_port=True,
            )
            return

        def accepted(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.ensure_future(self._serve(frontend, reader, writer))
            self._connections.add(task)
            task.add_done_callback(self._connections.discard)
            task.add_done_callback(lambda _: writer.close())  # even if the task never started

        self._servers[frontend] = await asyncio.start_server(
            accepted, frontend.address, frontend.port, reuse_port=True
        )

    def _order(self, frontend: Frontend, client: str) -> tuple[Rule | None, list[Backend]]:
        """Return a frontend's current rule, and its backends in the order to try them."""
        rule = self._rules.get(frontend)
        if rule is None:
            return None, []
        balancer = self._balancers[frontend]
        return rule, balancer.order(rule, client, self._clock.monotonic())

    def _chosen(self, frontend: Frontend, rule: Rule, client: str, backend: Backend) -> None:
        """Record a client's backend for session affinity."""
        balancer = self._balancers.get(frontend)
        if balancer is not None:
            balancer.chosen(rule, client, backend, self._clock.monotonic())

    def _choose(self, frontend: Frontend, client: str) -> Backend | None:
        """Return the backend for the datagrams of a new client."""
        rule, backends = self._order(frontend, client)
        if rule is None or not backends:
            return None
        self._chosen(frontend, rule, client, backends[0])
        return backends[0]

    async def _serve(
        self, frontend: Frontend, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Proxy one TCP connection, trying the next backend whenever connecting fails."""
        client = str((writer.get_extra_info("peername") or ("",))[0])
        rule, backends = self._order(frontend, client)
        for backend in backends:
            try:
                async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                    inner = await asyncio.open_connection(*backend)
            except (OSError, TimeoutError) as error:
                logger.info("cannot connect to backend", extra={"to": backend, "why": str(error)})
                continue
            if rule is not None:
                self._chosen(frontend, rule, client, backend)
            await _join((reader, writer), inner)
            return


async def _join(
    outer: tuple[asyncio.StreamReader, asyncio.StreamWriter],
    inner: tuple[asyncio.StreamReader, asyncio.StreamWriter],
) -> None:
    try:
        await asyncio.gather(_copy(outer[0], inner[1]), _copy(inner[0], outer[1]))
    finally:
        inner[1].close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy bytes until EOF, then half-close the other connection."""
    with suppress(ConnectionError):
        while chunk := await reader.read(_CHUNK_BYTES):
            writer.write(chunk)
            await writer.drain()
        if writer.can_write_eof():
            writer.write_eof()


@dataclass(slots=True)
class _Client:
    backend: Backend
    inner: socket.socket
    """A dedicated socket, so that responses can be matched to this client."""
    last_active: float


class UdpFrontend(asyncio.DatagramProtocol):
    """Relays datagrams between a service's clients and their endpoints.

    `choose` returns the backend for a new client, or None.
    """

    def __init__(self, choose: Callable[[str], Backend | None]) -> None:
        self._choose = choose
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.DatagramTransport | None = None
        self._clients: OrderedDict[Any, _Client] = OrderedDict()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the transport."""
        # In Python 3.11, some datagram transports do not subclass `DatagramTransport`.
        self._transport = cast("asyncio.DatagramTransport", transport)

    def connection_lost(self, exc: Exception | None) -> None:
        """Close the sockets of all clients."""
        self.keep_only(())

    def keep_only(self, backends: Container[Backend]) -> None:
        """Drop the clients of all other backends; their next datagram picks a new backend."""
        for address, client in list(self._clients.items()):
            if client.backend not in backends:
                self._forget(address)

    def datagram_received(self, data: bytes, addr: Any) -> None:
        """Forward a datagram, choosing a backend if the client is new."""
        now = self._loop.time()
        while self._clients and self._is_over(now):
            self._forget(next(iter(self._clients)))
        client = self._clients.get(addr) or self._open(addr)
        if client is None:
            return
        client.last_active = now
        self._clients.move_to_end(addr)
        with suppress(OSError):  # refused, or the buffer is full: UDP may drop datagrams
            client.inner.send(data)

    def _is_over(self, now: float) -> bool:
        """Whether the least recently active client must be evicted."""
        oldest = next(iter(self._clients.values()))
        return len(self._clients) >= _UDP_CLIENTS_MAX or oldest.last_active + _UDP_IDLE_S <= now

    def _open(self, address: Any) -> _Client | None:
        backend = self._choose(str(address[0]))
        if backend is None:
            return None
        is_ipv4 = ip_address(backend.address).version == 4  # noqa: PLR2004  # the IP version
        inner = socket.socket(socket.AF_INET if is_ipv4 else socket.AF_INET6, socket.SOCK_DGRAM)
        inner.settimeout(0)
        inner.connect(backend)
        self._loop.add_reader(inner, self._backend_readable, inner, address)
        client = self._clients[address] = _Client(backend, inner, self._loop.time())
        return client

    def _backend_readable(self, inner: socket.socket, address: Any) -> None:
        assert self._transport is not None, "a client's datagram arrived on it"
        with suppress(OSError):  # the backend's port is closed: the client gets no response
            self._transport.sendto(inner.recv(_DATAGRAM_BYTES_MAX), address)

    def _forget(self, address: Any) -> None:
        client = self._clients.pop(address)
        self._loop.remove_reader(client.inner)
        client.inner.close()
