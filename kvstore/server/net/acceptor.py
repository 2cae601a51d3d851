"""Accepts connections, with TLS or without, and turns them away if there is no room.

One port may serve both. A handshake begins with the byte 22, which no HTTP request begins with. The
byte is looked at and left in the socket, so that the connection then starts as it would on a port
of its own. asyncio's own server would say nothing of a handshake that fails, and operators want to
know who was turned away, and why; it would also accept a thousand connections before it looks at
the first, and so fill the table of open files.
"""

import asyncio
import errno
import logging
import socket
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path

from kvstore.server.net.open_files import RESERVED_FROM_CLIENTS, has_room
from kvstore.server.net.sockets import BACKLOG

logger = logging.getLogger(__name__)

_HANDSHAKE = b"\x16"
_NO_ROOM = {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}
_ROOM_AGAIN_S = 1.0
_COMPLAINT_INTERVAL_S = 60.0
_UNDECIDED_MAX = 1024
"""Connections that have not sent a byte yet; beyond that the oldest is dropped."""
_SILENCE_S = 30
"""After this silence TCP asks a client whether it is there, and again after each time without an
answer; after nine it is gone. etcd's figures."""


class Port:
    """Accepts connections on listening sockets until `close`."""

    def __init__(  # noqa: PLR0913 - the last five have names
        self,
        listening: Sequence[socket.socket],
        protocol: Callable[[], asyncio.Protocol],
        *,
        endpoint: str,
        tls: Callable[[], ssl.SSLContext] | None = None,
        handshake_timeout_s: float,
        serves_plain: bool = False,
        reserved_files: int = RESERVED_FROM_CLIENTS,
    ) -> None:
        """Takes `listening` over: they are bound, listen, and do not block.

        `endpoint` is "client" or "peer", for the log. `tls` returns the context for the next
        connection; with `serves_plain`, clients without TLS are served as well. `reserved_files` is
        how many places in the table of open files this port leaves to others.
        """
        self._listening = listening
        self._protocol = protocol
        self._tls = tls
        self._endpoint = endpoint
        self._timeout_s = handshake_timeout_s
        self._serves_plain = serves_plain
        self._reserved_files = reserved_files
        self._loop = asyncio.get_running_loop()
        self._undecided: dict[socket.socket, asyncio.TimerHandle] = {}
        self._starting: set[asyncio.Task[None]] = set()
        self._refused = 0
        self._complaint_due = float("-inf")
        for one in listening:
            self._resume(one)

    def close(self) -> None:
        """Accept nothing any more, and drop connections that have sent nothing yet."""
        for one in self._listening:
            self._loop.remove_reader(one)
            one.close()
        for connection in list(self._undecided):
            self._drop(connection)
        for task in self._starting:
            task.cancel()

    def _resume(self, listening: socket.socket) -> None:
        if listening.fileno() >= 0:  # not closed meanwhile
            self._loop.add_reader(listening, self._accept, listening)

    def _accept(self, listening: socket.socket) -> None:
        try:
            connection, client = listening.accept()
        except OSError as problem:
            if problem.errno in _NO_ROOM:
                self._refuse(str(problem.strerror).lower())
                self._loop.remove_reader(listening)
                self._loop.call_later(_ROOM_AGAIN_S, self._resume, listening)
            return  # else it hung up before it was accepted
        if not has_room(connection.fileno(), reserved=self._reserved_files):
            connection.close()
            self._refuse("too many open files")
            return
        connection.settimeout(0)
        name = "unix"
        if connection.family != socket.AF_UNIX:
            _keep_alive(connection)
            name = f"{client[0]}:{client[1]}"
        if self._tls is None:
            self._begin(connection, name, None)
            return
        if len(self._undecided) >= _UNDECIDED_MAX:
            self._drop(next(iter(self._undecided)))
        self._undecided[connection] = self._loop.call_later(self._timeout_s, self._drop, connection)
        self._loop.add_reader(connection, self._decide, connection, name, self._tls)

    def _refuse(self, why: str) -> None:
        """Count a connection that is refused, and say so now and then."""
        self._refused += 1
        now = self._loop.time()
        if now >= self._complaint_due:
            self._complaint_due = now + _COMPLAINT_INTERVAL_S
            logger.warning(
                "refuses connections on %s endpoint",
                self._endpoint,
                extra={"error": why, "refused": self._refused},
            )

    def _decide(
        self, connection: socket.socket, client: str, tls: Callable[[], ssl.SSLContext]
    ) -> None:
        try:
            first = connection.recv(1, socket.MSG_PEEK)
        except (BlockingIOError, InterruptedError):
            return
        except OSError:
            first = b""
        if not first:
            self._drop(connection)
            return
        self._undecided.pop(connection).cancel()
        self._loop.remove_reader(connection)
        is_tls = first == _HANDSHAKE or not self._serves_plain
        self._begin(connection, client, tls() if is_tls else None)

    def _begin(self, connection: socket.socket, client: str, tls: ssl.SSLContext | None) -> None:
        task = self._loop.create_task(self._start(connection, client, tls))
        self._starting.add(task)
        task.add_done_callback(self._starting.discard)

    async def _start(
        self, connection: socket.socket, client: str, tls: ssl.SSLContext | None
    ) -> None:
        try:
            await self._loop.connect_accepted_socket(
                self._protocol,
                connection,
                ssl=tls,
                ssl_handshake_timeout=None if tls is None else self._timeout_s,
            )
        except OSError as failure:  # its handshake failed
            log_rejected(self._endpoint, client, str(failure))
            connection.close()

    def _drop(self, connection: socket.socket) -> None:
        self._undecided.pop(connection).cancel()
        self._loop.remove_reader(connection)
        connection.close()


def unix_socket(path: Path) -> socket.socket:
    """Return a socket that listens at `path`, in place of one that nobody serves any more.

    Raises:
        OSError: it cannot be bound.
    """
    if path.is_socket():
        path.unlink()
    listening = socket.socket(socket.AF_UNIX)
    listening.settimeout(0)
    try:
        listening.bind(str(path))
    except OSError as problem:
        listening.close()
        raise OSError(problem.errno, f"cannot bind {path}: {problem.strerror}") from None
    listening.listen(BACKLOG)
    return listening


def log_rejected(endpoint: str, address: str, why: str) -> None:
    """Log a refused connection, with etcd's text and fields."""
    logger.warning(
        "rejected connection on %s endpoint",
        endpoint,
        extra={"remote-addr": address, "error": why},
    )


def _keep_alive(connection: socket.socket) -> None:
    """Let the kernel find out whether a silent client is still there."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name in ("TCP_KEEPIDLE", "TCP_KEEPINTVL"):
        if (option := getattr(socket, name, None)) is not None:  # macOS has another name
            connection.setsockopt(socket.IPPROTO_TCP, option, _SILENCE_S)
