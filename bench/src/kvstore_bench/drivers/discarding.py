"""A blocking gRPC connection that discards responses without copying them.

It costs so little that a flood of large requests or responses leaves the cores to the servers.
"""

import select
import socket
import struct
import time
from dataclasses import dataclass

import hpack

from kvstore_bench.drivers import Call, Endpoint, LoadFailed, frames

_unpack_header = struct.Struct(">HBBBI").unpack_from
_BUFFER_BYTES = 1 << 20


@dataclass(slots=True)
class _Upload:
    rest: memoryview
    window: int


class DiscardingConnection:
    """Unary calls over plain TCP. Every method may raise `LoadFailed` or `OSError`."""

    def __init__(self, endpoint: Endpoint, *, timeout_s: float) -> None:
        host, _, port = endpoint.address.rpartition(":")
        self.transferred_bytes = 0
        """The bytes of requests and responses."""
        self._endpoint = endpoint
        self._socket = socket.create_connection((host, int(port)), timeout_s)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._encoder, self._decoder = hpack.Encoder(), hpack.Decoder()
        self._out: list[bytes | memoryview] = [frames.opening()]
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))
        self._filled = 0
        self._unacknowledged = 0
        self._next_stream = 1
        self._uploads: dict[int, _Upload] = {}
        self._window = self._initial_window = frames.DEFAULT_WINDOW

    def close(self) -> None:
        """Close the connection, which cancels the open calls."""
        self._socket.close()

    def start(self, call: Call) -> None:
        """Begin a call. `finished` sends it."""
        stream, self._next_stream = self._next_stream, self._next_stream + 2
        block = self._encoder.encode(frames.call_fields(self._endpoint, call.path))
        self._out.append(frames.frame(frames.HEADERS, frames.END_HEADERS, stream, block))
        self._uploads[stream] = _Upload(memoryview(call.body), self._initial_window)

    def finished(self, *, until: float | None = None) -> list[str]:
        """Wait until calls have ended; return the error message of each, which is empty for OK.

        Returns none once the monotonic clock has reached `until`.
        """
        errors: list[str] = []
        while not errors:
            self._send()
            if until is not None:
                left_s = until - time.monotonic()
                if left_s <= 0 or not select.select([self._socket], [], [], left_s)[0]:
                    break
            count = self._socket.recv_into(self._buffer[self._filled :])
            if not count:
                raise LoadFailed("the server closed the connection")
            self._parse(self._filled + count, errors)
        return errors

    def _send(self) -> None:
        out = self._out
        for stream, upload in list(self._uploads.items()):
            while size := min(
                len(upload.rest), max(upload.window, 0), self._window, frames.FRAME_BYTES_MAX
            ):
                part, upload.rest = upload.rest[:size], upload.rest[size:]
                flags = 0 if upload.rest else frames.END_STREAM
                out += (frames.header(frames.DATA, flags, size), stream.to_bytes(4), part)
                upload.window -= size
                self._window -= size
                self.transferred_bytes += size
            if not upload.rest:
                del self._uploads[stream]
        if self._unacknowledged > frames.RECEIVE_WINDOW // 2:
            out.append(frames.frame(frames.WINDOW_UPDATE, 0, 0, self._unacknowledged.to_bytes(4)))
            self._unacknowledged = 0
        if out:
            self._socket.sendall(b"".join(out))
            out.clear()

    def _parse(self, end: int, errors: list[str]) -> None:
        buffer, position = self._buffer, 0
        while (start := position + frames.FRAME_HEADER_BYTES) <= end:
            high, low, kind, flags, stream = _unpack_header(buffer, position)
            length = high << 8 | low
            if start + length > end:
                break
            position = start + length
            if kind == frames.DATA:
                self._unacknowledged += length
                self.transferred_bytes += length
            elif kind == frames.HEADERS:
                block = bytes(buffer[start:position])
                fields: dict[str | bytes, str | bytes] = dict(self._decoder.decode(block))
                if flags & frames.END_STREAM:
                    self._uploads.pop(stream, None)
                    is_ok = fields.get("grpc-status") == "0"
                    errors.append("" if is_ok else str(fields.get("grpc-message") or fields))
            else:
                self._control(kind, flags, stream, bytes(buffer[start:position]))
        self._filled = end - position
        buffer[: self._filled] = bytes(buffer[position:end])

    def _control(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == frames.SETTINGS and not flags & frames.ACK:
            window = dict(struct.iter_unpack(">HI", payload)).get(frames.INITIAL_WINDOW_SIZE)
            if window is not None:
                for upload in self._uploads.values():
                    upload.window += window - self._initial_window
                self._initial_window = window
            self._out.append(frames.frame(frames.SETTINGS, frames.ACK, 0))
        elif kind == frames.PING and not flags & frames.ACK:
            self._out.append(frames.frame(frames.PING, frames.ACK, 0, payload))
        elif kind == frames.WINDOW_UPDATE and stream == 0:
            self._window += int.from_bytes(payload)
        elif kind == frames.WINDOW_UPDATE and stream in self._uploads:
            self._uploads[stream].window += int.from_bytes(payload)
        elif kind == frames.GOAWAY or (kind == frames.RST_STREAM and any(payload)):
            raise LoadFailed(f"frame of type {kind} on stream {stream}: {payload!r}")
