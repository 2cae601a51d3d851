"""TCP and Unix stream sockets in memory, between the processes of a `VirtualLoop`.

Each direction of a connection delivers its writes in order, after a random latency. Buffers are
unbounded, and TLS settings are ignored.

Each process is a host, with its own ports and paths. Where it does not listen itself, a local
address leads to the first host that does, so that a test can serve a fake to its workers.
"""

import asyncio
import errno
import os
import socket
from collections.abc import Callable, Iterable
from typing import Any
from weakref import WeakValueDictionary

from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.simulator import Simulator
from kvstore.simulation.fakes.threads import ThreadLoop

Address = tuple[str, int] | str
"""A host and a port, or the path of a Unix socket."""
Acceptor = Callable[[Process], tuple[Callable[[], asyncio.BaseProtocol], Process] | None]
"""Takes the connecting process. Returns the server's protocol factory and process, if it is up."""

AF_UNIX: int = getattr(socket, "AF_UNIX", socket.AF_UNSPEC)
"""Windows has no such family, but socket pairs are simulated there too."""
_LOCAL_HOSTS = frozenset({"", "localhost", "127.0.0.1", "::1", "0.0.0.0", "::"})  # noqa: S104
_LOOPBACK = "127.0.0.1"
_FIRST_EPHEMERAL_PORT = 49152
_KEEPALIVE = socket.SOL_SOCKET, socket.SO_KEEPALIVE
_KEEPALIVE_IDLE = socket.IPPROTO_TCP, vars(socket).get("TCP_KEEPIDLE", 0x10)  # or that of macOS
_KEEPALIVE_IDLE_S = 7200


class NetworkLoop(ThreadLoop):
    """A `VirtualLoop` on which code can listen and connect. No real address is reachable."""

    def __init__(
        self,
        sim: Simulator,
        failed: Callable[[BaseException], None],
        latency_s: tuple[float, float],
    ) -> None:
        super().__init__(sim, failed)
        self.latency_s = latency_s
        self.acceptors: dict[Address, Acceptor] = {}
        self.hosts: set[str] = set()
        """The workers' names. A connection to a closed port of theirs is no mistake of the test."""
        self.descriptors: WeakValueDictionary[int, Any] = WeakValueDictionary()
        """The open sockets of `blocking_sockets`."""
        self.on_write: Callable[[SimSocket], None] = lambda socket: None
        self.on_delivery: Callable[[SimSocket], None] = lambda socket: None
        """Gets a socket just before its peer's protocol gets what it wrote."""
        self.on_drop: Callable[[SimSocket, bytes], None] = lambda socket, data: None
        """Gets a socket whose data will never reach its peer."""
        self.on_connect_error: Callable[[Address, OSError], None] = lambda address, error: None
        self._sockets: dict[Process, dict[SimSocket, None]] = {}

    # --- faults

    def kill(self, process: Process) -> None:
        """End a process, and reset its connections."""
        self.reset_connections(process)
        super().kill(process)

    def reset_connections(self, process: Process) -> None:
        """Close the connections of `process` on both sides."""
        for each in list(self._sockets.get(process, ())):
            each.lose(ConnectionResetError(errno.ECONNRESET, "Connection reset by peer"))

    def drop_connections(self, process: Process) -> None:
        """Make other hosts forget their connections with `process`, which is told nothing."""
        for each in list(self.sockets_of(process)):
            if each.peer.process is not process:
                each.peer.forget()

    # --- clients

    async def create_connection(  # type: ignore[override]
        self, protocol_factory: Callable[[], Any], host: str = "", port: int = 0, **options: Any
    ) -> tuple[asyncio.Transport, Any]:
        return await self.connect(protocol_factory, address_of(host, port))

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> list[Any]:
        return address_info(host, port)

    async def create_unix_connection(  # type: ignore[override]
        self, protocol_factory: Callable[[], Any], path: str = "", **options: Any
    ) -> tuple[asyncio.Transport, Any]:
        return await self.connect(protocol_factory, str(path))

    def check_listening(self, address: Address) -> None:
        """Fail the run if no simulated server has ever listened at `address`."""
        is_of_a_worker = not isinstance(address, str) and address[0] in self.hosts
        if address not in self.acceptors and not is_of_a_worker:
            where = address if isinstance(address, str) else f"{address[0]}:{address[1]}"
            self.refuse(
                f"a connection to {where}, where nothing in the simulation listens. Reach the store"
                " through world.client() or world.endpoints, and replace other servers with fakes"
            )

    async def connect(
        self, factory: Callable[[], Any], address: Address
    ) -> tuple[asyncio.Transport, Any]:
        """Open a connection for the current process."""
        try:
            return await self._connect(factory, address)
        except OSError as error:
            self.on_connect_error(address, error)
            raise

    async def _connect(
        self, factory: Callable[[], Any], address: Address
    ) -> tuple[asyncio.Transport, Any]:
        process = self.current_process
        self.check_listening(address)
        await asyncio.sleep(2 * process.rng.uniform(*self.latency_s))
        accepted = self.server_at(_on_host(process, address)) or self.server_at(address)
        if accepted is None:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        accept, server = accepted
        if process.is_disconnected or server.is_disconnected:
            raise OSError(errno.EHOSTUNREACH, "No route to host")
        near, far = SimSocket(self, process, address), SimSocket(self, server, address)
        near.peer, far.peer = far, near
        self.call_soon(far.open, accept, context=server.context.copy())
        near.open(factory)
        return near, near.get_protocol()

    # --- servers

    async def create_server(  # type: ignore[override]
        self,
        protocol_factory: Callable[[], Any],
        host: str | None = None,
        port: int | None = None,
        **options: Any,
    ) -> asyncio.AbstractServer:
        return self.listen(protocol_factory, address_of(host, port or self.free_port()))

    async def create_unix_server(  # type: ignore[override]
        self, protocol_factory: Callable[[], Any], path: str = "", **options: Any
    ) -> asyncio.AbstractServer:
        return self.listen(protocol_factory, str(path))

    def listen(self, factory: Callable[[], Any], address: Address) -> asyncio.AbstractServer:
        """Accept connections in the current process."""
        return _Server(self, address, factory)

    def server_at(self, address: Address) -> tuple[Callable[[], Any], Process] | None:
        """Return the protocol factory and the process that would accept a connection now."""
        acceptor = self.acceptors.get(address)
        accepted = None if acceptor is None else acceptor(self.current_process)
        return accepted if accepted is not None and accepted[1].is_alive else None

    def socket_of(self, transport: "SimSocket") -> object:
        """Return the socket object of a transport, on a loop that has such objects."""
        return None

    def free_port(self) -> int:
        """Return a port on which nothing listens."""
        return _FIRST_EPHEMERAL_PORT + len(self.acceptors)

    def sockets_of(self, process: Process) -> dict["SimSocket", None]:
        """Return the open sockets of a process, as an ordered set."""
        return self._sockets.setdefault(process, {})


