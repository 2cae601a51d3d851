"""The network between the members of a cluster, which can be partitioned without privileges.

Peers reach each member through a TCP proxy in this process. The proxy identifies the connecting
member by looking up the socket's owner in /proc, so each direction between two members can be
blocked separately. As with TCP, blocked data is held back and delivered after healing.
"""

import asyncio
import contextlib
import socket
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping
from pathlib import Path
from typing import Any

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
        self._loop = asyncio.new_event_loop()
        self._relays: set[asyncio.Task[None]] = set()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    def start(self, targets: Mapping[str, int]) -> None:
        """Start forwarding each member's traffic to its port in `targets`."""
        self._targets = targets
        self._thread.start()
        self._do(self._listen())

    def cut(self, directions: Iterable[Direction]) -> None:
        """Block these directions; no data passes after this returns."""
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
        source = self._source(port, target)
        if source is None or source == target:
            return
        # Members that joined later are unknown here, and are never blocked.
        there = self._open.get((source, target), self._never_cut)
        back = self._open.get((target, source), self._never_cut)
        await there.wait()
        await back.wait()
        async with contextlib.AsyncExitStack() as ends:
            try:
                near = await ends.enter_async_context(_connected(sock=connection))
                far = await ends.enter_async_context(_connected(_HOST, self._targets[target]))
            except OSError:
                return
            pumps = [
                asyncio.ensure_future(_pump(near[0], far[1], there)),
                asyncio.ensure_future(_pump(far[0], near[1], back)),
            ]
            try:
                await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for pump in pumps:
                    pump.cancel()
                await asyncio.gather(*pumps, return_exceptions=True)

    def _source(self, port: int, target: str) -> str | None:
        """Return the member that connects from `port`: "" if none does, None if it has left."""
        inode = _socket_inode(port, self.ports[target])
        if inode is None:
            return None
        wanted = f"socket:[{inode}]"
        for name in self._names:
            pid = self._pid_of(name)
            if pid is not None and wanted in _descriptors(pid):
                return name
        return ""


class ClientNetwork(PeerNetwork):
    """Proxies between one client and the members.

    They need no lookup in /proc, which is too slow for a client that reconnects in a loop.
    """

    def __init__(self, client: str, members: Iterable[str]) -> None:
        """Listen for every member; all connections count as those of `client`."""
        super().__init__([client, *members], lambda _: None)
        self._client = client

    def _source(self, port: int, target: str) -> str:
        return self._client


async def _pump(
    source: asyncio.StreamReader, target: asyncio.StreamWriter, is_open: asyncio.Event
) -> None:
    """Copy bytes in one direction while it is not blocked, until the source closes."""
    with contextlib.suppress(OSError):
        while True:
            data = await source.read(_CHUNK)
            await is_open.wait()
            if not data:
                return
            target.write(data)
            await target.drain()
    await is_open.wait()  # a partition also holds back the connection's close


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


def _socket_inode(port: int, remote_port: int) -> str | None:
    """Return the inode of the socket from `port` to `remote_port` on loopback.

    The local port alone is ambiguous: Linux reuses it for connections to different destinations.
    """
    ends = [f"0100007F:{number:04X}" for number in (port, remote_port)]
    for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
        columns = line.split()
        if columns[1:3] == ends and columns[9] != "0":
            return columns[9]
    return None


def _descriptors(pid: int) -> Iterable[str]:
    targets = set()
    with contextlib.suppress(OSError):
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                targets.add(str(entry.readlink()))
    return targets
