"""Watch streams that run during a load, and read as fast as their sockets allow.

With a thousand watchers per put, a server sends more than a Python client can parse, so the bytes
are only counted. After the load, one last put is made, and its revision must arrive at the end of
every stream.
"""

import selectors
import socket
import time
from threading import Thread

import hpack

from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import varint_field
from kvstore_bench.drivers import Endpoint, LoadFailed
from kvstore_bench.drivers.frames import (
    DATA,
    END_HEADERS,
    HEADERS,
    RECEIVE_WINDOW,
    WINDOW_UPDATE,
    call_fields,
    frame,
    framed,
    opening,
)

_READ_BYTES = 1 << 20
_TAIL_BYTES = 1 << 12
_TIMEOUT_S = 60.0
_STREAM = 1


class _Stream:
    """A connection with a single watch stream."""

    def __init__(self, endpoint: str, keys: list[bytes]) -> None:
        host, _, port = endpoint.rpartition(":")
        self.socket = socket.create_connection((host, int(port)))
        self.tail = b""
        self._unacknowledged = 0
        fields = call_fields(Endpoint(endpoint), "/etcdserverpb.Watch/Watch")
        block = hpack.Encoder().encode(fields)
        self.socket.sendall(opening() + frame(HEADERS, END_HEADERS, _STREAM, block))
        for key in keys:
            create = rpc_pb2.WatchCreateRequest(key=key)
            request = framed(rpc_pb2.WatchRequest(create_request=create))
            self.socket.sendall(frame(DATA, 0, _STREAM, request))

    def read(self) -> int:
        """Read the available bytes, and return their number.

        Raises:
            LoadFailed: the server has closed the connection.
        """
        data = self.socket.recv(_READ_BYTES)
        if not data:
            raise LoadFailed("a watch stream was closed")
        self.tail = (self.tail + data)[-_TAIL_BYTES:]
        self._unacknowledged += len(data)
        if self._unacknowledged > RECEIVE_WINDOW // 2:
            increment = self._unacknowledged.to_bytes(4, "big")
            self.socket.sendall(
                frame(WINDOW_UPDATE, 0, 0, increment) + frame(WINDOW_UPDATE, 0, _STREAM, increment)
            )
            self._unacknowledged = 0
        return len(data)


class Watchers(Thread):
    """A set of watchers; `end` reports how far they lagged behind the load."""

    def __init__(self, endpoint: str, keys: list[bytes], count: int) -> None:
        """Create one watcher per item of `keys`, spread over `count` streams, and wait for them."""
        super().__init__(daemon=True)
        self._streams = [_Stream(endpoint, keys[start::count]) for start in range(count)]
        self._selector = selectors.DefaultSelector()
        for stream in self._streams:
            self._selector.register(stream.socket, selectors.EVENT_READ, stream)
        self._failure: BaseException | None = None
        self._is_over = False
        self.received_bytes = 0
        self.start()
        self._wait_until_quiet()

    def run(self) -> None:
        """Read until stopped."""
        try:
            while not self._is_over:
                for key, _ in self._selector.select(0.1):
                    stream: _Stream = key.data
                    self.received_bytes += stream.read()
        except (OSError, LoadFailed) as failure:
            self._failure = failure

    def wait_for(self, revision: int) -> float:
        """Wait until every stream has received `revision`; return the seconds that took.

        Raises:
            LoadFailed: a stream failed or timed out.
        """
        needle = varint_field(3, revision)
        started = time.perf_counter()
        while not all(needle in stream.tail for stream in self._streams):
            if self._failure is not None:
                raise LoadFailed("a watcher failed") from self._failure
            if time.perf_counter() - started > _TIMEOUT_S:
                raise LoadFailed(f"not every watcher received revision {revision}")
            time.sleep(0.001)
        return time.perf_counter() - started

    def end(self, revision: int) -> float:
        """Like `wait_for`, and then close the streams."""
        try:
            return self.wait_for(revision)
        finally:
            self._is_over = True
            self.join()
            for stream in self._streams:
                stream.socket.close()

    def _wait_until_quiet(self) -> None:
        """Wait until no more bytes arrive, which means that all watchers are created."""
        before = -1
        while before != self.received_bytes:
            before = self.received_bytes
            time.sleep(0.2)
