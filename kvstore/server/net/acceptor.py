"""Accepts connections, with or without TLS, and refuses them when file descriptors run low.

One port may serve both TLS and cleartext. A TLS handshake starts with the byte 22, which no HTTP
request does, so the acceptor peeks at the first byte. asyncio's own server is not used for two
reasons: it does not report failed handshakes, which operators need in the log, and it accepts up to
a thousand connections in one burst, which can exhaust the file descriptors.
"""

import asyncio
import errno
import logging
import socket
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path

from kvstore.base import system_calls
from kvstore.server.net.open_files import RESERVED_FROM_CLIENTS, has_free_descriptors
from kvstore.server.net.sockets import BACKLOG

logger = logging.getLogger(__name__)

_HANDSHAKE = b"\x16"
_OUT_OF_RESOURCES = {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}
_ACCEPT_RETRY_S = 1.0
_WARNING_INTERVAL_S = 60.0
_UNDECIDED_MAX = 1024
"""The limit on connections that have not sent a byte yet; beyond it the oldest is dropped."""
_KEEPALIVE_S = 30
"""The idle time and probe interval of TCP keepalive, as in etcd; nine failed probes disconnect."""


class Acceptor:
    """Accepts connections on listening sockets until `close`."""

    def __init__(  # noqa: PLR0913  # keyword-only settings
        self,
        listening: Sequence[socket.socket],
        protocol: Callable[[], asyncio.Protocol],
        *,
        endpoint: str,
        tls: Callable[[], ssl.SSLContext] | None = None,
        handshake_timeout_s: float,
        serves_cleartext: bool = False,
        reserved_files: int = RESERVED_FROM_CLIENTS,
    ) -> None:
        """Take ownership of the bound, non-blocking sockets in `listening`.

        `endpoint` is "client" or "peer", for the log. `tls` returns the context for the next
        connection; with `serves_cleartext`, clients without TLS are served as well.
        `reserved_files` is the number of file descriptors that this port leaves free.
        """
        self._listening = listening
        self._protocol = protocol
        self._tls = tls
        self._endpoint = endpoint
        self._timeout_s = handshake_timeout_s
        self._serves_cleartext = serves_cleartext
        self._reserved_files = reserved_files
        self._loop = asyncio.get_running_loop()
        self._undecided: dict[socket.socket, asyncio.TimerHandle] = {}
        self._starting: dict[asyncio.Task[None], bool] = {}
        """Whether each connection that is being set up has a TLS handshake."""
        self._refused = 0
        self._warning_due = float("-inf")
        for sock in listening:
            self._resume(sock)

    def close(self) -> None:
        """Stop accepting, and drop the connections that have not sent anything yet."""
        for sock in self._listening:
            self._loop.remove_reader(sock)
            sock.close()
        for connection in list(self._undecided):
            self._drop(connection)
        for task, has_handshake in self._starting.items():
            # The others finish at once. If one were canceled after `connection_made`, uvloop would
            # close its socket without `connection_lost`, for which the shutdown waits.
            if has_handshake:
                task.cancel()

    def _resume(self, listening: socket.socket) -> None:
        if listening.fileno() >= 0:  # not closed in the meantime
            self._loop.add_reader(listening, self._accept, listening)

    def _accept(self, listening: socket.socket) -> None:
        try:
            connection, client = listening.accept()
        except OSError as problem:
            if problem.errno in _OUT_OF_RESOURCES:
                self._refuse(str(problem.strerror).lower())
                self._loop.remove_reader(listening)
                self._loop.call_later(_ACCEPT_RETRY_S, self._resume, listening)
            return  # any other error: the client disconnected before it was accepted
        if not has_free_descriptors(connection.fileno(), reserved=self._reserved_files):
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
        """Count a refused connection, and log a rate-limited warning."""
        self._refused += 1
        now = self._loop.time()
        if now >= self._warning_due:
            self._warning_due = now + _WARNING_INTERVAL_S
            logger.warning(
                "refusing connections on %s endpoint",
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
        is_tls = first == _HANDSHAKE or not self._serves_cleartext
        self._begin(connection, client, tls() if is_tls else None)

    def _begin(self, connection: socket.socket, client: str, tls: ssl.SSLContext | None) -> None:
        task = self._loop.create_task(self._start(connection, client, tls))
        self._starting[task] = tls is not None
        task.add_done_callback(self._starting.pop)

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
        except OSError as failure:  # the TLS handshake failed
            log_rejected(self._endpoint, client, str(failure))
            connection.close()

    def _drop(self, connection: socket.socket) -> None:
        self._undecided.pop(connection).cancel()
        self._loop.remove_reader(connection)
        connection.close()


def unix_socket(path: Path) -> socket.socket:
    """Return a Unix socket that listens at `path`, replacing a stale socket file.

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
        if problem.errno is None:  # Python's own check of the length
            raise OSError(errno.ENAMETOOLONG, f"cannot bind {path}: the path is too long") from None
        raise OSError(problem.errno, f"cannot bind {path}: {problem.strerror}") from None
    listening.listen(BACKLOG)
    return listening


def log_rejected(endpoint: str, address: str, why: str) -> None:
    """Log a rejected connection, with etcd's message and fields."""
    logger.warning(
        "rejected connection on %s endpoint",
        endpoint,
        extra={"remote-addr": address, "error": why},
    )


def _keep_alive(connection: socket.socket) -> None:
    """Enable TCP keepalive, so that the kernel detects dead clients."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name in ("TCP_KEEPIDLE", "TCP_KEEPINTVL"):
        system_calls.tune_tcp(connection, name, _KEEPALIVE_S)
