"""The fast path of a connection: requests whose bodies are one frame each are served together.

A client under load sends the same request again and again: frames that begin alike, with stream ids
that go up by two. Such runs are cut by one struct each, and every check of the plain way is made at
their first frame, or frame by frame.
"""

from collections.abc import Callable, Iterable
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
    FRAME_HEAD_BYTES,
    FRAME_START_BYTES,
    HEADERS,
    STREAM_ID_MASK,
    unpack_frame_head,
)
from kvstore.wire.http2.header_encoder import RawField
from kvstore.wire.http2.request_head import RequestHead
from kvstore.wire.http2.sender import Sender
from kvstore.wire.http2.stream import Stream
from kvstore.wire.http2.stream_ids import StreamIds

_Pair = tuple[bytes, int, bytes, bytes, int, bytes]
"""Start, stream id and payload of a HEADERS frame, and the same of a DATA frame."""
_PairStart = tuple[bytes, int, bytes, int, int, int]
"""Start, stream id and payload of a HEADERS frame, and the head of the next frame."""


class FastConnection(ServerConnection):
    """A connection that takes requests in one piece together, if their head has `serve_whole`."""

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
        self._whole = WholeRequests(
            self.sender, self._ids, streams_max=limits.concurrent_streams_max
        )
        self._unsent_max = limits.connection_unsent_bytes_max

    def _receive_frames(self, data: bytes, end: int) -> int:  # noqa: C901, PLR0912, PLR0915
        """Take every whole frame; return the position after the last.

        HEADERS with a known block and DATA with a whole body are taken here. They need not be
        neighbours, since clients under load send many HEADERS first. Whole requests with the same
        head are served together, before any other frame is looked at. Every other frame, and one
        that fails a check here, takes the plain way.
        """
        streams = self._streams
        blocks = self._blocks
        heads = blocks.heads
        decoder = blocks.decoder
        ids = self._ids
        sender = self.sender
        whole = self._whole
        position = opened = 0
        opened_to = -1
        while end - position >= FRAME_HEAD_BYTES:
            length_kind, flags, stream_id = unpack_frame_head(data, position)
            start = position + FRAME_HEAD_BYTES
            stop = start + (length_kind >> 8)
            if stop - start > FRAME_BYTES_MAX:
                whole.serve()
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
                    if head is not whole.head:
                        whole.turn_to(head)
                    before = len(whole.bodies)
                    whole.streams.append(stream)
                    whole.bodies.append(data[start:stop])
                    frames_bytes = FRAME_HEAD_BYTES  # of a request, without its body
                    if opened_to == first and stream_id == ids.last:  # by the frame before
                        frames_bytes += first - opened
                        if _begin_alike(data, opened, stop):
                            position = whole.take_pairs(data, opened, first, stop, end)
                    elif _begin_alike(data, first, stop):
                        position = whole.take_run(data, first, stop, end)
                    more = len(whole.bodies) - before - 1
                    self._unacknowledged_bytes += position - start - more * frames_bytes
                    if self._unacknowledged_bytes >= CONNECTION_WINDOW // 2:
                        self._acknowledge()
                    continue
            elif kind == HEADERS and flags == END_HEADERS and not blocks.is_unfinished:
                known = heads.get(data[start:stop])
                if (
                    known is not None
                    and known[0] == decoder.version
                    and (head := known[1]).serve_whole is not None
                    # If the stream may not be opened, the plain way says why not.
                    and stream_id > ids.last
                    and stream_id & 0x8000_0001 == 1
                    and self.accepts_streams
                    and len(streams) < whole.streams_max
                    and sender.queued_bytes <= self._unsent_max
                ):
                    ids.open(stream_id)
                    stream = Stream(stream_id, sender.initial_window)
                    if head.content_length is not None:
                        stream.content_length = head.content_length
                    stream.head = head
                    streams[stream_id] = stream
                    opened, opened_to = first, stop
                    if _begin_alike(data, first, stop):
                        position = whole.open_run(data, first, stop, end, head)
                    continue
            whole.serve()
            self._receive_frame(kind, flags, stream_id & STREAM_ID_MASK, data[start:stop])
        whole.serve()
        return position

    def _begin(self, stream: Stream, head: RequestHead, *, is_end: bool) -> None:
        if head.serve_whole is None or is_end:
            super()._begin(stream, head, is_end=is_end)
        else:
            stream.head = head  # until the first part of the body has come

    def _deliver(self, stream: Stream, payload: bytes, *, is_end: bool) -> None:
        if stream.head is not None:  # the body comes in pieces, or not at all
            stream.consumer = self._requests.open(stream, stream.head)
            stream.head = None
        super()._deliver(stream, payload, is_end=is_end)


