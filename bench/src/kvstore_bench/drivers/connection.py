"""A low-overhead gRPC client connection on raw HTTP/2 frames, which checks every status.

It implements just enough of RFC 9113 for unary calls, including both flow-control windows. Once the
request headers are in the server's HPACK table their encoding is constant, so only the stream id
changes in the precomputed bytes. Responses that arrive in one read share a timestamp and trigger a
single write. Unexpected frames (padding, CONTINUATION, GOAWAY, RST_STREAM) are errors.
"""

import asyncio
import struct
import time
from collections import deque
from collections.abc import Iterator
from itertools import repeat
from typing import cast

import hpack

from kvstore_bench.drivers import Call, Conversation, Endpoint, LoadFailed
from kvstore_bench.drivers.frames import (
    ACK,
    DATA,
    DEFAULT_WINDOW,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    GOAWAY,
    HEADERS,
    INITIAL_WINDOW_SIZE,
    PING,
    RECEIVE_WINDOW,
    RST_STREAM,
    SETTINGS,
    WINDOW_UPDATE,
    call_fields,
    frame,
    header,
    opening,
)
from kvstore_bench.drivers.responses import ResponseReader

_packed = struct.Struct(">I").pack


class Connection(asyncio.Protocol):
    """Keeps `streams` calls in flight; with 0, sends only the calls passed to `offer`."""

    def __init__(
        self,
        endpoint: Endpoint,
        calls: Iterator[Call],
        streams: int,
        ended: asyncio.Future[None],
    ) -> None:
        self.took_s: list[float] = []
        """The latency of each completed call."""
        self.is_stopping = False
        self.reader = ResponseReader(
            self._take_control, keeps_responses=isinstance(calls, Conversation)
        )
        self._calls = calls
        self._conversation = calls if isinstance(calls, Conversation) else None
        self._pending: dict[bytes, Call] = {}
        """Pending calls of a `Conversation`, by stream id."""
        self._ended = ended
        self._streams = streams
        self._due: deque[float] = deque()
        self._endpoint = endpoint
        self._encoder = hpack.Encoder()
        self._headers: dict[str, tuple[bytes, bytes]] = {}
        """By method, the bytes before and after the stream id."""
        self._methods: set[str] = set()
        """Methods whose headers are in the encoder's table."""
        self._data_headers: dict[int, bytes] = {}
        """The bytes before the stream id in a DATA frame, by body length."""
        self._out: list[bytes] = []
        self._next_stream = 1
        self._started: dict[bytes, float] = {}
        self._window = DEFAULT_WINDOW
        self._stream_window = DEFAULT_WINDOW
        self._held: Call | None = None
        self._received = 0
        self._transport: asyncio.Transport | None = None

    @property
    def in_flight(self) -> int:
        """Pending calls, including those that wait for the server's flow-control window."""
        return len(self._started) + len(self._due)

    @property
    def oldest_ms(self) -> float:
        """The age of the oldest pending call."""
        if not self._started:
            return 0.0
        return 1000 * (time.perf_counter() - min(self._started.values()))

    def offer(self, start: float, count: int) -> None:
        """Send `count` calls, whose latency is measured from `start`."""
        if self._ended.done():
            return
        self._due.extend(repeat(start, count))
        try:
            self._start_calls()
        except LoadFailed as error:
            self._ended.set_exception(error)
            return
        self._flush()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._out.append(opening())
        self.offer(time.perf_counter(), self._streams)

    def connection_lost(self, exc: Exception | None) -> None:
        if not self._ended.done():
            self._ended.set_exception(LoadFailed(f"connection lost: {exc}"))

    def close(self) -> None:
        """Abort the connection without waiting for pending calls."""
        if not self._ended.done():
            self._ended.set_result(None)
        if self._transport is not None:
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        if self._ended.done():
            return
        now = time.perf_counter()
        try:
            streams = self.reader.feed(data)
            self.took_s += map(now.__sub__, map(self._started.pop, streams))
            if self._conversation is not None:
                for stream, response in zip(streams, self.reader.responses, strict=True):
                    self._conversation.handle_response(self._pending.pop(stream), response)
            if self._streams:
                self._due.extend(repeat(now, len(streams)))
            self._start_calls()
        except LoadFailed as error:
            self._ended.set_exception(error)
            return
        self._received += len(data)
        if self._received > RECEIVE_WINDOW // 2:
            self._out.append(frame(WINDOW_UPDATE, 0, 0, self._received.to_bytes(4, "big")))
            self._received = 0
        self._flush()

    def _take_control(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == SETTINGS and not flags & ACK:
            for name, value in struct.iter_unpack(">HI", payload):
                if name == INITIAL_WINDOW_SIZE:
                    self._stream_window = value
            self._out.append(frame(SETTINGS, ACK, 0))
        elif kind == PING and not flags & ACK:
            self._out.append(frame(PING, ACK, 0, payload))
        elif kind == WINDOW_UPDATE and stream == 0:
            self._window += int.from_bytes(payload, "big")
        elif kind == RST_STREAM:
            raise LoadFailed(f"stream {stream} was reset: {payload.hex()}")
        elif kind == GOAWAY:
            raise LoadFailed(f"GOAWAY: {payload[8:]!r}")

    def _start_calls(self) -> None:
        """Send the calls that are due, as far as the server's window allows."""
        due, started, out = self._due, self._started, self._out
        while due:
            call = self._held or next(self._calls, None)
            if call is None:
                self.is_stopping = True
                due.clear()
                return
            body = call.body
            length = len(body)
            if length > self._window:
                self._held = call
                return
            self._held = None
            self._window -= length
            before, block = self._headers.get(call.path) or self._encoded(call.path)
            data = self._data_headers.get(length) or self._data_header(length)
            stream = _packed(self._next_stream)
            self._next_stream += 2
            if self._conversation is not None:
                self._pending[stream] = call
            started[stream] = due.popleft()
            if length <= FRAME_BYTES_MAX:
                out += (before, stream, block, data, stream, body)
            else:
                out += (before, stream, block, data, stream, *_parts(body, stream))

    def _encoded(self, path: str) -> tuple[bytes, bytes]:
        """Return the bytes before and after the stream id in a call's HEADERS frame."""
        block = self._encoder.encode(call_fields(self._endpoint, path))
        headers = header(HEADERS, END_HEADERS, len(block)), block
        if path in self._methods:
            self._headers[path] = headers
        else:  # the new table entry has shifted the indexes of the other methods
            self._methods.add(path)
            self._headers.clear()
        return headers

    def _data_header(self, length: int) -> bytes:
        """Return the bytes before the stream id in the first DATA frame of a body."""
        if length > self._stream_window:
            raise LoadFailed(f"a body of {length} bytes, a window of {self._stream_window}")
        is_whole = length <= FRAME_BYTES_MAX
        data = header(DATA, END_STREAM if is_whole else 0, min(length, FRAME_BYTES_MAX))
        self._data_headers[length] = data
        return data

    def _flush(self) -> None:
        if self._out and self._transport is not None:
            self._transport.write(b"".join(self._out))
            self._out.clear()
        if self.is_stopping and not self._started and not self._ended.done():
            self._ended.set_result(None)


def _parts(body: bytes, stream: bytes) -> Iterator[bytes]:
    """Split a body that exceeds one frame, starting with the first frame's payload."""
    yield body[:FRAME_BYTES_MAX]
    for start in range(FRAME_BYTES_MAX, len(body), FRAME_BYTES_MAX):
        part = body[start : start + FRAME_BYTES_MAX]
        is_last = start + FRAME_BYTES_MAX >= len(body)
        yield header(DATA, END_STREAM if is_last else 0, len(part)) + stream + part


async def connected(
    endpoint: Endpoint, calls: Iterator[Call], streams: int
) -> tuple[Connection, asyncio.Future[None]]:
    """Connect and start sending; return the connection and a future for its completion."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[None] = loop.create_future()
    host, _, port = endpoint.address.rpartition(":")
    _, connection = await loop.create_connection(
        lambda: Connection(endpoint, calls, streams, ended), host, int(port), ssl=endpoint.tls
    )
    return connection, ended
