"""Contract tests for both kube-proxy data planes: userspace sockets and the kernel."""

import asyncio
import os
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count
from typing import Any

import pytest

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore_kube.kube_proxy.nftables import NfTables
from kvstore_kube.kube_proxy.proxy import DataPlane
from kvstore_kube.kube_proxy.relay import Relay
from kvstore_kube.kube_proxy.rules import Backend, Frontend, Rule
from tests.support.containers.pod_networks import need_nftables
from tests.support.features import needs_loopback_range

_numbers = count(1)
TIMEOUT_S = 10.0

PORT = 10080
"""A service's port. The relay listens on it, which below 1024 needs root."""


def address() -> str:
    """Return an address that nothing else on this machine uses."""
    pid = os.getpid()
    return f"127.{200 + pid % 50}.{pid // 50 % 250}.{next(_numbers)}"


@pytest.fixture(params=["relay", pytest.param("nftables", marks=pytest.mark.needs("root"))])
async def plane(request: pytest.FixtureRequest) -> AsyncIterator[DataPlane]:
    data_plane: DataPlane = Relay(SystemClock(), SystemEntropy())
    if request.param == "nftables":
        await need_nftables()
        data_plane = NfTables(f"kvstore-test-{os.getpid()}")
    yield data_plane
    await data_plane.close()


class _Datagrams(asyncio.DatagramProtocol):
    """Replies to each datagram with the local address."""

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.transport.sendto(self.transport.get_extra_info("sockname")[0].encode(), addr)


