"""The client side of gRPC over one HTTP/2 connection, sans-I/O.

    call = connection.call(fields, on_change)     # `fields` are the request's headers
    call.send(message, is_last=True)
    write(connection.data_to_send())
    connection.receive_data(data)                 # fills `call.messages`, sets `call.end`

A call is sent only after the server's SETTINGS frame, and within its limit on concurrent streams,
so a call that fails before then is safe to retry. Responses are buffered in `messages`. If the
caller does not consume them, the stream's flow-control window applies back-pressure.
"""

from collections import deque
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import unquote

from kvstore.base.errors import Code, ProtocolError
from kvstore.client.endpoints import Endpoint, Metadata
from kvstore.client.errors import AttemptFailed
from kvstore.wire.http2 import frames
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import FRAME_HEADER, FRAME_HEADER_BYTES, Setting
from kvstore.wire.http2.header_decoder import HeaderDecoder
from kvstore.wire.http2.header_encoder import Fields, HeaderEncoder, RawField

COMMON_HEADERS = (
    (b"te", b"trailers"),
    (b"content-type", b"application/grpc"),
    (b":path", b"/etcdserverpb.KV/Range"),
    (b":path", b"/etcdserverpb.KV/Txn"),
    (b":path", b"/etcdserverpb.KV/Put"),
)
"""The request headers that are worth a place in the HPACK table."""

_WINDOW = 65_535
"""The initial flow-control window of a connection and of a stream (RFC 9113 §6.9.2)."""
_CALL_WINDOW = 8 * 1024 * 1024
_PREFIX_BYTES = 5
"""A gRPC message starts with a compression flag (we never request compression) and a length."""
_HEADERS_BYTES_MAX = 64 * 1024
_TIMEOUT_MS_MAX = 10**8 - 1
"""`grpc-timeout` allows at most eight digits."""
_BLOCKS_MAX = 64
"""How many header blocks are cached. A client repeats a few, except for odd timeouts."""
_ID_MAX = frames.STREAM_ID_MASK
_OPENING = (
    frames.PREFACE
    + frames.settings_frame({Setting.ENABLE_PUSH: 0, Setting.INITIAL_WINDOW_SIZE: _CALL_WINDOW})
    + frames.window_update_frame(0, frames.WINDOW_MAX - _WINDOW)
)
_RESETS = {ErrorCode.CANCEL: Code.CANCELLED, ErrorCode.REFUSED_STREAM: Code.UNAVAILABLE}
"""Maps RST_STREAM error codes to gRPC status codes. All others map to INTERNAL."""
_HTTP_STATUSES = {
    "400": Code.INTERNAL,
    "401": Code.UNAUTHENTICATED,
    "403": Code.PERMISSION_DENIED,
    "404": Code.UNIMPLEMENTED,
    "429": Code.UNAVAILABLE,
    "502": Code.UNAVAILABLE,
    "503": Code.UNAVAILABLE,
    "504": Code.UNAVAILABLE,
}
"""Maps HTTP statuses, as sent by proxies, to gRPC status codes. All others map to UNKNOWN."""


class Status(NamedTuple):
    """The final status of a call."""

    code: Code
    text: str


class Responses:
    """What a call has received: its messages and its final status."""

    __slots__ = ("end", "is_in_parts", "is_unary", "messages")

    def __init__(self) -> None:
        self.messages: deque[bytes] = deque()
        self.end: Status | None = None
        """None while the call is in progress."""
        self.is_unary = False
        """Whether the call has exactly one request and one response."""
        self.is_in_parts = False
        """Whether the messages are parts of one response, which is read when it is complete."""

    def reply(self) -> bytes:
        """Return the response of a unary call.

        Raises:
            AttemptFailed: the status is not OK, or there is no response.
        """
        if self.end is not None and self.end.code is not Code.OK:
            raise AttemptFailed(*self.end)
        if not self.messages:
            raise AttemptFailed(Code.INTERNAL, "the stream ended without a reply")
        # Concatenated protobuf messages decode as one merged message.
        return b"".join(self.messages) if self.is_in_parts else self.messages[0]


