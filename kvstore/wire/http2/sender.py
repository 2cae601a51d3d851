"""The sending side of a connection: flow control and per-stream queues.

Data goes straight to `out` unless it is held back by the stream's window, the connection's window
or the socket (`is_writable`, and a limit per flush). Queued streams are served round-robin, one
frame at a time, so that a huge response does not starve the others.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import (
    DATA,
    END_STREAM,
    FRAME_BYTES_MAX,
    FRAME_HEADER,
    WINDOW_MAX,
    header_frames,
    rst_stream_frame,
    window_update_frame,
)
from kvstore.wire.http2.header_encoder import Fields, HeaderEncoder, RawField
from kvstore.wire.http2.stream import Stream
from kvstore.wire.origin import NO_CONNECTION, Origin

UNFLUSHED_BYTES_MAX: Final = 1 << 20
"""The approximate limit of one flush; the rest stays queued, where `unsent_bytes` counts it."""


def ignore_cause(cause: str) -> None:
    """Do nothing: there is no connection to send a GOAWAY on."""


class Sender:
    """All output of one connection. `wake` is called once when there is something to flush."""

    __slots__ = (
        "_drained",
        "_wake",
        "client_name",
        "crowded_bytes",
        "decline_deferred",
        "deferred",
        "drain_mark",
        "encoder",
        "frame_bytes_max",
        "has_responded",
        "initial_window",
        "is_flush_scheduled",
        "is_secure",
        "is_writable",
        "on_reset",
        "origin",
        "out",
        "queued_bytes",
        "streams",
        "unflushed_bytes",
        "waiting",
        "window",
    )

    def __init__(
        self,
        *,
        frequent: tuple[RawField, ...],
        drain_mark: int,
        crowded_bytes: int,
        wake: Callable[[], None],
        on_reset: Callable[[int], None],
    ) -> None:
        self.client_name = ""
        """The common name in the client's verified certificate; set by the I/O layer."""
        self.origin: Origin = NO_CONNECTION
        """The client's address; set by the I/O layer."""
        self.is_secure = False
        """Whether the connection uses TLS; set by the I/O layer."""
        self.encoder = HeaderEncoder(frequent)
        self.streams: dict[int, Stream] = {}
        self.waiting: dict[int, Stream] = {}
        """Streams with queued data and an open window, in round-robin order."""
        self.out: list[bytes] = []
        self.window = 65_535
        self.initial_window = 65_535
        self.frame_bytes_max = FRAME_BYTES_MAX
        self.queued_bytes = 0
        self.unflushed_bytes = 0
        self.is_flush_scheduled = False
        self.is_writable = True
        self.has_responded = False
        """Whether HEADERS or DATA have been sent since the last PING was received."""
        self.drain_mark = drain_mark
        self.crowded_bytes = crowded_bytes
        """Above this many queued bytes in total, a stream with queued data must not add more."""
        self.on_reset = on_reset
        self.deferred: set[int] = set()
        """The IDs of the streams whose requests nothing has acted on."""
        self.decline_deferred: Callable[[str], None] = ignore_cause
        """Set by the connection, to its method of this name."""
        self._drained: list[Stream] = []
        self._wake = wake

    # --- frames in general

    def wake(self) -> None:
        """Request a flush, at most once until the next `take`."""
        if not self.is_flush_scheduled:
            self.is_flush_scheduled = True
            self._wake()

    def put(self, frames: bytes) -> None:
        """Queue frames that are not subject to flow control."""
        self.out.append(frames)
        self.unflushed_bytes += len(frames)
        if not self.is_flush_scheduled:
            self.wake()

    def take(self) -> bytes:
        """Return the bytes to write now."""
        return b"".join(self.take_pieces())

    def take_pieces(self) -> list[bytes]:
        """Return the buffers to write now."""
        if self.waiting:
            self.pump()
        has_more = self.unflushed_bytes >= UNFLUSHED_BYTES_MAX and bool(self.waiting)
        pieces, self.out = self.out, []
        self.unflushed_bytes = 0
        self.is_flush_scheduled = False
        if has_more:
            self.wake()
        return pieces

    # --- one response

    def headers(self, stream: Stream, fields: Fields) -> None:
        """Send the response headers; only once per stream."""
        if not stream.is_open:
            return
        assert not stream.has_headers
        self._header_frames(stream, fields, end_stream=False)

    def data(self, stream: Stream, payload: bytes) -> None:
        """Send body bytes, or queue them if flow control or the socket holds them back."""
        if not stream.is_open:
            return
        assert stream.has_headers
        assert stream.trailers is None, "data after the end"
        size = len(payload)
        if (
            stream.pending is None
            and size <= self.frame_bytes_max
            and size <= self.window
            and size <= stream.window
            and self.is_writable
            and self.unflushed_bytes < UNFLUSHED_BYTES_MAX
        ):
            self.has_responded = True
            self.window -= size
            stream.window -= size
            self.out.append(FRAME_HEADER.pack(size << 8, 0, stream.id))
            self.out.append(payload)
            self.unflushed_bytes += size
            self.wake()
            return
        if size:
            self._queue(stream, payload)

    def end(self, stream: Stream, trailers: Fields = ()) -> None:
        """Close the stream with `trailers` after all queued data."""
        if not stream.is_open or stream.trailers is not None:
            return
        stream.trailers = trailers
        if stream.pending is None:
            self._finish(stream)
        else:
            self._enqueue(stream)

    def respond(self, stream: Stream, fields: Fields, body: bytes = b"") -> None:
        """Send a complete response without trailers."""
        if not stream.is_open:
            return
        if body:
            self.headers(stream, fields)
            stream.trailers = ()  # set before queuing, so that the last frame has END_STREAM
            self._queue(stream, body)
        else:
            stream.trailers = fields
            self._header_frames(stream, fields, end_stream=True)
            self.close(stream)

    def reset(self, stream: Stream, code: ErrorCode) -> None:
        """Reset the stream with RST_STREAM, without calling its consumer's `aborted`."""
        if stream.is_open:
            self.put(rst_stream_frame(stream.id, code))
            self.on_reset(stream.id)
            self.forget(stream)

    def close(self, stream: Stream) -> None:
        """Remove a stream whose END_STREAM has been sent.

        If the peer is still sending its request, RST_STREAM stops it (RFC 9113 §8.1).
        """
        if not stream.is_remote_closed:
            self.put(rst_stream_frame(stream.id, ErrorCode.NO_ERROR))
            self.on_reset(stream.id)
        self.forget(stream)

    def forget(self, stream: Stream) -> None:
        """Remove the stream and discard its queued data."""
        stream.is_open = False
        del self.streams[stream.id]
        if stream.pending is not None:
            self.queued_bytes -= stream.queued_bytes
            stream.queued_bytes = 0
            stream.pending = None
        self.waiting.pop(stream.id, None)
        consumer, stream.consumer = stream.consumer, None  # break the reference cycle
        if consumer is not None:
            consumer.released()

    def unsent_bytes(self, stream: Stream) -> int:
        """Return the stream's queued bytes, or the connection's if they exceed `crowded_bytes`.

        A stream with nothing queued may always continue. The others are resumed by `drained`.
        """
        if not stream.queued_bytes or self.queued_bytes <= self.crowded_bytes:
            return stream.queued_bytes
        stream.was_full = True
        return self.queued_bytes

    # --- windows

    def replenish(self, stream: Stream) -> None:
        """Send a WINDOW_UPDATE for the consumed part of the stream's receive window."""
        if stream.is_open and stream.unacknowledged_bytes and not stream.is_remote_closed:
            self.put(window_update_frame(stream.id, stream.unacknowledged_bytes))
            stream.unacknowledged_bytes = 0

    def grow_window(self, increment: int) -> bool:
        """Add to the connection's window; False if it would overflow."""
        if self.window + increment > WINDOW_MAX:
            return False
        self.window += increment
        self.pump()
        return True

    def grow_stream_window(self, stream: Stream, increment: int) -> bool:
        """Add to a stream's window; False if it would overflow."""
        if stream.window + increment > WINDOW_MAX:
            return False
        stream.window += increment
        if stream.pending is not None:
            self.waiting.setdefault(stream.id, stream)
            self.pump()
        return True

    def set_initial_window(self, size: int) -> bool:
        """Adjust every stream's window by the difference (RFC 9113 §6.9.2); False on overflow.

        Call `pump` after acknowledging the SETTINGS.
        """
        change = size - self.initial_window
        self.initial_window = size
        for stream in self.streams.values():
            if stream.window + change > WINDOW_MAX:
                return False
            stream.window += change
            if stream.pending is not None:
                self.waiting.setdefault(stream.id, stream)
        return True

    def set_writable(self, *, is_writable: bool) -> None:
        """Record whether the socket accepts more data."""
        self.is_writable = is_writable
        if is_writable:
            self.pump()

    def pump(self) -> None:
        """Send from waiting streams, one frame at a time, as far as windows and socket allow."""
        waiting = self.waiting
        while (
            waiting
            and self.window > 0
            and self.is_writable
            and self.unflushed_bytes < UNFLUSHED_BYTES_MAX
        ):
            stream = waiting.pop(next(iter(waiting)))
            if stream.window <= 0:
                continue  # requeued when its window grows, so slow readers cost nothing
            self._send_one_frame(stream)
            if stream.pending is not None:
                waiting[stream.id] = stream
            elif stream.trailers is not None:
                self._finish(stream)
        drained, self._drained = self._drained, []
        for stream in drained:
            if stream.is_open and stream.consumer is not None:
                stream.consumer.drained()

    # --- internals

    def _queue(self, stream: Stream, payload: bytes) -> None:
        size = len(payload)
        if stream.pending is None:
            stream.pending = deque()
        stream.pending.append(payload)
        stream.queued_bytes += size
        self.queued_bytes += size
        if stream.queued_bytes > self.drain_mark:
            stream.was_full = True
        self._enqueue(stream)

    def _enqueue(self, stream: Stream) -> None:
        if stream.window > 0:
            self.waiting.setdefault(stream.id, stream)
            if self.is_writable and self.window > 0:
                self.wake()  # `take` pumps, so one loop iteration's data fills whole frames

    def _send_one_frame(self, stream: Stream) -> None:
        pending = stream.pending
        assert pending is not None
        size_max = min(self.frame_bytes_max, self.window, stream.window)
        pieces: list[bytes] = []
        size = 0
        while pending and size < size_max:
            chunk = pending[0]
            offset = stream.offset
            wanted = size_max - size
            if len(chunk) - offset <= wanted:
                pieces.append(chunk[offset:] if offset else chunk)
                size += len(chunk) - offset
                pending.popleft()
                stream.offset = 0
            else:
                pieces.append(chunk[offset : offset + wanted])
                size += wanted
                stream.offset = offset + wanted
        if not pending:
            stream.pending = None
        flags = END_STREAM if not pending and stream.trailers == () else 0
        self.has_responded = True
        self.window -= size
        stream.window -= size
        stream.queued_bytes -= size
        self.queued_bytes -= size
        self.put(FRAME_HEADER.pack(size << 8 | DATA, flags, stream.id))
        self.out += pieces  # `take` joins everything once
        self.unflushed_bytes += size
        if flags:
            stream.trailers = None
            self.close(stream)
        elif stream.was_full and stream.queued_bytes <= self.drain_mark:
            stream.was_full = False
            self._drained.append(stream)

    def _finish(self, stream: Stream) -> None:
        trailers = stream.trailers
        assert trailers is not None
        if trailers:
            self._header_frames(stream, trailers, end_stream=True)
        else:
            self.put(FRAME_HEADER.pack(DATA, END_STREAM, stream.id))
        self.close(stream)

    def _header_frames(self, stream: Stream, fields: Fields, *, end_stream: bool) -> None:
        stream.has_headers = True
        self.has_responded = True
        self.put(
            header_frames(
                stream.id,
                self.encoder.encode(fields),
                end_stream=end_stream,
                frame_bytes_max=self.frame_bytes_max,
            )
        )
