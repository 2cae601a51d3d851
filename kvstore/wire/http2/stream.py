"""The state of one HTTP/2 stream, and the interface that receives its request body."""

from collections import deque
from typing import Protocol

from kvstore.wire.http2.header_encoder import Fields
from kvstore.wire.http2.request_head import RequestHead


class Consumer(Protocol):
    """Receives the body of one request."""

    expects_end: bool
    """Whether more of the body is required; if so, a stalled stream is reset."""

    def data(self, payload: bytes) -> None:
        """Handle a chunk of the body, of any length."""
        ...

    def ended(self) -> None:
        """Handle the end of the body. May be the last call if the response has been sent."""
        ...

    def drained(self) -> None:
        """Resume sending: `queued_bytes` has fallen to the low-water mark."""
        ...

    def released(self) -> None:
        """Free any buffered body: either side has closed the stream.

        Not called if the response is sent immediately after the complete body has arrived.
        """
        ...

    def aborted(self) -> None:
        """Handle a reset by the peer or a lost connection. Always the last call."""
        ...


class Stream:
    """The state of one stream. Only the connection and its sender modify it, except `is_paused`.

    Invariants: it is in `sender.streams` exactly while `is_open`; `pending` is sent in order before
    `trailers`; `queued_bytes` is the size of `pending` minus `offset`.
    """

    # Class-level defaults make streams cheaper to create.
    is_open = True
    has_headers = False
    """Whether the response headers have been sent."""
    head: RequestHead | None = None
    """The request head, while the fast path waits for the body without a consumer."""
    timeout = ""
    """The `grpc-timeout`, if the head is shared with calls that have another."""
    content_length: int | None = None
    received_bytes = 0
    unacknowledged_bytes = 0
    is_paused = False
    """Whether WINDOW_UPDATEs are withheld, because the consumer cannot keep up."""
    pending: deque[bytes] | None = None
    offset = 0
    """Bytes of `pending[0]` that have been sent."""
    queued_bytes = 0
    trailers: Fields | None = None
    """The trailers that follow `pending`; `()` is a bare END_STREAM."""
    was_full = False
    stalled_since: float | None = None
    """When the request body stopped arriving; None if no more of it is expected."""

    def __init__(self, stream_id: int, window: int, *, is_remote_closed: bool = False) -> None:
        self.id = stream_id
        self.consumer: Consumer | None = None  # no class default: mypyc drops it for a Protocol
        self.window = window
        """The send window; negative if the peer has reduced its initial window."""
        self.is_remote_closed = is_remote_closed
        """Whether the peer has sent END_STREAM."""

    def has_wrong_length(self, *, is_end: bool) -> bool:
        """Whether the body received contradicts `content-length` (RFC 9113 §8.1.1)."""
        expected = self.content_length
        return expected is not None and (
            self.received_bytes > expected or (is_end and self.received_bytes < expected)
        )
