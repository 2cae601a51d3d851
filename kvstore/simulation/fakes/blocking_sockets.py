"""The `socket` module on the connections in memory of `sockets`.

Only stream sockets are simulated. A name resolves to itself, and TLS settings are ignored.
"""

import _socket
import asyncio
import errno
import os
import socket
import ssl
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, NoReturn

from kvstore.simulation.fakes.patches import Patch, either, refusing
from kvstore.simulation.fakes.sockets import AF_UNIX, Address, NetworkLoop, address_info, address_of
from kvstore.simulation.fakes.threads import Waiters, here, simulating, wait_until

FIRST_DESCRIPTOR = 1_000_000
"""Above any real one, so that a system call with it fails."""
_MSG_DONTWAIT: int = getattr(socket, "MSG_DONTWAIT", 0)


def network() -> NetworkLoop:
    """Return the loop of the simulation that the caller is a part of."""
    assert isinstance(here.loop, NetworkLoop)
    return here.loop


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class _Changes(Waiters):
    """The threads, and the callbacks of an event loop, that wait for a socket."""

    def __init__(self) -> None:
        super().__init__()
        self.callbacks: dict[str, Callable[[], None]] = {}

    def wake(self, *_: object) -> None:
        super().wake()
        for callback in self.callbacks.values():
            callback()