def address_of(host: str | bytes | None, port: int) -> tuple[str, int]:
    """Return the address under which a server is known."""
    name = os.fsdecode(host or "")
    return _LOOPBACK if name in _LOCAL_HOSTS else name, int(port)


def address_info(host: Any, port: Any, *_: object, **__: object) -> list[Any]:
    """Resolve a name to itself: the names that servers listen on are the addresses here."""
    address = address_of(host, port or 0)
    return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", address)]


def _on_host(process: Process, address: Address) -> Address:
    """Qualify a local address with the name of a process's host."""
    if isinstance(address, str):
        return f"{process.name}:{address}"
    return (process.name, address[1]) if address[0] == _LOOPBACK else address


class _Server(asyncio.AbstractServer):
    """A listening socket. It doubles as the only item of `sockets`."""

    def __init__(self, loop: NetworkLoop, address: Address, factory: Callable[[], Any]) -> None:
        process = loop.current_process
        own = _on_host(process, address)
        if loop.server_at(own) is not None:
            raise OSError(errno.EADDRINUSE, f"Address already in use: {address}")
        self.family = AF_UNIX if isinstance(address, str) else socket.AF_INET
        self.sockets = (self,)
        self._loop = loop
        self._address = address
        self._closed = asyncio.Event()
        loop.acceptors[own] = lambda _: (factory, process) if self.is_serving() else None
        if loop.server_at(address) is None:
            loop.acceptors[address] = loop.acceptors[own]

    def getsockname(self) -> Address:
        return self._address

    def get_loop(self) -> asyncio.AbstractEventLoop:
        return self._loop

    def is_serving(self) -> bool:
        return not self._closed.is_set()

    async def start_serving(self) -> None:
        """Do nothing: it serves from the start."""

    async def serve_forever(self) -> None:
        """Raise CancelledError once the server is closed. Canceling this call closes it."""
        try:
            await self._closed.wait()
        finally:
            self.close()
        raise asyncio.CancelledError

    def close(self) -> None:
        self._closed.set()

    async def wait_closed(self) -> None:
        """Return immediately: connections stay open until their own side closes them."""

    def close_clients(self) -> None:
        self._loop.refuse("Server.close_clients() is not simulated. Close each connection")

    abort_clients = close_clients


