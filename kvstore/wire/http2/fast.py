"""Fast path: batches requests that have the same head and a single-frame body.

A client under load repeats the same call. Such requests need no per-stream consumers, and skip
header decoding if their blocks are identical. Any frame that fails a check here takes the slow
path in `ServerConnection`, which reports the error.
"""

from collections.abc import Callable
from functools import lru_cache
from struct import Struct

from kvstore.base.limits import Limits
from kvstore.wire.http2.connection import CONNECTION_WINDOW, Requests, ServerConnection
from kvstore.wire.http2.errors import ConnectionFailed, ErrorCode
from kvstore.wire.http2.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    FRAME_HEADER_BYTES,
    HEADERS,
    STREAM_ID_MASK,
    unpack_frame_header,
)
from kvstore.wire.http2.header_encoder import RawField
from kvstore.wire.http2.request_head import RequestHead
from kvstore.wire.http2.sender import Sender
from kvstore.wire.http2.stream import Stream


class FastConnection(ServerConnection):
    """A connection that batches complete requests whose head has `serve_batch`."""

    def __init__(  # noqa: PLR0913 - as in ServerConnection
        self,
        requests_of: Callable[[Sender], Requests],
        *,
        limits: Limits,
        frequent: tuple[RawField, ...],
        wake: Callable[[], None],
        throttle: Callable[[], None],
        now: float,
    ) -> None:
        super().__init__(
            requests_of, limits=limits, frequent=frequent, wake=wake, throttle=throttle, now=now
        )
        self._batch = RequestBatch()
        self._streams_max = limits.concurrent_streams_max
        self._unsent_max = limits.connection_unsent_bytes_max

    def _receive_frames(self, data: bytes, end: int) -> int:  # noqa: C901, PLR0912
        """Process every complete frame; return the position after the last one.

        A request's HEADERS and DATA need not be adjacent, since clients under load send many
        HEADERS first. The batch is dispatched before any frame takes the slow path.
        """
        streams, blocks, ids = self._streams, self._blocks, self._ids
        sender, batch, heads, decoder = self.sender, self._batch, blocks.heads, blocks.decoder
        position = 0
        headers_start = headers_stop = -1
        while end - position >= FRAME_HEADER_BYTES:
            length_kind, flags, stream_id = unpack_frame_header(data, position)
            start = position + FRAME_HEADER_BYTES
            stop = start + (length_kind >> 8)
            if stop - start > FRAME_BYTES_MAX:
                batch.serve()
                raise ConnectionFailed(ErrorCode.FRAME_SIZE_ERROR, "frame too long")
            if stop > end:
                break
            first, position = position, stop
            kind = length_kind & 0xFF
            if kind == DATA and flags == END_STREAM and not blocks.is_unfinished:
                stream = streams.get(stream_id)
                if (
                    stream is not None
                    and (head := stream.head) is not None
                    and (stream.content_length is None or stream.content_length == stop - start)
                ):
                    stream.head = None
                    stream.is_remote_closed = True
                    if head is not batch.head:
                        batch.switch_to(head)
                    batch.streams.append(stream)
                    batch.bodies.append(data[start:stop])
                    self._unacknowledged_bytes += stop - start
                    if first == headers_stop and stream_id == ids.last:
                        block = data[headers_start:first]
                        position = self._receive_run(data, stop, end, block, head, stream.timeout)
                    if self._unacknowledged_bytes >= CONNECTION_WINDOW // 2:
                        self._acknowledge()
                    continue
            elif (
                kind == HEADERS
                and flags == END_HEADERS
                and not blocks.is_unfinished
                and stream_id > ids.last
                and stream_id & 0x8000_0001 == 1
                and self.is_ready
                and self.accepts_streams
                and len(streams) < self._streams_max
                and sender.queued_bytes <= self._unsent_max
            ):
                known = heads.get(data[start:stop])
                if known is None or known[0] != decoder.version:
                    self._open_beside_batch(stream_id, data[start:stop])
                    continue
                if (head := known[1]).serve_batch is not None:
                    if stream_id == ids.last + 2:  # no id was skipped
                        ids.last = stream_id
                    else:
                        ids.open(stream_id)
                    streams[stream_id] = stream = Stream(stream_id, sender.initial_window)
                    stream.content_length = head.content_length
                    stream.head, stream.timeout = head, known[2]
                    headers_start, headers_stop = start, stop
                    continue
            batch.serve()
            self._receive_frame(kind, flags, stream_id & STREAM_ID_MASK, data[start:stop])
        batch.serve()
        return position

    def _open_beside_batch(self, stream_id: int, block: bytes) -> None:
        """Open a stream whose block is not cached. Its request may still join the batch."""
        try:
            self._open(stream_id, block, is_end=False)
        except ConnectionFailed:
            self._batch.serve()
            raise

    def _receive_run(  # noqa: PLR0913, PLR0917
        self, data: bytes, position: int, end: int, block: bytes, head: RequestHead, timeout: str
    ) -> int:
        """Batch consecutive HEADERS and DATA pairs that repeat `block`; return the next position.

        The request before `position` has this block, and has passed the connection-wide checks.
        """
        ids, streams, batch = self._ids, self._streams, self._batch
        window, content_length = self.sender.initial_window, head.content_length
        unpack = _pair_unpacker(len(block))
        headers_length_kind = len(block) << 8 | HEADERS
        body_offset = len(block) + 2 * FRAME_HEADER_BYTES
        for _ in range(min(self._streams_max - len(streams), (STREAM_ID_MASK - ids.last) // 2)):
            body = position + body_offset
            if body > end:
                break
            first, first_flags, stream_id, same_block, second, flags, same_id = unpack(
                data, position
            )
            length = second >> 8
            if (
                first != headers_length_kind
                or first_flags != END_HEADERS
                or stream_id != ids.last + 2
                or same_block != block
                or second & 0xFF != DATA
                or flags != END_STREAM
                or same_id != stream_id
                or length > FRAME_BYTES_MAX
                or body + length > end
                or (content_length is not None and content_length != length)
            ):
                break
            ids.last = stream_id
            streams[stream_id] = stream = Stream(stream_id, window, is_remote_closed=True)
            stream.timeout = timeout
            position = body + length
            batch.streams.append(stream)
            batch.bodies.append(data[body:position])
            self._unacknowledged_bytes += length
        return position

    def _begin(self, stream: Stream, head: RequestHead, *, is_end: bool) -> None:
        if head.serve_batch is None or is_end:
            self._batch.serve()
            super()._begin(stream, head, is_end=is_end)
        else:
            stream.head = head  # no consumer until the body arrives

    def _deliver(self, stream: Stream, payload: bytes, *, is_end: bool) -> None:
        if stream.head is not None:  # the body is not a single unpadded DATA frame
            stream.consumer = self._requests.open(stream, stream.head)
            stream.head = None
        super()._deliver(stream, payload, is_end=is_end)


class RequestBatch:
    """Complete requests with the same head, collected to be dispatched together.

    A client that both reads and writes interleaves the two, so reads are batched separately.
    All other requests are dispatched in arrival order.
    """

    __slots__ = ("_other", "bodies", "head", "streams")

    def __init__(self) -> None:
        self.head: RequestHead | None = None
        self.streams: list[Stream] = []
        self.bodies: list[bytes] = []
        self._other: tuple[RequestHead, list[Stream], list[bytes]] | None = None
        """The batch of reads while writes are being collected, and vice versa."""

    def serve(self) -> None:
        """Dispatch all collected requests."""
        other, self._other = self._other, None
        self._serve_current()
        if other is not None:
            self.head, self.streams, self.bodies = other
            self._serve_current()

    def switch_to(self, head: RequestHead) -> None:
        """Start collecting requests with `head`."""
        if self.head is not None and self.head.only_reads is not head.only_reads:
            current = self.head, self.streams, self.bodies
            if self._other is None:
                self.head, self.streams, self.bodies = None, [], []
            else:
                self.head, self.streams, self.bodies = self._other
            self._other = current
        if self.head is not head:
            self._serve_current()
            self.head = head

    def _serve_current(self) -> None:
        if self.head is not None:
            head, streams, bodies = self.head, self.streams, self.bodies
            self.head, self.streams, self.bodies = None, [], []
            assert head.serve_batch is not None
            head.serve_batch(head, streams, bodies)


@lru_cache(1024)
def _pair_unpacker(
    block_bytes: int,
) -> Callable[[bytes, int], tuple[int, int, int, bytes, int, int, int]]:
    """Return a function that unpacks a whole HEADERS frame and the header of the next frame."""
    return Struct(f">IBI{block_bytes}sIBI").unpack_from
