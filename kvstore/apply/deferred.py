"""Serializes the parts of a response in slices, with bounded memory.

Applying a request does not execute its ranges. It records them as `DeferredRead`s, and the member
whose client is waiting reads them from a view afterwards: the MVCC history shows what each range
would have seen. Responses to reads consist of the same parts.

A protobuf message starts with its size, so there are two passes. `measure` reads all ranges and
keeps the first bytes, and only sizes the others; `pieces` reads those while the response is sent.
A range resumes after the keys that were kept, or from its start if its scan cannot say where.
"""

from collections.abc import Generator, Sequence
from dataclasses import replace
from typing import Final

from kvstore.apply.reply import END, DeferredRead, Part, range_tail, tag_of
from kvstore.apply.slicing import Sliced, SliceMeter
from kvstore.backend.backend import SLICE, SLICE_BYTES
from kvstore.base.key_range import KeyRange
from kvstore.mvcc import Handoff, RangeSlices, RangeTail, ReadView
from kvstore.mvcc.selection import Output
from kvstore.wire.protobuf import WireType, encode_varint

MESSAGE_BYTES_MAX: Final = 2**31 - 1
"""The largest message that grpc-go servers send by default."""
_SINGLE_READ_RECORDS: Final = 4
"""Starting a range costs about as much as visiting this many records."""


class MeasuredBody:
    """A response body whose size is known once `measure` has finished."""

    def __init__(
        self, view: ReadView | None, kept_bytes_max: int, handoff: Handoff | None = None
    ) -> None:
        """Keep up to `kept_bytes_max` of range results. `view` may be None if no part is a read."""
        self.size_bytes = 0
        """The size so far. Measuring stops early above `MESSAGE_BYTES_MAX`."""
        self.kept: list[bytes | DeferredRead] = []
        """The body in order; a `DeferredRead` takes the place of keys that were not kept."""
        self.is_whole = True
        """Whether `kept` holds bytes only."""
        self._view = view
        self._handoff = handoff
        self._kept_bytes_max = kept_bytes_max
        self._spare_bytes = kept_bytes_max
        self._meter = SliceMeter()

    def measure(self, parts: Sequence[Part]) -> Sliced[None]:
        """Read the ranges in `parts`, and compute the sizes of the enclosing messages."""
        # For each open message: the index of its tag and size, its field number, its offset.
        open_messages: list[tuple[int, int, int]] = []
        for part in parts:
            if isinstance(part, bytes):
                self._add(part)
            elif isinstance(part, DeferredRead):
                yield from self._measure_read(part)
            elif part == END:
                place, number, start = open_messages.pop()
                tag = encode_varint(number << 3 | WireType.LENGTH_DELIMITED)
                prefix = tag + encode_varint(self.size_bytes - start)
                self.kept[place] = prefix
                self.size_bytes += len(prefix)
            else:
                open_messages.append((len(self.kept), part, self.size_bytes))
                self.kept.append(b"")
            if self.size_bytes > MESSAGE_BYTES_MAX:
                return
            if self._meter.is_full():
                yield

    def whole(self) -> bytes:
        """Return the body, which must have been kept completely."""
        assert self.is_whole
        return b"".join([piece for piece in self.kept if isinstance(piece, bytes)])

    def pieces(self) -> Generator[bytes, None, None]:
        """Yield the body in pieces; each piece is one slice of work and may be empty."""
        waiting: list[bytes] = []
        kept, self.kept = self.kept[::-1], []
        while kept:
            part = kept.pop()
            if isinstance(part, bytes):
                waiting.append(part)
                if not self._meter.is_full(1, len(part)):
                    continue
            yield b"".join(waiting)
            waiting = []
            if isinstance(part, DeferredRead):
                output = Output(tag_of(part.field), self._handoff)
                output.slice_bytes = _slice_bytes(self._kept_bytes_max)
                output.has_tail = part.has_tail
                for parts in self._slices(part, output):
                    yield b"".join(parts)
        yield b"".join(waiting)

    def _measure_read(self, read: DeferredRead) -> Sliced[None]:
        output = Output(tag_of(read.field), self._handoff)
        slices = self._slices(read, output)
        # A slice of any other range may have skipped many records.
        is_lookup = read.query.keys.is_single and read.query.revision <= 0
        read_bytes = 0
        # The last point from which the range can resume, and what has been kept up to there.
        rest: tuple[KeyRange, int] | None = None
        kept_pieces, kept_bytes = len(self.kept), 0
        while self.size_bytes <= MESSAGE_BYTES_MAX:
            try:
                piece = b"".join(next(slices))
            except StopIteration as stop:
                tail: RangeTail = stop.value
                self._spare_bytes -= kept_bytes if output.is_sizing else read_bytes
                if read.has_tail:
                    self._add(range_tail(tail.count, more=tail.more))
                return
            piece_bytes, output.sized_bytes = len(piece) + output.sized_bytes, 0
            self.size_bytes += piece_bytes
            read_bytes += piece_bytes
            if read_bytes <= self._spare_bytes:
                if piece:
                    self.kept.append(piece)
                if output.rest is not None:
                    rest, kept_pieces, kept_bytes = output.rest, len(self.kept), read_bytes
            elif not output.is_sizing:
                self.kept[kept_pieces:] = [read if rest is None else _rest_of(read, *rest)]
                self.is_whole = False
                output.is_sizing = True
            if self._meter.is_full(_SINGLE_READ_RECORDS if is_lookup else SLICE, len(piece)):
                yield

    def _slices(self, read: DeferredRead, output: Output) -> RangeSlices:
        assert self._view is not None, "a deferred read without a view"
        if read.is_checked:
            return self._view.checked_range_slices(read.query, output)
        return self._view.range_slices(read.query, output)

    def _add(self, piece: bytes) -> None:
        self.kept.append(piece)
        self.size_bytes += len(piece)


def _slice_bytes(kept_bytes_max: int) -> int:
    """Longer slices take fewer thread switches and branch reads, and the kept bytes make room."""
    return max(SLICE_BYTES, kept_bytes_max // 8)


def _rest_of(read: DeferredRead, keys: KeyRange, passed: int) -> DeferredRead:
    """Return the read of `keys`, which follow the `passed` keys that `read` has returned."""
    limit = read.query.limit
    assert not 0 < limit <= passed, "nothing is left to read"
    query = replace(read.query, keys=keys, limit=max(limit - passed, 0))
    return DeferredRead(query, read.field, has_tail=False, is_checked=True)