async def _echo_address(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Reply to each line with the connection's local address."""
    while await reader.readline():
        writer.write(f"{writer.get_extra_info('sockname')[0]}\n".encode())
    writer.close()


@asynccontextmanager
async def servers(protocol: str, number: int) -> AsyncIterator[tuple[Backend, ...]]:
    """Run servers that reply with their own address."""
    loop = asyncio.get_running_loop()
    async with AsyncExitStack() as stack:
        found = []
        for _ in range(number):
            if protocol == "UDP":
                transport, _ = await loop.create_datagram_endpoint(_Datagrams, (address(), 0))
                stack.callback(transport.close)
                found.append(Backend(*transport.get_extra_info("sockname")))
            else:
                server = await asyncio.start_server(_echo_address, address(), 0)
                stack.callback(server.close)
                found.append(Backend(*server.sockets[0].getsockname()))
        yield tuple(found)


class Client:
    """A client of a service that keeps its TCP connection or UDP source port."""

    def __init__(self, frontend: Frontend, source: str = "127.0.0.1") -> None:
        kind = socket.SOCK_DGRAM if frontend.protocol == "UDP" else socket.SOCK_STREAM
        self._socket = socket.socket(type=kind)
        self._socket.setblocking(False)
        self._socket.bind((source, 0))
        self._frontend = frontend

    async def connected(self) -> "Client":
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(TIMEOUT_S):
            await loop.sock_connect(self._socket, self._frontend[:2])
        return self

    async def query(self) -> str:
        """Send a request; return the address of the backend that replies."""
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(TIMEOUT_S):
            await loop.sock_sendall(self._socket, b"who?\n")
            return (await loop.sock_recv(self._socket, 100)).decode().strip()

    def close(self) -> None:
        self._socket.close()


async def query_once(frontend: Frontend, source: str = "127.0.0.1") -> str:
    """Return the address of the backend that a new client reaches."""
    client = Client(frontend, source)
    try:
        return await (await client.connected()).query()
    finally:
        client.close()


def addresses(backends: tuple[Backend, ...]) -> set[str]:
    return {backend.address for backend in backends}


@pytest.mark.parametrize("protocol", ["TCP", "UDP"])
@needs_loopback_range
async def test_clients_are_spread_over_the_endpoints(plane: DataPlane, protocol: str) -> None:
    frontend = Frontend(address(), PORT, protocol)
    async with servers(protocol, 3) as backends:
        assert await plane.apply({frontend: Rule("web", backends)}) == []
        assert {await query_once(frontend) for _ in range(60)} == addresses(backends)
        assert await plane.apply({frontend: Rule("web", backends[:1])}) == []
        assert {await query_once(frontend) for _ in range(20)} == addresses(backends[:1])


@pytest.mark.parametrize("protocol", ["TCP", "UDP"])
@needs_loopback_range
async def test_without_endpoints_clients_are_refused(plane: DataPlane, protocol: str) -> None:
    frontend = Frontend(address(), PORT, protocol)
    async with servers(protocol, 1) as backends:
        for rules in ({frontend: Rule("web", ())}, {}):
            await plane.apply({frontend: Rule("web", backends)})
            assert await query_once(frontend) == backends[0].address
            await plane.apply(rules)
            with pytest.raises(ConnectionRefusedError):
                await query_once(frontend)


@needs_loopback_range
async def test_session_affinity_lasts_while_the_endpoint_exists(
    plane: DataPlane,
) -> None:
    frontend = Frontend(address(), PORT, "TCP")
    async with servers("TCP", 4) as backends:
        await plane.apply({frontend: Rule("web", backends, affinity_s=600)})
        first = await query_once(frontend)
        assert {await query_once(frontend) for _ in range(20)} == {first}
        assert len({await query_once(frontend, address()) for _ in range(40)}) > 1, (
            "others go elsewhere"
        )
        fewer = tuple(
            backend for backend in backends if backend.address == first or backend != backends[0]
        )
        await plane.apply({frontend: Rule("web", fewer, affinity_s=600)})
        assert {await query_once(frontend) for _ in range(20)} == {first}
        rest = tuple(backend for backend in backends if backend.address != first)
        await plane.apply({frontend: Rule("web", rest, affinity_s=600)})
        second = await query_once(frontend)
        assert second in addresses(rest)
        assert {await query_once(frontend) for _ in range(20)} == {second}


@needs_loopback_range
async def test_a_connection_outlives_the_rule_that_created_it(plane: DataPlane) -> None:
    frontend = Frontend(address(), PORT, "TCP")
    async with servers("TCP", 2) as (old, new):
        await plane.apply({frontend: Rule("web", (old,))})
        client = await Client(frontend).connected()
        assert await client.query() == old.address
        await plane.apply({frontend: Rule("web", (new,))})
        assert await client.query() == old.address
        assert await query_once(frontend) == new.address
        client.close()


@needs_loopback_range
async def test_an_ongoing_udp_flow_is_moved_to_a_live_endpoint(
    plane: DataPlane,
) -> None:
    frontend = Frontend(address(), PORT, "UDP")
    async with servers("UDP", 2) as (old, new):
        await plane.apply({frontend: Rule("dns", (old,))})
        client = await Client(frontend).connected()
        assert await client.query() == old.address
        await plane.apply({frontend: Rule("dns", (new,))})
        assert await client.query() == new.address
        client.close()


@needs_loopback_range
async def test_a_service_is_reached_at_each_of_its_addresses(plane: DataPlane) -> None:
    frontends = [Frontend(address(), port, "TCP") for port in (PORT, 30080)]
    async with servers("TCP", 1) as backends:
        await plane.apply(dict.fromkeys(frontends, Rule("web", backends)))
        assert {await query_once(frontend) for frontend in frontends} == addresses(backends)


@pytest.mark.needs("root")
@needs_loopback_range
async def test_the_table_of_a_previous_process_is_adopted_with_its_clients() -> None:
    await need_nftables()
    frontend, name = Frontend(address(), PORT, "TCP"), f"kvstore-test-{os.getpid()}-again"
    async with servers("TCP", 4) as backends:
        rules = {frontend: Rule("web", backends, affinity_s=600)}
        await NfTables(name).apply(rules)
        first = await query_once(frontend)
        successor = NfTables(name)
        assert await successor.apply(rules) == []
        assert {await query_once(frontend) for _ in range(20)} == {first}
        assert await successor.apply({}) == []
        await successor.close()


@needs_loopback_range
async def test_the_relay_does_not_take_sctp_for_tcp() -> None:
    relay, frontend = Relay(SystemClock(), SystemEntropy()), Frontend(address(), PORT, "SCTP")
    async with servers("TCP", 1) as backends:
        assert await relay.apply({frontend: Rule("web", backends)}) == []
        with pytest.raises(ConnectionRefusedError):
            await query_once(frontend._replace(protocol="TCP"))
    await relay.close()