class Http2Call(Responses):
    """One call, with its unsent data and its flow control."""

    __slots__ = (
        "_connection",
        "_is_last_queued",
        "_needed",
        "_partial",
        "_uncredited",
        "fields",
        "has_sent_all",
        "number",
        "on_change",
        "unsent",
        "window",
    )

    def __init__(
        self, connection: "Http2Calls", fields: Fields, on_change: Callable[[], None]
    ) -> None:
        super().__init__()
        self.fields = fields
        self.on_change = on_change
        self.number = 0
        """The HTTP/2 stream ID; 0 until the call's headers are sent."""
        self.unsent = bytearray()
        self.has_sent_all = False
        self.window = 0
        self._connection = connection
        self._is_last_queued = False
        self._partial = bytearray()
        self._needed = _PREFIX_BYTES
        self._uncredited = 0

    def send(self, message: bytes, *, is_last: bool) -> None:
        """Queue a message, to be sent when flow control allows."""
        self.unsent += b"\0" + len(message).to_bytes(4, "big") + message
        self._is_last_queued = is_last
        if self.number:
            self._connection.has_more(self)

    def half_close(self) -> None:
        """End the requests after those that are queued."""
        self._is_last_queued = True
        if self.number:
            self._connection.has_more(self)

    @property
    def is_end_due(self) -> bool:
        """Whether the server has yet to learn that the last request was sent."""
        return self._is_last_queued and not self.has_sent_all

    def next_frame(self, size: int) -> bytes:
        """Remove the next `size` unsent bytes and return them as a DATA frame."""
        payload = bytes(self.unsent[:size])
        del self.unsent[:size]
        self.window -= size
        self.has_sent_all = self._is_last_queued and not self.unsent
        flags = frames.END_STREAM if self.has_sent_all else 0
        return frames.frame(frames.DATA, flags, self.number, payload)

    def receive(self, payload: bytes, size: int) -> None:
        """Split the payload of a DATA frame of `size` bytes into messages; raises ProtocolError."""
        self._uncredited += size
        data = payload
        if self._partial:
            self._partial += payload
            if len(self._partial) < self._needed:
                return
            data = bytes(self._partial)
            self._partial.clear()
        at, self._needed = 0, _PREFIX_BYTES
        while len(data) - at >= _PREFIX_BYTES:
            if data[at]:
                raise ProtocolError("unexpected compressed message")
            after = at + _PREFIX_BYTES + int.from_bytes(data[at + 1 : at + _PREFIX_BYTES], "big")
            if after > len(data):
                self._needed = after - at
                break
            self.messages.append(data[at + _PREFIX_BYTES : after])
            at = after
        self._partial += data[at:]

    @property
    def is_credit_due(self) -> bool:
        """Whether the stream's window should grow. It does not while messages are unread."""
        return self._uncredited >= _CALL_WINDOW // 2 and (self.is_in_parts or not self.messages)

    def credit(self) -> int:
        """Return the stream's next window increment; 0 if none is due."""
        if not self.is_credit_due:
            return 0
        credit, self._uncredited = self._uncredited, 0
        return credit

    def take(self) -> bytes:
        """Remove and return the oldest received message."""
        message = self.messages.popleft()
        self._connection.give_credit(self)
        return message

    def cancel(self, code: Code, text: str) -> None:
        """End the call with the given status, and reset its stream."""
        self._connection.cancel(self, Status(code, text))


class _RequestHeaders:
    """Encodes header blocks, and reuses them while the HPACK table stays the same."""

    def __init__(self, frequent: Sequence[RawField]) -> None:
        self._encoder = HeaderEncoder(frequent)
        self._frequent = frequent
        self._uninserted = set(frequent)
        self._is_resized = False
        self._blocks: dict[Fields, bytes] = {}

    def set_table_size(self, size: int) -> None:
        self._encoder.set_table_size(size)
        self._uninserted, self._is_resized = set(self._frequent), True
        self._blocks.clear()

    def encode(self, fields: Fields) -> bytes:
        if (block := self._blocks.get(fields)) is not None:
            return block
        block = self._encoder.encode(fields)
        changes_table = self._is_resized or not self._uninserted.isdisjoint(fields)
        if changes_table or len(self._blocks) == _BLOCKS_MAX:
            self._uninserted.difference_update(fields)
            self._is_resized = False
            self._blocks.clear()
        else:
            self._blocks[fields] = block
        return block