class SimSocket(asyncio.Transport):
    """One end of a connection."""

    peer: "SimSocket"

    def __init__(self, loop: NetworkLoop, process: Process, address: Address) -> None:
        super().__init__({"peername": address, "sockname": address})
        self._loop = loop
        self.process = process
        self.tap: Callable[[bytes], None] | None = None
        """If set, it gets what is written, and passes to `send` what the peer is to receive."""
        self.options: dict[tuple[int, int], Any] = {}
        """Those of `setsockopt`, by level and name. Only the keepalive has an effect."""
        self._socket: object = None
        self._context = process.context.copy()
        self._protocol: Any = None
        self._is_closed = False
        self._is_reading = True
        self._unread: list[bytes] = []
        """Received chunks. An empty one is the end of the stream."""
        self._last_arrival = 0.0
        self._has_lost_data = False
        self._has_sent_eof = False
        self._has_read_eof = False
        loop.sockets_of(process)[self] = None

    def open(self, factory: Callable[[], Any]) -> None:
        """Create the protocol, unless the connection has been reset meanwhile."""
        if not self._is_closed:
            self._protocol = factory()
            self._protocol.connection_made(self)

    def reopen(self, factory: Callable[[], Any], unread: bytes, *, has_ended: bool) -> None:
        """Create another protocol, which gets what the first one has not used."""
        self._unread[:0] = [unread] * bool(unread) + [b""] * has_ended
        self._has_read_eof = False
        self.open(factory)
        if self._unread:
            self._loop.call_soon(self._read, context=self._context)

    # --- sending

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._has_sent_eof:
            raise RuntimeError("Cannot call write() after write_eof()")
        if data and not self._is_closed:
            self._loop.on_write(self)
            (self.tap or self.send)(bytes(data))

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        self.write(b"".join(list_of_data))

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self._has_sent_eof = True
        self.send(b"")

    def close(self) -> None:
        self.lose(None)

    abort = close

    def lose(self, error: Exception | None) -> None:
        """Close this end. The peer reads what was sent before, and then sees `error`."""
        if not self._is_closed:
            self._after_latency(self.peer.peer_closed, error)
            self._end(error)

    def forget(self) -> None:
        """Close this end silently. The peer gets a reset only for data or a keepalive probe."""
        if not self._is_closed:
            self._end(TimeoutError(errno.ETIMEDOUT, "Connection timed out"))
            if self.peer.options.get(_KEEPALIVE):
                idle_s = self.peer.options.get(_KEEPALIVE_IDLE, _KEEPALIVE_IDLE_S)
                self._loop.sim.after(idle_s, self.peer.reset_by_peer)

    def _end(self, error: Exception | None) -> None:
        self._is_closed = True
        del self._loop.sockets_of(self.process)[self]
        if self._protocol is not None:
            self._loop.call_soon(self._protocol.connection_lost, error, context=self._context)

    def send(self, data: bytes) -> None:
        if not self._is_closed:
            self._after_latency(self.peer.arrive, data)

    def _after_latency(self, action: Callable[..., None], argument: object) -> None:
        # The client's RNG draws both directions, so a member's delays do not couple its clients.
        process = self.process if self.process.is_user_code else self.peer.process
        sim = self._loop.sim
        arrival = sim.now + process.rng.uniform(*self._loop.latency_s)
        self._last_arrival = max(self._last_arrival, arrival)
        sim.at(self._last_arrival, action, argument)

    # --- receiving

    @property
    def _is_cut(self) -> bool:
        """Whether this end receives nothing. After a gap in the stream, that is permanent."""
        if self.process.is_disconnected or self.peer.process.is_disconnected:
            self._has_lost_data = True
        return self._has_lost_data

    @property
    def is_readable(self) -> bool:
        return bool(self._unread) or self._has_read_eof or self._is_closed

    def arrive(self, data: bytes) -> None:
        if self._is_closed:
            if data:  # TCP responds with a reset, which is how a writer learns that nobody reads
                sim = self._loop.sim
                sim.at(max(self._last_arrival, sim.now), self.peer.reset_by_peer)
        elif not self._is_cut:
            self._unread.append(data)
            self._loop.call_soon(self._read, context=self._context)
            return
        self._loop.on_drop(self.peer, data)

    def reset_by_peer(self) -> None:
        if not self._is_closed:
            self.peer_closed(ConnectionResetError(errno.ECONNRESET, "Connection reset by peer"))

    def peer_closed(self, error: Exception | None) -> None:
        if not (self.process.is_disconnected or self.peer.process.is_disconnected):
            self._loop.call_soon(self._read_to_end, error, context=self._context)

    def _read(self) -> None:
        while self._unread and self._is_reading and not self._is_closed:
            if data := self._unread.pop(0):
                self._loop.on_delivery(self.peer)
                self._protocol.data_received(data)
            elif not self._has_read_eof:
                self._has_read_eof = True
                if not self._protocol.eof_received():
                    self.close()

    def _read_to_end(self, error: Exception | None) -> None:
        if error is None and not self._has_lost_data and not self._is_closed:
            self._unread.append(b"")
            self._read()
        else:
            self.lose(error or ConnectionResetError(errno.ECONNRESET, "Connection reset by peer"))

    def is_reading(self) -> bool:
        return self._is_reading

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        self._loop.call_soon(self._read, context=self._context)

    # --- the rest of the interface

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name != "socket" or not self.process.is_user_code:
            return super().get_extra_info(name, default)
        self._socket = self._socket or self._loop.socket_of(self)
        return self._socket

    def is_closing(self) -> bool:
        return self._is_closed

    def get_protocol(self) -> Any:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_write_buffer_size(self) -> int:
        return 0

    def get_write_buffer_limits(self) -> tuple[int, int]:
        return (0, 0)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing: writes never block."""