class _Inbox(asyncio.Protocol):
    """What has arrived at a socket."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.accepted: deque[Socket] = deque()
        self.changes = _Changes()
        self.options: dict[tuple[int, int], Any] = {}
        self.transport: Any = None
        self.has_ended = False
        self.is_lost = False
        self.error: BaseException | None = None

    def connection_made(self, transport: Any) -> None:
        self.transport, transport.options = transport, self.options
        self.changes.wake()

    def data_received(self, data: bytes) -> None:
        self.data += data
        self.changes.wake()

    def eof_received(self) -> bool:
        self.has_ended = True
        self.changes.wake()
        return True

    def connection_lost(self, exc: BaseException | None) -> None:
        self.is_lost, self.error = True, exc
        self.eof_received()


class _Pipe:
    """The transport of one end of a socket pair."""

    def __init__(self, peer: _Inbox) -> None:
        self.write = peer.data_received
        self.write_eof = self.close = peer.eof_received


class Socket(socket.socket):
    """A stream socket without a descriptor of the operating system."""

    def __init__(
        self,
        family: int = -1,
        type: int = -1,  # noqa: A002
        proto: int = -1,
        fileno: int | None = None,
    ) -> None:
        self._loop = network()
        self._io_refs, self._closed = 0, False
        self._family = socket.AF_INET if family == -1 else socket.AddressFamily(family)
        self._timeout_s = socket.getdefaulttimeout()
        self._number = next(self._loop.serial_numbers)
        self._descriptor = FIRST_DESCRIPTOR + self._number
        self._address: Address = ("127.0.0.1", 0)
        self._peer: Address | None = None
        self._server: asyncio.AbstractServer | None = None
        self._dialing: asyncio.Task[None] | None = None
        self._is_shut = False
        self.inbox = _Inbox()
        if fileno is not None or (type != -1 and type & 0xF != socket.SOCK_STREAM):
            self._loop.refuse("a real socket: only TCP and Unix streams are simulated. Use a fake")
        self._loop.descriptors[self._descriptor] = self

    def __repr__(self) -> str:
        return f"<simulated socket {self._descriptor}>"

    def __hash__(self) -> int:
        return self._number

    def __del__(self) -> None:
        if hasattr(self, "inbox") and not self._loop.is_closed():
            self._real_close()

    @property
    def is_readable(self) -> bool:
        inbox = self.inbox
        return bool(inbox.data or inbox.accepted) or inbox.has_ended

    @property
    def is_writable(self) -> bool:
        return self.inbox.transport is not None or self.inbox.has_ended

    def _wait(self, what: str, is_ready: Callable[[], bool], flags: int = 0) -> None:
        self._check_open()
        timeout_s = 0.0 if flags & _MSG_DONTWAIT else self._timeout_s
        if not wait_until(f"socket.{what}()", is_ready, [self.inbox.changes], timeout_s):
            raise TimeoutError("timed out") if timeout_s else _error(errno.EAGAIN)

    def _check_open(self) -> None:
        if self._descriptor < 0 or self._loop.is_closed():
            raise _error(errno.EBADF)

    # --- connecting

    def _aim_at(self, address: Any) -> Address:
        self._check_open()
        if self._peer is not None:
            raise _error(errno.EISCONN if self.is_writable else errno.EALREADY)
        self._peer = peer = _parsed(address)
        self._loop.check_listening(peer)
        return peer

    async def connect_async(self, address: Any) -> None:
        peer = self._aim_at(address)
        try:
            await self._loop.connect(lambda: self.inbox, peer)
        finally:
            if self.inbox.transport is None:
                self._peer = None

    def connect(self, address: Any) -> None:
        peer, inbox, loop = self._aim_at(address), self.inbox, self._loop

        async def dial() -> None:
            try:
                await loop.connect(lambda: inbox, peer)
            except OSError as error:
                inbox.connection_lost(error)

        self._dialing = loop.create_task(dial())
        if self._timeout_s == 0:
            raise _error(errno.EINPROGRESS)
        try:
            self._wait("connect", lambda: self.is_writable)
        finally:
            if inbox.transport is None:
                self._dialing.cancel()
                self._peer, self.inbox = None, _Inbox()
                self.inbox.options = inbox.options
        if inbox.transport is None:
            raise inbox.error or _error(errno.EBADF)

    def connect_ex(self, address: Any) -> int:
        try:
            self.connect(address)
        except OSError as error:
            return error.errno or errno.EAGAIN
        return 0

    def bind(self, address: Any) -> None:
        self._address = _parsed(address)
        if not isinstance(self._address, str) and not self._address[1]:
            self._address = self._address[0], self._loop.free_port()

    def listen(self, backlog: int = 0) -> None:
        inbox, family, address = self.inbox, self._family, self._address

        def accept() -> _Inbox:
            accepted = Socket(family)
            accepted._address = accepted._peer = address
            inbox.accepted.append(accepted)
            inbox.changes.wake()
            return accepted.inbox

        self._server = self._server or self._loop.listen(accept, address)

    def stop_listening(self) -> None:
        if self._server is not None:
            self._server.close()

    def accept(self) -> tuple["Socket", Any]:
        self._wait("accept", lambda: self._server is None or self.is_readable)
        if not self.inbox.accepted:
            raise _error(errno.EINVAL)
        accepted = self.inbox.accepted.popleft()
        return accepted, accepted.getpeername()

    # --- data

    def send(self, data: Any, flags: int = 0) -> int:
        if self._loop.is_closed():  # a finalizer after the run
            return len(data)
        self._check_open()
        if self.inbox.is_lost or self._is_shut:
            raise _error(errno.EPIPE)
        if self.inbox.transport is None:
            raise _error(errno.ENOTCONN if self._family == AF_UNIX else errno.EPIPE)
        data = bytes(memoryview(data))
        self.inbox.transport.write(data)
        return len(data)

    def sendall(self, data: Any, flags: int = 0) -> None:
        self.send(data)

    def sendmsg(self, buffers: Iterable[Any], *_: Any) -> int:
        return self.send(b"".join(buffers))

    def recv(self, bufsize: int, flags: int = 0) -> bytes:
        inbox = self.inbox
        if self._peer is None:
            raise _error(errno.ENOTCONN)
        if flags & socket.MSG_WAITALL:
            self._wait("recv", lambda: len(inbox.data) >= bufsize or inbox.has_ended, flags)
        self._wait("recv", lambda: self.is_readable, flags)
        if inbox.error is not None and not inbox.data:
            error, inbox.error = inbox.error, None
            raise error
        data = bytes(inbox.data[:bufsize])
        if not flags & socket.MSG_PEEK:
            del inbox.data[:bufsize]
        return data

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        view = memoryview(buffer).cast("B")
        data = self.recv(nbytes or len(view), flags)
        view[: len(data)] = data
        return len(data)

    # --- closing

    def shutdown(self, how: int) -> None:
        self._check_open()
        if how != socket.SHUT_WR:
            self.inbox.eof_received()
        if how != socket.SHUT_RD and not self._is_shut and self.inbox.transport is not None:
            self._is_shut = True
            self.inbox.transport.write_eof()

    def _real_close(self) -> None:
        self._loop.descriptors.pop(self._descriptor, None)
        self._descriptor = -1
        self.inbox.connection_lost(None)
        if self._dialing is not None:
            self._dialing.cancel()
        for resource in (self.inbox.transport, self._server, *self.inbox.accepted):
            if resource is not None:
                resource.close()

    # --- the rest of the interface

    @property
    def family(self) -> socket.AddressFamily:
        return self._family

    @property
    def type(self) -> socket.SocketKind:
        return socket.SOCK_STREAM

    def fileno(self) -> int:
        return self._descriptor

    def getsockname(self) -> Any:
        return self._address

    def getpeername(self) -> Any:
        if self._peer is None:
            raise _error(errno.ENOTCONN)
        return self._peer

    def settimeout(self, value: float | None) -> None:
        if value is not None and value < 0:
            raise ValueError("Timeout value out of range")
        self._timeout_s = value

    def gettimeout(self) -> float | None:
        return self._timeout_s

    def setblocking(self, flag: bool) -> None:  # noqa: FBT001
        self._timeout_s = None if flag else 0.0

    def getblocking(self) -> bool:
        return self._timeout_s != 0

    def setsockopt(self, level: int, option: int, value: Any, *_: Any) -> None:
        self.inbox.options[level, option] = value

    def set_inheritable(self, inheritable: bool) -> None:  # noqa: FBT001
        """Do nothing: there are no child processes."""

    def getsockopt(self, level: int, option: int, *_: Any) -> Any:
        if (level, option) == (socket.SOL_SOCKET, socket.SO_ERROR):
            return getattr(self.inbox.error, "errno", 0)
        if (level, option) == (socket.SOL_SOCKET, socket.SO_TYPE):
            return socket.SOCK_STREAM
        return self.inbox.options.get((level, option), 0)

    def _unsupported(self, *_: Any, **__: Any) -> NoReturn:
        self._loop.refuse("this method of a socket is not simulated. Use send() and recv()")

    dup = detach = sendto = recvfrom = recvfrom_into = recvmsg = recvmsg_into = _unsupported
    sendfile = socket.socket._sendfile_use_send  # type: ignore[attr-defined]  # noqa: SLF001


def _parsed(address: Any) -> Address:
    if not isinstance(address, tuple):
        return os.fsdecode(address)
    return address_of(address[0], address[1])


def _new(cls: type[socket.socket], *_: object, **__: object) -> socket.socket:
    is_simulated = cls is socket.socket and simulating() is not None
    return _socket.socket.__new__(Socket if is_simulated else cls)


def _socketpair(*_: object, **__: object) -> tuple[Socket, Socket]:
    first, second = Socket(AF_UNIX), Socket(AF_UNIX)
    first.inbox.transport, second.inbox.transport = _Pipe(second.inbox), _Pipe(first.inbox)
    first._peer = second._peer = ""  # noqa: SLF001
    return first, second


def _wrap_socket(
    context: ssl.SSLContext,
    sock: socket.socket,
    *args: Any,
    real: Any = ssl.SSLContext.wrap_socket,
    **options: Any,
) -> object:
    return sock if isinstance(sock, Socket) else real(context, sock, *args, **options)


REPLACEMENTS: list[tuple[object, object]] = [
    (socket.socketpair, either(socket.socketpair, _socketpair)),
    (socket.getaddrinfo, either(socket.getaddrinfo, address_info)),
    *(
        (real, either(real, lambda host: (host, [], [address_of(host, 0)[0]])))
        for real in (socket.gethostbyaddr, socket.gethostbyname_ex)
    ),
    (socket.gethostbyname, either(socket.gethostbyname, lambda host: address_of(host, 0)[0])),
    (socket.getfqdn, either(socket.getfqdn, lambda name="": name or socket.gethostname())),
]
"""What takes the place of these functions, under whatever name a module has imported them."""

_OPENED_BEFORE = "a real socket that was opened before the run. Create its client inside the test"
PATCHES: list[Patch] = [
    # The class stays, because modules subclass it and check for its instances.
    (socket.socket, "__new__", staticmethod(_new)),
    (ssl.SSLContext, "wrap_socket", _wrap_socket),
    *(
        (owner, method, refusing(getattr(owner, method), _OPENED_BEFORE, unless_logging=True))
        for owner in (socket.socket, ssl.SSLSocket)
        for method in ("send", "sendall", "sendto", "recv", "recv_into", "connect", "accept")
    ),
]
