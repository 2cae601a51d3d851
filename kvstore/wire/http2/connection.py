"""The server side of one HTTP/2 connection (RFC 9113), without I/O.

`receive` parses incoming bytes and calls `Requests` and the streams' consumers; output accumulates
in `sender`. The result does not depend on how the input was segmented.
"""

from collections.abc import Callable
from typing import Final, Protocol

from kvstore.base.limits import Limits
from kvstore.wire.http2.abuse import PingPolicy, RateLimit
from kvstore.wire.http2.errors import (
    ConnectionFailed,
    ErrorCode,
    HeaderListTooLarge,
    MalformedRequest,
)
from kvstore.wire.http2.frames import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    FRAME_HEADER,
    FRAME_HEADER_BYTES,
    HEADERS,
    PADDED,
    PING,
    PREFACE,
    PRIORITY,
    PRIORITY_FLAG,
    RST_STREAM,
    SETTINGS,
    SETTINGS_ACK,
    STREAM_ID_MASK,
    WINDOW_UPDATE,
    Setting,
    check_frame,
    check_priority,
    goaway_frame,
    ping_frame,
    rst_stream_frame,
    setting_values,
    settings_frame,
    unpadded,
    window_update_frame,
    without_priority,
)
from kvstore.wire.http2.header_blocks import HeaderBlocks
from kvstore.wire.http2.header_encoder import RawField
from kvstore.wire.http2.request_head import RequestHead, check_trailers
from kvstore.wire.http2.sender import Sender, ignore_cause
from kvstore.wire.http2.stream import Consumer, Stream
from kvstore.wire.http2.stream_ids import StreamIds

STREAM_WINDOW: Final = 1 << 20
"""The receive window of each stream."""
CONNECTION_WINDOW: Final = 16 << 20
STREAMS_UNLIMITED: Final = 2**32 - 1
CONTROL_FRAMES_PER_S_MAX: Final = 1000
"""Limit on SETTINGS and empty DATA frames, which are cheap to send but cost us work."""

_LINGER_S: Final = 1.0
"""Closing a socket with unread input resets it, and the client could miss the GOAWAY."""
_SHUTDOWN_PING: Final = b"shutdown"
_KEEPALIVE_PING: Final = b"is alive"


class Requests(Protocol):
    """Handles the requests of a connection."""

    def prepare(self, head: RequestHead) -> None:
        """Set `route` on a newly decoded request head."""
        ...

    def open(self, stream: Stream, head: RequestHead) -> Consumer:
        """Return the consumer for the body of a new request."""
        ...