class WholeRequests:
    """Whole requests with the same head, collected to be served together.

    A client that reads and writes at the same time sends both in turns. So reads are collected
    beside the other requests, which are served in the order in which they came.
    """

    __slots__ = ("_aside", "_ids", "_sender", "bodies", "head", "streams", "streams_max")

    def __init__(self, sender: Sender, ids: StreamIds, *, streams_max: int) -> None:
        self._sender = sender
        self._ids = ids
        self.streams_max = streams_max
        self.head: RequestHead | None = None
        self.streams: list[Stream] = []
        self.bodies: list[bytes] = []
        self._aside: tuple[RequestHead, list[Stream], list[bytes]] | None = None
        """The reads while other requests are collected, and the others while reads are."""

    def serve(self) -> None:
        """Serve the collected requests."""
        aside, self._aside = self._aside, None
        self._serve_present()
        if aside is not None:
            self.head, self.streams, self.bodies = aside
            self._serve_present()

    def turn_to(self, head: RequestHead) -> None:
        """Collect requests with this head from now on."""
        if self.head is not None and self.head.only_reads is not head.only_reads:
            present = self.head, self.streams, self.bodies
            if self._aside is None:
                self.head, self.streams, self.bodies = None, [], []
            else:
                self.head, self.streams, self.bodies = self._aside
            self._aside = present
        if self.head is not head:
            self._serve_present()
            self.head = head

    def _serve_present(self) -> None:
        if self.head is not None:
            head, streams, bodies = self.head, self.streams, self.bodies
            self.head, self.streams, self.bodies = None, [], []
            assert head.serve_whole is not None
            head.serve_whole(head, streams, bodies)

    def open_run(self, data: bytes, first: int, stop: int, end: int, head: RequestHead) -> int:
        """Go on opening streams while frames are like the one at [first, stop), HEADERS of `head`.

        Return the position after the last that could be taken.
        """
        ids, streams, window = self._ids, self._sender.streams, self._sender.initial_window
        length = head.content_length
        start, block = (
            data[first : first + FRAME_START_BYTES],
            data[first + FRAME_HEAD_BYTES : stop],
        )
        last, size = ids.last, stop - first
        end = min(end, stop + self._room() * size)
        for frame_start, stream_id, payload in _run(data, stop, size, end):
            if (
                frame_start != start
                or payload != block
                or stream_id != last + 2  # else ids have to be noted as skipped, or refused
            ):
                break
            last = stream_id
            stream = Stream(stream_id, window)
            if length is not None:
                stream.content_length = length
            stream.head = head
            streams[stream_id] = stream
        opened = (last - ids.last) // 2
        ids.last = last
        return stop + opened * size

    def take_run(self, data: bytes, first: int, stop: int, end: int) -> int:
        """Go on taking bodies while frames start like the one at [first, stop), the last body.

        Return the position after the last that could be taken.
        """
        streams, head = self._sender.streams, self.head
        start, position, size = data[first : first + FRAME_START_BYTES], stop, stop - first
        length = size - FRAME_HEAD_BYTES
        for frame_start, stream_id, body in _run(data, stop, size, end):
            if (
                frame_start != start
                or (stream := streams.get(stream_id)) is None
                or stream.head is not head
                or (stream.content_length is not None and stream.content_length != length)
            ):
                break
            stream.head = None
            stream.is_remote_closed = True
            self.streams.append(stream)
            self.bodies.append(body)
            position += size
        return position

    def take_pairs(self, data: bytes, first: int, between: int, stop: int, end: int) -> int:
        """Go on opening and taking while frames are like the two at [first, between, stop).

        Those are the HEADERS and the whole body of the last request. Return the position after the
        last pair that could be taken.
        """
        if not _begin_alike(data, between, stop + between - first):
            return self._take_unequal_pairs(data, first, between, stop, end)
        body_start = data[between : between + FRAME_START_BYTES]
        ids, streams, window = self._ids, self._sender.streams, self._sender.initial_window
        head, length = self.head, stop - between - FRAME_HEAD_BYTES
        assert head is not None
        opening = data[first : first + FRAME_START_BYTES]
        block = data[first + FRAME_HEAD_BYTES : between]
        last, size = ids.last, stop - first
        pairs = _pairs_of(between - first - FRAME_HEAD_BYTES, length)
        end = min(end, stop + self._room() * size)
        for start, stream_id, same_block, second, same_id, body in pairs(
            memoryview(data)[stop : end - (end - stop) % size]
        ):
            if (
                start != opening
                or same_block != block
                or second != body_start
                or same_id != stream_id
                or stream_id != last + 2
            ):
                break
            last = stream_id
            streams[stream_id] = stream = Stream(stream_id, window, is_remote_closed=True)
            self.streams.append(stream)
            self.bodies.append(body)
        opened = (last - ids.last) // 2
        ids.last = last
        return stop + opened * size

    def _take_unequal_pairs(
        self, data: bytes, first: int, between: int, stop: int, end: int
    ) -> int:
        """Do as `take_pairs` does, for bodies of any length."""
        ids, streams, window = self._ids, self._sender.streams, self._sender.initial_window
        head = self.head
        assert head is not None
        opening = data[first : first + FRAME_START_BYTES]
        block = data[first + FRAME_HEAD_BYTES : between]
        unpack, size = _pair_of(len(block)), between - first + FRAME_HEAD_BYTES
        for _ in range(self._room()):
            body = stop + size
            if body > end:
                break
            start, stream_id, same_block, length_kind, flags, same_id = unpack(data, stop)
            length = length_kind >> 8
            if (
                start != opening
                or same_block != block
                or length_kind & 0xFF != DATA
                or flags != END_STREAM
                or same_id != stream_id
                or stream_id != ids.last + 2
                or body + length > end
                or length > FRAME_BYTES_MAX
                or (head.content_length is not None and head.content_length != length)
            ):
                break
            ids.last = stream_id
            streams[stream_id] = stream = Stream(stream_id, window, is_remote_closed=True)
            self.streams.append(stream)
            stop = body + length
            self.bodies.append(data[body:stop])
        return stop

    def _room(self) -> int:
        """Return how many streams may be opened in a row."""
        ids_left = (STREAM_ID_MASK - self._ids.last) // 2
        return min(self.streams_max - len(self._sender.streams), ids_left)