class _ResponseHeaders:
    """Decodes header blocks, and reuses the results while the HPACK table stays the same."""

    def __init__(self) -> None:
        self._decoder = HeaderDecoder(list_bytes_max=_HEADERS_BYTES_MAX)
        self._statuses: dict[tuple[bytes, bool], Status | None] = {}

    def status(self, block: bytes, *, is_end: bool) -> Status | None:
        if (key := (block, is_end)) in self._statuses:
            return self._statuses[key]
        version = self._decoder.version
        fields = {name: value for _, name, value, _ in self._decoder.decode(block)}
        status = _status(fields, is_end=is_end)
        if self._decoder.version != version or len(self._statuses) == _BLOCKS_MAX:
            self._statuses.clear()
        else:
            self._statuses[key] = status
        return status


class Http2Calls:
    """The state machine of one HTTP/2 connection and its calls."""

    def __init__(self, frequent: Sequence[RawField] = ()) -> None:
        self.is_open = False
        """Whether the server's SETTINGS frame has arrived."""
        self.is_closing = False
        """Whether new calls are refused. Calls in progress continue."""
        self._out = [_OPENING]
        self._calls: dict[int, Http2Call] = {}
        self._waiting: deque[Http2Call] = deque()
        self._sending: dict[int, Http2Call] = {}
        self._next_number = 1
        self._calls_max = _ID_MAX
        self._frame_bytes_max = frames.FRAME_BYTES_MAX
        self._window = _WINDOW
        self._call_window = _WINDOW
        self._uncredited = 0
        self._rest = b""
        self._block = b""
        self._ends_with_block = False
        self._encoder = _RequestHeaders(frequent)
        self._decoder = _ResponseHeaders()

    @property
    def is_idle(self) -> bool:
        """Whether no call is in progress."""
        return not (self._calls or self._waiting)

    def call(self, fields: Fields, on_change: Callable[[], None]) -> Http2Call:
        """Start a call. `on_change` runs when a message arrives and when the call ends."""
        call = Http2Call(self, fields, on_change)
        self.start(call)
        return call

    def start(self, call: Http2Call) -> None:
        """Start a call that has been constructed for this connection."""
        if call.end is not None:
            return
        if self.is_closing:
            self._end(call, Status(Code.UNAVAILABLE, "there is no connection available"))
        else:
            self._waiting.append(call)

    def data_to_send(self) -> bytes:
        """Return all pending output that flow control allows."""
        if self.is_open and (self._waiting or self._sending):
            while self._waiting and len(self._calls) < self._calls_max and not self.is_closing:
                self._begin(self._waiting.popleft())
            if self.is_closing and self._waiting:
                self._go_away(_ID_MAX)
            for call in list(self._sending.values()):
                self._send(call)
        data = b"".join(self._out)
        self._out.clear()
        return data

    def ping(self) -> None:
        """Queue a PING frame."""
        self._out.append(frames.ping_frame(bytes(8), is_ack=False))

    def fail(self, code: Code, text: str) -> None:
        """Fail all calls after the connection is lost."""
        self.is_closing = True
        for call in (*self._calls.values(), *self._waiting):
            self._end(call, Status(code, text))

    def fail_method(self, path: str, text: str) -> None:
        """Cancel all calls of one method, with the status UNAVAILABLE."""
        for call in (*self._calls.values(), *self._waiting):
            if (b":path", path.encode()) in call.fields:
                self.cancel(call, Status(Code.UNAVAILABLE, text))

    def cancel(self, call: Http2Call, end: Status) -> None:
        """See `Http2Call.cancel`."""
        if call.end is None:
            if call.number:
                self._out.append(frames.rst_stream_frame(call.number, ErrorCode.CANCEL))
            self._end(call, end)

    def has_more(self, call: Http2Call) -> None:
        """Record that a call has data to send."""
        if call.end is None:
            self._sending[call.number] = call

    def give_credit(self, call: Http2Call) -> None:
        """Queue a WINDOW_UPDATE for a call whose messages have been consumed."""
        if call.end is None and (credit := call.credit()):
            self._out.append(frames.window_update_frame(call.number, credit))

    def _begin(self, call: Http2Call) -> None:
        call.number = self._next_number
        call.window = self._call_window
        self._next_number += 2
        self.is_closing = self.is_closing or self._next_number > _ID_MAX
        self._calls[call.number] = self._sending[call.number] = call
        block = self._encoder.encode(call.fields)
        self._out.append(
            frames.header_frames(
                call.number, block, end_stream=False, frame_bytes_max=self._frame_bytes_max
            )
        )

    def _send(self, call: Http2Call) -> None:
        while call.unsent:
            size = min(len(call.unsent), self._frame_bytes_max, self._window, call.window)
            if size <= 0:
                return
            self._window -= size
            self._out.append(call.next_frame(size))
        if call.is_end_due:
            self._out.append(call.next_frame(0))
        del self._sending[call.number]

    def _end(self, call: Http2Call, end: Status) -> None:
        call.end = end
        self._calls.pop(call.number, None)
        self._sending.pop(call.number, None)
        if not call.number and call in self._waiting:
            self._waiting.remove(call)
        on_change, call.on_change = call.on_change, _no_op  # break the reference cycle
        on_change()

    # --- receiving ---

    def receive_data(self, data: bytes) -> None:
        """Process bytes received from the server.

        Raises:
            ProtocolError: the data is not valid HTTP/2.
        """
        data = self._rest + data if self._rest else data
        at, size = 0, len(data)
        while size - at >= FRAME_HEADER_BYTES:
            length_and_kind, flags, number = FRAME_HEADER.unpack_from(data, at)
            length, kind = length_and_kind >> 8, length_and_kind & 0xFF
            if length > frames.FRAME_BYTES_MAX:
                raise ProtocolError("not HTTP/2, or frame too large")
            start = at + FRAME_HEADER_BYTES
            if size < start + length:
                break
            at = start + length
            frames.check_frame(kind, number, length)
            if kind == frames.DATA:
                self._on_data(flags, number, data[start:at])
            elif kind in (frames.HEADERS, frames.CONTINUATION):
                self._on_headers(kind, flags, number, data[start:at])
            else:
                self._on_control(kind, flags, number, data[start:at])
        self._rest = data[at:]

    def _on_data(self, flags: int, number: int, payload: bytes) -> None:
        size = len(payload)
        self._uncredited += size
        if self._uncredited > frames.WINDOW_MAX // 2:
            self._out.append(frames.window_update_frame(0, self._uncredited))
            self._uncredited = 0
        call = self._calls.get(number)
        if call is None:
            return  # the call was canceled
        call.receive(frames.unpadded(payload) if flags & frames.PADDED else payload, size)
        if flags & frames.END_STREAM:
            self._end(call, Status(Code.INTERNAL, "the stream ended without a status"))
            return
        self.give_credit(call)
        if call.messages:
            call.on_change()

    def _on_headers(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        if kind == frames.HEADERS:
            self._ends_with_block = bool(flags & frames.END_STREAM)
            payload = frames.unpadded(payload) if flags & frames.PADDED else payload
            if flags & frames.PRIORITY_FLAG:
                payload = frames.without_priority(number, payload)
        self._block += payload
        if len(self._block) > _HEADERS_BYTES_MAX:
            raise ProtocolError("too many headers")
        if not flags & frames.END_HEADERS:
            return
        block, self._block = self._block, b""
        # Decode the blocks of finished calls too, to keep the HPACK dynamic table in sync.
        status = self._decoder.status(block, is_end=self._ends_with_block)
        call = self._calls.get(number)
        if call is None or status is None:
            return
        if not call.has_sent_all:
            self._out.append(frames.rst_stream_frame(number, ErrorCode.NO_ERROR))
        self._end(call, status)

    def _on_control(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        if kind == frames.SETTINGS and not flags & frames.ACK:
            self._on_settings(payload)
        elif kind == frames.PING and not flags & frames.ACK:
            self._out.append(frames.ping_frame(payload, is_ack=True))
        elif kind == frames.WINDOW_UPDATE:
            increment = int.from_bytes(payload, "big") & frames.WINDOW_MAX
            if not number:
                self._window += increment
            elif number in self._calls:
                self._calls[number].window += increment
        elif kind == frames.RST_STREAM and number in self._calls:
            reason = int.from_bytes(payload, "big")
            code = next((to for reset, to in _RESETS.items() if reset == reason), Code.INTERNAL)
            text = f"RST_STREAM with error code {reason}"
            self._end(self._calls[number], Status(code, text))
        elif kind == frames.GOAWAY:
            self._go_away(int.from_bytes(payload[:4], "big") & frames.STREAM_ID_MASK)

    def _on_settings(self, payload: bytes) -> None:
        for name, value in frames.setting_values(payload):
            match name:
                case Setting.INITIAL_WINDOW_SIZE:
                    for call in self._calls.values():
                        call.window += value - self._call_window
                    self._call_window = value
                case Setting.MAX_FRAME_SIZE:
                    self._frame_bytes_max = value
                case Setting.MAX_CONCURRENT_STREAMS:
                    self._calls_max = value
                case Setting.HEADER_TABLE_SIZE:
                    self._encoder.set_table_size(value)
                case _:
                    pass
        self._out.append(frames.SETTINGS_ACK)
        self.is_open = True

    def _go_away(self, last_number: int) -> None:
        """Refuse new calls, and fail those above `last_number`, which were never processed."""
        self.is_closing = True
        for call in (*self._calls.values(), *self._waiting):
            if call.number > last_number or not call.number:
                self._end(
                    call, Status(Code.UNAVAILABLE, "there is no connection available: GOAWAY")
                )


def _no_op() -> None:
    """The callback of a finished call: does nothing."""


def request_fields(
    path: str, endpoint: Endpoint, timeout_s: float | None, metadata: Metadata
) -> Fields:
    """Return the HTTP/2 request headers of a call."""
    timeout_ms = 0 if timeout_s is None else max(round(min(timeout_s * 1000, _TIMEOUT_MS_MAX)), 1)
    return _request_fields(path, endpoint, timeout_ms, metadata)


@lru_cache(_BLOCKS_MAX)
def _request_fields(path: str, endpoint: Endpoint, timeout_ms: int, metadata: Metadata) -> Fields:
    fields: list[tuple[str, str | bytes]] = [
        (":method", "POST"),
        (":scheme", "https" if endpoint.is_tls else "http"),
        (":path", path),
        (":authority", endpoint.target if endpoint.path is None else "localhost"),
        ("te", "trailers"),
        ("content-type", "application/grpc"),
    ]
    if timeout_ms:
        fields.append(("grpc-timeout", f"{timeout_ms}m"))
    return tuple(
        (name.encode(), value.encode() if isinstance(value, str) else value)
        for name, value in (*fields, *metadata)
    )


def _status(fields: dict[str, str], *, is_end: bool) -> Status | None:
    """Return the final status in a header block, or None for the initial response headers."""
    http_status = fields.get(":status", "200")
    if http_status != "200":
        text = f"unexpected HTTP status code received from server: {http_status}"
        return Status(_HTTP_STATUSES.get(http_status, Code.UNKNOWN), text)
    if not is_end:
        return None
    try:
        return Status(Code(int(fields["grpc-status"])), unquote(fields.get("grpc-message", "")))
    except (KeyError, ValueError):
        return Status(Code.UNKNOWN, "the stream ended without a status")
