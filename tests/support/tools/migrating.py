"""Runs `kvstore migrate` as a process, and forwards connections as a load balancer does."""

import contextlib
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from kvstore.client import Client


def save(client: Client, path: Path) -> Path:
    """Save a snapshot of a cluster."""
    path.write_bytes(b"".join(blob for blob, _ in client.snapshot()))
    return path


@contextlib.contextmanager
def migrating(*arguments: str) -> Iterator["subprocess.Popen[str]"]:
    """Run the command, and kill it at the end of the block."""
    command = [sys.executable, "-m", "kvstore.cli.umbrella", "migrate", *arguments]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def line_with(process: "subprocess.Popen[str]", text: str) -> str:
    """Read the command's output up to the next line that contains `text`."""
    assert process.stdout is not None
    seen = []
    for line in process.stdout:
        if text in line:
            return line
        seen.append(line)
    raise AssertionError(f"no {text!r} in:\n{''.join(seen)}")


def confirm(process: "subprocess.Popen[str]") -> str:
    """Press Enter, and return the line that reports the takeover."""
    assert process.stdin is not None
    print(file=process.stdin, flush=True)
    line = line_with(process, "took over")
    assert process.wait() == 0
    return line


def with_users(endpoints: Sequence[str]) -> Client:
    """Add the users and roles `root` and `app`, enable authentication, and return root's client."""
    with Client(endpoints) as client:
        for name in ("root", "app"):
            client.user_add(name, "secret")
            client.role_add(name)
            client.user_grant_role(name, name)
        client.auth_enable()
    return Client(endpoints, user="root", password="secret")


def take_over(source: Sequence[str], standby: Sequence[str]) -> None:
    """Migrate as the root of `with_users`."""
    flags = ("--endpoints", ",".join(source), "--user=root:secret", "--take-over")
    with migrating(*flags, ",".join(standby)) as command:
        line_with(command, "equal permissions")
        line_with(command, "took over")
        assert command.wait() == 0


class Forwarder:
    """A TCP port that forwards to `target`, a `host:port`."""

    def __init__(self, target: str) -> None:
        self._target = target
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._sockets: list[socket.socket] = []
        self._lock = threading.Lock()
        threading.Thread(target=self._accept, daemon=True).start()

    def switch(self, target: str) -> None:
        """Break all connections, and forward new ones to `target`."""
        with self._lock:
            self._target = target
            while self._sockets:
                _close(self._sockets.pop())

    def close(self) -> None:
        """Stop forwarding."""
        _close(self._listener)
        self.switch(self._target)

    def _accept(self) -> None:
        with contextlib.suppress(OSError):  # the listener was closed
            while True:
                near, _ = self._listener.accept()
                with self._lock:
                    host, _, port = self._target.rpartition(":")
                    far = socket.create_connection((host, int(port)))
                    self._sockets += (near, far)
                    for pair in ((near, far), (far, near)):
                        pair[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                        threading.Thread(target=_copy, args=pair, daemon=True).start()


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):  # the connection was broken
        while data := source.recv(1 << 16):
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)


def _close(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):  # not connected any more
        connection.shutdown(socket.SHUT_RDWR)
    connection.close()
