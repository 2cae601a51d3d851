"""The network between the members of a cluster, which can be partitioned without privileges.

Peers reach each member through a TCP proxy in this process. The proxy identifies the connecting
member (see `peer_identity`), so each direction between two members can be blocked separately.
As with TCP, blocked data is held back and delivered after healing.
"""

import asyncio
import contextlib
import socket
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping
from functools import partial
from typing import Any

from kvstore.testing import peer_identity
from kvstore.testing.errors import FaultUnavailable

_HOST = "127.0.0.1"
_CHUNK = 64 * 1024
_TIMEOUT_S = 10.0

_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]

Direction = tuple[str, str]
"""The names of the sending and of the receiving member."""


class PeerNetwork:
    """The proxies of one cluster, which run on their own thread."""

    def __init__(self, members: Iterable[str], pid_of: Callable[[str], int | None]) -> None:
        """Listen for every member; `pid_of` returns a member's pid, or None if it is stopped."""
        self._names = tuple(members)
        self._pid_of = pid_of
        self._targets: Mapping[str, int] = {}
        self._open: dict[Direction, asyncio.Event] = {}
        self._never_cut = asyncio.Event()
        self._never_cut.set()
        self._sockets = {name: socket.create_server((_HOST, 0)) for name in self._names}
        self.ports: Mapping[str, int] = {
            name: listening.getsockname()[1] for name, listening in self._sockets.items()
        }
        self._by_id: dict[int, str] = {}
        """Learned from the hellos that are addressed to each member."""
        self._sees_owners = peer_identity.shows_socket_owners()
        self._has_anonymous_peers = False
        self._loop = asyncio.new_event_loop()
        self._relays: set[asyncio.Task[None]] = set()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    def start(self, targets: Mapping[str, int]) -> None:
        """Start forwarding each member's traffic to its port in `targets`."""
        self._targets = targets
        self._thread.start()
        self._do(self._listen())

    def cut(self, directions: Iterable[Direction]) -> None:
        """Block these directions; no data passes after this returns.

        Raises:
            FaultUnavailable: the members' connections cannot be told apart.
        """
        if self._has_anonymous_peers:
            raise FaultUnavailable("partitioning etcd needs /proc/net/tcp: run the test on Linux")
        self._do(self._set(directions, is_open=False))

    def heal(self, directions: Iterable[Direction] | None = None) -> None:
        """Unblock these directions, or all of them."""
        self._do(self._set(self.cuts if directions is None else directions, is_open=True))

    @property
    def cuts(self) -> frozenset[Direction]:
        """The blocked directions."""
        return frozenset(way for way, is_open in self._open.items() if not is_open.is_set())

    def between(self, *groups: Iterable[str]) -> list[Direction]:
        """Return all directions between members of different groups.

        The remaining members form another group.
        """
        sides = [set(group) for group in groups]
        sides.append(set(self._names).difference(*sides))
        return [
            (source, target)
            for side in sides
            for source in side
            for other in sides
            if other is not side
            for target in other
        ]

    def close(self) -> None:
        """Close all connections, and stop the thread."""
        if self._thread.is_alive():
            self._do(self._end())
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
        for listening in self._sockets.values():
            listening.close()
        self._loop.close()

    # --- on the proxy thread

    def _do(self, action: Coroutine[None, None, None]) -> None:
        asyncio.run_coroutine_threadsafe(action, self._loop).result(_TIMEOUT_S)

    async def _listen(self) -> None:
        for source in self._names:
            for target in self._names:
                if source != target:
                    self._open[source, target] = asyncio.Event()
                    self._open[source, target].set()
        for name, listening in self._sockets.items():
            listening.settimeout(0)
            self._loop.add_reader(listening, self._accept, name, listening)

    async def _set(self, directions: Iterable[Direction], *, is_open: bool) -> None:
        for way in directions:
            event = self._open[way]
            event.set() if is_open else event.clear()

    async def _end(self) -> None:
        for listening in self._sockets.values():
            self._loop.remove_reader(listening)
        relays = list(self._relays)
        for relay in relays:
            relay.cancel()
        await asyncio.gather(*relays, return_exceptions=True)

    def _accept(self, target: str, listening: socket.socket) -> None:
        # Not asyncio's server, which leaks a socket if it is closed during an accept.
        with contextlib.suppress(BlockingIOError, ConnectionAbortedError):
            connection, (_, port) = listening.accept()
            relay = asyncio.ensure_future(self._relay(connection, port, target))
            self._relays.add(relay)
            relay.add_done_callback(self._relays.discard)
            relay.add_done_callback(lambda _: connection.close())

    async def _relay(self, connection: socket.socket, port: int, target: str) -> None:
        async with contextlib.AsyncExitStack() as ends:
            try:
                near = await ends.enter_async_context(_connected(sock=connection))
                first = await near[0].read(_CHUNK)
            except OSError:
                return
            caller = peer_identity.introduction(first)
            source = self._source(caller, port, target) if first else None
            if source is None or source == target:
                return
            if not source and not self._sees_owners and first.startswith(b"GET /raft/"):
                self._has_anonymous_peers = True

            def gate(*, is_back: bool) -> asyncio.Event:
                # An ID may become known later. Members without a proxy are never blocked.
                name = source or self._by_id.get(caller.sender, "")
                way = (target, name) if is_back else (name, target)
                return self._open.get(way, self._never_cut)

            there, back = partial(gate, is_back=False), partial(gate, is_back=True)
            await there().wait()
            await back().wait()
            try:
                far = await ends.enter_async_context(_connected(_HOST, self._targets[target]))
            except OSError:
                return
            pumps = [
                asyncio.ensure_future(_pump(near[0], far[1], there, first)),
                asyncio.ensure_future(_pump(far[0], near[1], back)),
            ]
            try:
                await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for pump in pumps:
                    pump.cancel()
                await asyncio.gather(*pumps, return_exceptions=True)

    def _source(self, caller: peer_identity.Introduction, port: int, target: str) -> str | None:
        """Return the member that connects from `port`: "" if none does, None if it has left."""
        if caller.receiver:
            self._by_id[caller.receiver] = target
        for name, proxy in self.ports.items():
            has_url = f"http://{_HOST}:{proxy}" in caller.urls
            if name != target and (has_url or self._by_id.get(caller.sender) == name):
                return name
        return self._owner(port, target) if self._sees_owners else ""

    def _owner(self, port: int, target: str) -> str | None:
        inode = peer_identity.socket_inode(port, self.ports[target])
        if inode is None:
            return None
        for name in self._names:
            pid = self._pid_of(name)
            if pid is not None and peer_identity.has_socket(pid, inode):
                return name
        return ""


class ClientNetwork(PeerNetwork):
    """Proxies between one client and the members."""

    def __init__(self, client: str, members: Iterable[str]) -> None:
        """Listen for every member; all connections count as those of `client`."""
        super().__init__([client, *members], lambda _: None)
        self._client = client

    def _source(self, caller: peer_identity.Introduction, port: int, target: str) -> str:
        return self._client


async def _pump(
    source: asyncio.StreamReader,
    target: asyncio.StreamWriter,
    gate: Callable[[], asyncio.Event],
    first: bytes = b"",
) -> None:
    """Copy bytes in one direction while it is not blocked, until the source closes."""
    with contextlib.suppress(OSError):
        while True:
            data, first = first or await source.read(_CHUNK), b""
            await gate().wait()
            if not data:
                return
            target.write(data)
            await target.drain()
    await gate().wait()  # a partition also holds back the connection's close


@contextlib.asynccontextmanager
async def _connected(*address: Any, **options: Any) -> AsyncIterator[_Streams]:
    """Open a connection; on exit, flush pending data unless the task was canceled."""
    reader, writer = await asyncio.open_connection(*address, **options)
    try:
        yield reader, writer
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()
    finally:
        writer.transport.abort()
