"""The methods of asyncio's loop that take or give socket objects, on `blocking_sockets`."""

import asyncio
import contextlib
import contextvars
import socket
from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

from kvstore.simulation.fakes.blocking_sockets import Socket
from kvstore.simulation.fakes.sockets import AF_UNIX, NetworkLoop, SimSocket

Result = TypeVar("Result")


class _TransportSocket(Socket):
    """What a transport shows as its socket: the addresses, the options, and its readiness."""

    def __init__(self, transport: SimSocket) -> None:
        address = transport.get_extra_info("peername")
        super().__init__(AF_UNIX if isinstance(address, str) else socket.AF_INET)
        self._address = self._peer = address
        self.inbox.transport, self.inbox.options = transport, transport.options

    def __del__(self) -> None:
        """Leave the connection to its transport."""

    @property
    def is_readable(self) -> bool:
        return bool(self.inbox.transport.is_readable)


class SocketLoop(NetworkLoop):
    """The loop of a world."""

    def socket_of(self, transport: SimSocket) -> Socket:
        return _TransportSocket(transport)

    def _simulated(self, file: Any, method: str) -> Socket:
        sock: Socket | None = self.descriptors.get(file if isinstance(file, int) else file.fileno())
        if sock is None:
            self.refuse(f"loop.{method}() with a real file or socket. Create a socket in the run")
        return sock

    # --- connections and servers

    async def create_connection(
        self, protocol_factory: Callable[[], Any], *address: Any, sock: Any = None, **options: Any
    ) -> tuple[asyncio.Transport, Any]:
        if sock is None:
            return await super().create_connection(protocol_factory, *address, **options)
        return await self.connect_accepted_socket(protocol_factory, sock)

    async def connect_accepted_socket(
        self, protocol_factory: Callable[[], Any], sock: Any, **options: Any
    ) -> tuple[asyncio.Transport, Any]:
        inbox = self._simulated(sock, "create_connection").inbox
        transport = inbox.transport
        if not isinstance(transport, SimSocket):
            self.refuse("a transport on a socket that is not connected to a server. Connect it")
        if inbox.is_lost:
            raise inbox.error or ConnectionAbortedError()
        inbox.transport = None
        transport.reopen(protocol_factory, bytes(inbox.data), has_ended=inbox.has_ended)
        return transport, transport.get_protocol()

    async def create_server(  # type: ignore[override]
        self, protocol_factory: Callable[[], Any], *address: Any, sock: Any = None, **options: Any
    ) -> asyncio.AbstractServer:
        if sock is None:
            return await super().create_server(protocol_factory, *address, **options)
        self._simulated(sock, "create_server").stop_listening()
        return self.listen(protocol_factory, sock.getsockname())

    # --- operations on a socket

    async def sock_connect(self, sock: Any, address: Any) -> None:
        await self._simulated(sock, "sock_connect").connect_async(address)

    async def sock_accept(self, sock: Any) -> Any:
        accepted, address = await self._once_readable(sock, sock.accept)
        accepted.settimeout(0)
        return accepted, address

    async def sock_recv(self, sock: Any, nbytes: int) -> Any:
        return await self._once_readable(sock, partial(sock.recv, nbytes))

    async def sock_recv_into(self, sock: Any, buf: Any) -> Any:
        return await self._once_readable(sock, partial(sock.recv_into, buf))

    async def sock_sendall(self, sock: Any, data: Any) -> None:
        sock.sendall(data)

    async def _once_readable(self, sock: Socket, operation: Callable[[], Result]) -> Result:
        while True:
            with contextlib.suppress(BlockingIOError):
                return operation()
            is_readable = asyncio.Event()
            self.add_reader(sock, is_readable.set)
            try:
                await is_readable.wait()
            finally:
                self.remove_reader(sock)

    # --- readiness

    def add_reader(self, fd: Any, callback: Callable[..., object], *args: Any) -> None:  # type: ignore[override]
        self._watch(self._simulated(fd, "add_reader"), "is_readable", partial(callback, *args))

    def add_writer(self, fd: Any, callback: Callable[..., object], *args: Any) -> None:  # type: ignore[override]
        self._watch(self._simulated(fd, "add_writer"), "is_writable", partial(callback, *args))

    def remove_reader(self, fd: Any) -> bool:
        return self._unwatch(fd, "is_readable")

    def remove_writer(self, fd: Any) -> bool:
        return self._unwatch(fd, "is_writable")

    def _watch(self, sock: Socket, state: str, callback: Callable[[], object]) -> None:
        """Call `callback` in every iteration in which the socket is in that state."""
        process, watchers, is_due = self.current_process, sock.inbox.changes.callbacks, False
        context = contextvars.copy_context()

        def changed() -> None:
            nonlocal is_due
            if not is_due:
                is_due = True
                self.call_soon(check, context=context)

        def check() -> None:
            nonlocal is_due
            is_due = False
            is_watched = watchers.get(state) is changed and sock.fileno() >= 0
            if is_watched and process.is_alive and getattr(sock, state):
                callback()
                changed()

        watchers[state] = changed
        changed()

    def _unwatch(self, file: Any, state: str) -> bool:
        sock = self.descriptors.get(file if isinstance(file, int) else file.fileno())
        return sock is not None and sock.inbox.changes.callbacks.pop(state, None) is not None