def _begin_alike(data: bytes, one: int, other: int) -> bool:
    """Whether the frames at these positions have the same length, kind and flags."""
    return data[one : one + FRAME_START_BYTES] == data[other : other + FRAME_START_BYTES]


def _run(data: bytes, position: int, size: int, end: int) -> Iterable[tuple[bytes, int, bytes]]:
    """Cut [position, end) as if it were frames of `size` bytes each, the last one left out if cut.

    Yields (start, stream id, payload). Where another `start` comes up, the cut is wrong from there.
    """
    frames = _frames_of(size - FRAME_HEAD_BYTES)
    return frames.iter_unpack(memoryview(data)[position : end - (end - position) % size])


@lru_cache(1024)
def _frames_of(length: int) -> Struct:
    return Struct(f">{FRAME_START_BYTES}sI{length}s")


@lru_cache(1024)
def _pairs_of(block_length: int, body_length: int) -> Callable[[memoryview], Iterable[_Pair]]:
    start = f"{FRAME_START_BYTES}sI"
    return Struct(f">{start}{block_length}s{start}{body_length}s").iter_unpack


@lru_cache(1024)
def _pair_of(block_length: int) -> Callable[[bytes, int], _PairStart]:
    """Return what reads a HEADERS frame and the head of the next frame."""
    return Struct(f">{FRAME_START_BYTES}sI{block_length}sIBI").unpack_from