class ServerConnection:
    """One client's connection.

    After a protocol error `is_closing` is true; the caller must flush `sender` and close.
    """

    def __init__(  # noqa: PLR0913  # all but the first are keyword-only
        self,
        requests_of: Callable[[Sender], Requests],
        *,
        limits: Limits,
        frequent: tuple[RawField, ...],
        wake: Callable[[], None],
        throttle: Callable[[], None],
        now: float,
    ) -> None:
        """`wake` is called when there is output to send.

        `throttle` is called when the client cancels too many calls; the caller should then pause
        reading from it for a second.
        """
        self.is_closing = False
        self.is_ready = False
        """Whether the peer's preface and first SETTINGS have arrived."""
        self._limits = limits
        self._now = now
        self._preface = PREFACE
        self._partial = b""
        self._blocks = HeaderBlocks(limits)
        self._ids = StreamIds()
        self.accepts_streams = True
        self._unacknowledged_bytes = 0
        self._abandoned = RateLimit(limits.abandoned_streams_per_s_max)
        self._throttle = throttle
        self._controls = RateLimit(CONTROL_FRAMES_PER_S_MAX)
        self._pings = PingPolicy(limits.ping_interval_min_s)
        self._last_received = now
        self._ping_sent_at: float | None = None
        self.sender = Sender(
            frequent=frequent,
            drain_mark=limits.watch_unsent_bytes_max // 4,
            crowded_bytes=limits.connection_unsent_bytes_max // 2,
            wake=wake,
            on_reset=self._ids.record_reset,
        )
        self.sender.decline_deferred = self.decline_deferred
        self._lingers_until: float | None = None
        self._streams = self.sender.streams
        self._requests = requests_of(self.sender)
        self._receivers: dict[int, Callable[[int, int, bytes], None]] = {
            DATA: self._receive_data,
            HEADERS: self._receive_headers,
            PRIORITY: self._receive_priority,
            RST_STREAM: self._receive_reset,
            SETTINGS: self._receive_settings,
            PING: self._receive_ping,
            WINDOW_UPDATE: self._receive_window_update,
            CONTINUATION: self._receive_continuation,
        }
        self._send_preface()

    # --- called by the I/O layer

    def receive(self, data: bytes, now: float) -> None:
        """Process bytes received at `now` (monotonic seconds)."""
        self._now = self._last_received = now
        self._ping_sent_at = None
        if self.is_closing:
            return
        try:
            if self._preface:
                data = self._strip_preface(data)
            elif self._partial:
                data = self._partial + data
            end = len(data)
            position = self._receive_frames(data, end)
            self._partial = data[position:] if position < end else b""
        except ConnectionFailed as failure:
            self.fail(failure.code, failure.text)

    def fail(self, code: ErrorCode, text: str) -> None:
        """Close the connection with GOAWAY."""
        if not self.is_closing:
            self.is_closing = True
            self.accepts_streams = False
            self.sender.put(goaway_frame(self._ids.last, code, text))

    def begin_shutdown(self) -> None:
        """Start a graceful shutdown with GOAWAY and a PING.

        The PING's acknowledgment triggers `finish_shutdown`. Streams that the client opened before
        it received the GOAWAY are still served (RFC 9113 §6.8).
        """
        if self.accepts_streams:
            self.sender.put(goaway_frame(STREAM_ID_MASK, ErrorCode.NO_ERROR))
            self.sender.put(ping_frame(_SHUTDOWN_PING, is_ack=False))

    def finish_shutdown(self) -> None:
        """Stop accepting new streams; open streams continue."""
        if self.accepts_streams:
            self.accepts_streams = False
            self.sender.put(goaway_frame(self._ids.last, ErrorCode.NO_ERROR))

    def decline_deferred(self, cause: str) -> None:
        """Stop accepting streams, and tell the client to retry the newest deferred ones elsewhere.

        A GOAWAY can declare only the highest IDs as unprocessed. A deferred stream below one that
        is being served stays open.
        """
        ids = self._ids
        last = ids.last
        while last in self.sender.deferred:
            last = max(last - 2, 0)
        if self.is_closing or (last == ids.last and not self.accepts_streams):
            return
        ids.last, self.accepts_streams = last, False
        self._lingers_until = self._now + _LINGER_S
        self.sender.put(goaway_frame(last, ErrorCode.NO_ERROR, cause))
        for stream in list(self._streams.values()):
            if stream.id > last:
                self._abort(stream)

    @property
    def is_finished(self) -> bool:
        """Whether to close once `sender` is flushed: after an error, or a completed shutdown."""
        if self.is_closing:
            return True
        return not self.accepts_streams and not self._streams and self._lingers_until is None

    def lost(self) -> None:
        """Abort every open stream, because the connection was lost."""
        self.is_closing = True
        for stream in list(self._streams.values()):
            self._abort(stream)
        self._receivers.clear()  # break the reference cycles
        self.sender.decline_deferred = ignore_cause

    def tick(self, now: float) -> None:
        """Reset streams whose request body has stalled; called about once a second.

        Slow readers are not timed out: their queued data is bounded, and `keep_alive` and TCP
        detect dead clients.
        """
        self._now = now
        if self._lingers_until is not None and now >= self._lingers_until:
            self._lingers_until = None
            self.sender.wake()
        timeout_s = self._limits.stalled_request_timeout_s
        for stream in list(self._streams.values()):
            consumer = stream.consumer
            is_complete = consumer is not None and not consumer.expects_end
            if stream.is_remote_closed or stream.is_paused or is_complete:
                stream.stalled_since = None
            elif stream.stalled_since is None:
                stream.stalled_since = now
            elif now - stream.stalled_since >= timeout_s:
                # INTERNAL_ERROR, since Go clients resume a watch after it, but not after CANCEL.
                self.sender.put(rst_stream_frame(stream.id, ErrorCode.INTERNAL_ERROR))
                self._ids.record_reset(stream.id)
                self._abort(stream)

    def keep_alive(self, now: float, *, interval_s: float, timeout_s: float) -> bool:
        """Ping a peer that was silent for `interval_s`; return False after `timeout_s` more."""
        if self._ping_sent_at is not None:
            return now - self._ping_sent_at < timeout_s
        if now - self._last_received >= interval_s:
            self._ping_sent_at = now
            self.sender.put(ping_frame(_KEEPALIVE_PING, is_ack=False))
        return True

    # --- connection preface

    def _send_preface(self) -> None:
        limits = self._limits
        settings = {
            Setting.INITIAL_WINDOW_SIZE: STREAM_WINDOW,
            Setting.MAX_HEADER_LIST_SIZE: limits.header_list_bytes_max,
        }
        if limits.concurrent_streams_max < STREAMS_UNLIMITED:
            settings[Setting.MAX_CONCURRENT_STREAMS] = limits.concurrent_streams_max
        self.sender.put(settings_frame(settings))
        self.sender.put(window_update_frame(0, CONNECTION_WINDOW - 65_535))

    def _strip_preface(self, data: bytes) -> bytes:
        size = min(len(self._preface), len(data))
        if data[:size] != self._preface[:size]:
            raise ConnectionFailed(ErrorCode.PROTOCOL_ERROR, "no preface")
        self._preface = self._preface[size:]
        return data[size:]

    # --- frames

    def _receive_frames(self, data: bytes, end: int) -> int:
        """Process every complete frame; return the position after the last one."""
        position = 0
        length_kind: int  # typed, so that compiled code compares integers, not objects
        flags: int
        stream_id: int
        while end - position >= FRAME_HEADER_BYTES:
            length_kind, flags, stream_id = FRAME_HEADER.unpack_from(data, position)
            start = position + FRAME_HEADER_BYTES
            stop = start + (length_kind >> 8)
            if stop - start > FRAME_BYTES_MAX:
                raise ConnectionFailed(ErrorCode.FRAME_SIZE_ERROR, "frame too long")
            if stop > end:
                break
            kind = length_kind & 0xFF
            self._receive_frame(kind, flags, stream_id & STREAM_ID_MASK, data[start:stop])
            position = stop
        return position

    def _receive_frame(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        if self._blocks.is_unfinished:
            if kind != CONTINUATION or stream_id != self._blocks.stream_id:
                raise ConnectionFailed(ErrorCode.PROTOCOL_ERROR, "CONTINUATION expected")
        elif not self.is_ready and (kind != SETTINGS or flags & ACK):
            raise ConnectionFailed(ErrorCode.PROTOCOL_ERROR, "SETTINGS expected")
        check_frame(kind, stream_id, len(payload))
        receive = self._receivers.get(kind)
        if receive is not None:  # unknown types and GOAWAY are ignored
            receive(flags, stream_id, payload)

    # --- HEADERS and CONTINUATION

    def _receive_headers(self, flags: int, stream_id: int, payload: bytes) -> None:
        if not stream_id & 1:
            raise ConnectionFailed(ErrorCode.PROTOCOL_ERROR, "HEADERS on an even stream")
        if flags & PADDED:
            payload = unpadded(payload)
        if flags & PRIORITY_FLAG:
            payload = without_priority(stream_id, payload)
        if flags & END_HEADERS:
            self._receive_block(stream_id, payload, is_end=bool(flags & END_STREAM))
        else:
            self._blocks.begin(stream_id, flags, payload)

    def _receive_continuation(self, flags: int, stream_id: int, payload: bytes) -> None:
        blocks = self._blocks
        blocks.append(payload)
        if flags & END_HEADERS:
            is_end = bool(blocks.flags & END_STREAM)
            self._receive_block(stream_id, blocks.finish(), is_end=is_end)

    def _receive_block(self, stream_id: int, block: bytes, *, is_end: bool) -> None:
        if stream_id > self._ids.last:
            self._open(stream_id, block, is_end=is_end)
        else:
            self._receive_trailers(stream_id, block, is_end=is_end)

    def _open(self, stream_id: int, block: bytes, *, is_end: bool) -> None:
        if self.accepts_streams:
            self._ids.open(stream_id)
        try:
            head, timeout = self._blocks.head(block)
            if head.route is None:
                self._requests.prepare(head)
            if is_end and head.content_length:
                raise MalformedRequest("content-length without a body")  # noqa: TRY301
        except HeaderListTooLarge:
            self._refuse(stream_id, ErrorCode.FRAME_SIZE_ERROR)  # as grpc-go does
            return
        except MalformedRequest:
            self._refuse(stream_id, ErrorCode.PROTOCOL_ERROR)
            return
        if not self.accepts_streams:
            return  # our GOAWAY already tells the client that this stream is not served
        if self._is_full():
            # Not counted as abuse: a client may open many streams before it sees our SETTINGS.
            self._ids.record_reset(stream_id)
            self.sender.put(rst_stream_frame(stream_id, ErrorCode.REFUSED_STREAM))
            return
        stream = Stream(stream_id, self.sender.initial_window, is_remote_closed=is_end)
        stream.content_length = head.content_length
        stream.timeout = timeout
        self._streams[stream_id] = stream
        self._begin(stream, head, is_end=is_end)

    def _begin(self, stream: Stream, head: RequestHead, *, is_end: bool) -> None:
        """Dispatch the request of a new stream."""
        consumer = self._requests.open(stream, head)
        if stream.is_open:
            stream.consumer = consumer
            if is_end:
                consumer.ended()

    def _receive_trailers(self, stream_id: int, block: bytes, *, is_end: bool) -> None:
        try:
            # Always decode the block, to keep the HPACK table in sync with the peer's.
            check_trailers(self._blocks.fields(block))
            is_malformed = not is_end
        except (HeaderListTooLarge, MalformedRequest):
            is_malformed = True
        stream = self._streams.get(stream_id)
        if stream is None:
            if not self._ids.was_reset(stream_id):
                is_unused = self._ids.was_skipped(stream_id)
                code = ErrorCode.PROTOCOL_ERROR if is_unused else ErrorCode.STREAM_CLOSED
                raise ConnectionFailed(code, "HEADERS on a closed stream")
        elif stream.is_remote_closed:
            self._reset(stream, ErrorCode.STREAM_CLOSED)
        elif is_malformed or stream.has_wrong_length(is_end=True):
            self._reset(stream, ErrorCode.PROTOCOL_ERROR)
        else:
            self._deliver(stream, b"", is_end=True)

    def _is_full(self) -> bool:
        """Whether new streams must be refused for now; clients retry refused streams.

        Pausing reads is not an option, because it would block the client's WINDOW_UPDATEs.
        """
        limits = self._limits
        return (
            len(self._streams) >= limits.concurrent_streams_max
            or self.sender.queued_bytes > limits.connection_unsent_bytes_max
        )

    # --- DATA

    def _receive_data(self, flags: int, stream_id: int, payload: bytes) -> None:
        size = len(payload)
        self._unacknowledged_bytes += size
        if self._unacknowledged_bytes >= CONNECTION_WINDOW // 2:
            self._acknowledge()
        if flags & PADDED:
            payload = unpadded(payload)
        is_end = bool(flags & END_STREAM)
        if not payload and not is_end and self._controls.is_exceeded(self._now):
            raise ConnectionFailed(ErrorCode.ENHANCE_YOUR_CALM, "too many empty frames")
        stream = self._streams.get(stream_id)
        if stream is None:
            self._check_not_idle(stream_id)
            if not self._ids.was_reset(stream_id) and not self._ids.is_idle(stream_id):
                self._refuse(stream_id, ErrorCode.STREAM_CLOSED)
            return
        if stream.is_remote_closed:
            self._reset(stream, ErrorCode.STREAM_CLOSED)
            return
        stream.received_bytes += len(payload)
        stream.unacknowledged_bytes += size
        if stream.unacknowledged_bytes > STREAM_WINDOW:
            self._reset(stream, ErrorCode.FLOW_CONTROL_ERROR)
        elif stream.has_wrong_length(is_end=is_end):
            self._reset(stream, ErrorCode.PROTOCOL_ERROR)
        else:
            self._deliver(stream, payload, is_end=is_end)

    def _deliver(self, stream: Stream, payload: bytes, *, is_end: bool) -> None:
        stream.stalled_since = None
        consumer = stream.consumer
        assert consumer is not None
        # First, or a refusal of the payload would reset a stream that both sides have closed.
        stream.is_remote_closed = is_end
        if payload:
            consumer.data(payload)
        if not stream.is_open:
            return
        if is_end:
            consumer.ended()
        elif stream.unacknowledged_bytes >= STREAM_WINDOW // 2 and not stream.is_paused:
            self.sender.replenish(stream)

    def _acknowledge(self) -> None:
        # Replenish the connection window even for unconsumed data, or one stream could block all
        # others. Stream windows and message limits bound how much a peer can make us buffer.
        self.sender.put(window_update_frame(0, self._unacknowledged_bytes))
        self._unacknowledged_bytes = 0

    # --- other frames

    def _receive_window_update(self, _flags: int, stream_id: int, payload: bytes) -> None:
        increment = int.from_bytes(payload, "big") & STREAM_ID_MASK
        if not stream_id:
            if not increment:
                raise ConnectionFailed(ErrorCode.PROTOCOL_ERROR, "WINDOW_UPDATE of 0")
            if not self.sender.grow_window(increment):
                raise ConnectionFailed(ErrorCode.FLOW_CONTROL_ERROR, "window overflow")
            return
        stream = self._streams.get(stream_id)
        if stream is None:
            self._check_not_idle(stream_id)
        elif not increment:
            self._reset(stream, ErrorCode.PROTOCOL_ERROR)
        elif not self.sender.grow_stream_window(stream, increment):
            self._reset(stream, ErrorCode.FLOW_CONTROL_ERROR)

    def _receive_reset(self, _flags: int, stream_id: int, _payload: bytes) -> None:
        stream = self._streams.get(stream_id)
        if stream is None:
            self._check_not_idle(stream_id)
        else:
            self._count_abandoned()
            self._abort(stream)

    def _receive_ping(self, flags: int, _stream_id: int, payload: bytes) -> None:
        if flags & ACK:
            if payload == _SHUTDOWN_PING:
                self.finish_shutdown()
            return
        sender = self.sender
        sender.put(ping_frame(payload, is_ack=True))
        has_responded, sender.has_responded = sender.has_responded, False
        if self._pings.is_violated(
            self._now, has_streams=bool(self._streams), has_responded=has_responded
        ):
            raise ConnectionFailed(ErrorCode.ENHANCE_YOUR_CALM, "too_many_pings")

    def _receive_settings(self, flags: int, _stream_id: int, payload: bytes) -> None:
        if flags & ACK:
            if payload:
                raise ConnectionFailed(ErrorCode.FRAME_SIZE_ERROR, "length of SETTINGS")
            return
        if self._controls.is_exceeded(self._now):
            raise ConnectionFailed(ErrorCode.ENHANCE_YOUR_CALM, "too many SETTINGS")
        sender = self.sender
        for name, value in setting_values(payload):
            if name == Setting.HEADER_TABLE_SIZE:
                sender.encoder.set_table_size(value)
            elif name == Setting.INITIAL_WINDOW_SIZE:
                if not sender.set_initial_window(value):
                    raise ConnectionFailed(ErrorCode.FLOW_CONTROL_ERROR, "window overflow")
            elif name == Setting.MAX_FRAME_SIZE:
                # Larger frames would save little and make other streams wait longer.
                sender.frame_bytes_max = min(value, FRAME_BYTES_MAX)
        self.is_ready = True
        sender.put(SETTINGS_ACK)
        sender.pump()

    def _receive_priority(self, _flags: int, stream_id: int, payload: bytes) -> None:
        check_priority(stream_id, payload)

    # --- closing streams

    def _check_not_idle(self, stream_id: int) -> None:
        # After GOAWAY we stop tracking the client's ids, so it may have used any odd one.
        if self._ids.is_idle(stream_id) and (self.accepts_streams or not stream_id & 1):
            raise ConnectionFailed(ErrorCode.PROTOCOL_ERROR, "frame on an idle stream")

    def _refuse(self, stream_id: int, code: ErrorCode) -> None:
        """Send RST_STREAM for a stream that has no state."""
        self._count_abandoned()
        self._ids.record_reset(stream_id)
        self.sender.put(rst_stream_frame(stream_id, code))

    def _reset(self, stream: Stream, code: ErrorCode) -> None:
        """Reset a stream because of a peer's error."""
        self._refuse(stream.id, code)
        self._abort(stream)

    def _abort(self, stream: Stream) -> None:
        consumer = stream.consumer
        self.sender.forget(stream)
        if consumer is not None:
            consumer.aborted()

    def _count_abandoned(self) -> None:
        # Resets that the peer provokes count like its own: both waste the work of opening a stream.
        if self._abandoned.is_exceeded(self._now):
            self._throttle()
