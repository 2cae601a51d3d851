"""A TCP relay in front of a store, which can lose a response or lead to another store."""

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Iterator


class Relay(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256  # kube-apiserver has a connection for each resource

    def __init__(self, target: str) -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.endpoint = f"127.0.0.1:{self.server_address[1]}"
        self.target = target
        self.mark: bytes | None = None
        """The next connection that sends these bytes gets no more responses."""
        self.muted: list[socket.socket] = []

    def cut(self) -> None:
        """Close the connection that has sent the mark, unless its client has given up."""
        with contextlib.suppress(OSError):
            self.muted[-1].shutdown(socket.SHUT_RDWR)


class _Connection(socketserver.BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        relay, client = self.server, self.request
        host, _, port = relay.target.rpartition(":")
        with contextlib.suppress(OSError), socket.create_connection((host, int(port))) as store:
            for end in (client, store):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (source := select.select([client, store], [], [])[0][0]).recv(1 << 16):
                if source is client:
                    if relay.mark and relay.mark in data:
                        relay.mark = None
                        relay.muted.append(client)
                    store.sendall(data)
                elif client not in relay.muted:
                    client.sendall(data)


@contextlib.contextmanager
def relay_to(target: str) -> Iterator[Relay]:
    with Relay(target) as relay:
        threading.Thread(target=relay.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield relay
        finally:
            relay.shutdown()
