"""Splits a connection's bytes into responses, and checks the gRPC status of each.

A server under load repeats the same few frames: identical header blocks once its HPACK table has
settled, and DATA frames of a few lengths. The reader parses frame by frame until it has learned
them, then matches many responses with one regular expression, which is far cheaper. If lengths vary
or the messages are needed, it matches one whole response at a time. Anything that does not match
exactly falls back to frame-by-frame parsing.
"""

import re
import struct
from collections.abc import Callable
from functools import cache
from typing import NamedTuple

import hpack

from kvstore_bench.drivers import LoadFailed
from kvstore_bench.drivers.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_HEADER_BYTES,
    HEADERS,
    MESSAGE_PREFIX_BYTES,
    PADDED,
    PRIORITY,
    header,
)

_LENGTHS_MAX = 16
_STREAM = b"(.{4})"
_struct = cache(struct.Struct)
_unpack_header = struct.Struct(">HBBB").unpack_from

Control = Callable[[int, int, int, bytes], None]
"""Handles a frame other than HEADERS or DATA: type, flags, stream id, payload."""


class _Headers(NamedTuple):
    """A HEADERS frame that the server repeats, without its stream id."""

    header: bytes
    block: bytes

    @property
    def alone(self) -> struct.Struct:
        """Unpacks the frame into header, stream id and block."""
        return _struct(f">5s4s{len(self.block)}s")

    @property
    def with_data_header(self) -> struct.Struct:
        """Unpacks header and block, then the next frame's length and type, flags and stream id."""
        return _struct(f">5s4x{len(self.block)}sIB4s")


class _Runs(NamedTuple):
    """Regular expressions for responses that have only a few distinct lengths."""

    run: re.Pattern[bytes]
    """Group 1 is a run of complete responses; headers of further responses may follow."""
    response: re.Pattern[bytes]
    """Matches one response; group 1 is its stream id."""


class ResponseReader:
    """The receiving side of a connection with unary calls."""

    def __init__(self, control: Control, *, keeps_responses: bool = False) -> None:
        self.responses: list[bytes] = []
        """With `keeps_responses`, the messages of the calls that the last `feed` completed."""
        self._control = control
        self._keeps_responses = keeps_responses
        self._parts: dict[bytes, bytes] = {}
        self._rest = b""
        self._decoder = hpack.Decoder()
        self._statuses: dict[bytes, str | None] = {}
        self._lengths: set[int] = set()
        self._runs: _Runs | None = None
        self._first: _Headers | None = None
        self._last: _Headers | None = None

    def feed(self, data: bytes) -> list[bytes]:
        """Return the ids of the streams that completed, as four bytes each.

        Raises:
            LoadFailed: a call failed, or a frame is unexpected.
        """
        if self._rest:
            data = self._rest + data
        position, end = 0, len(data)
        ended: list[bytes] = []
        self.responses.clear()
        while True:
            position = self._take_known(data, position, ended)
            if end - position < FRAME_HEADER_BYTES:
                break
            high, low, kind, flags = _unpack_header(data, position)
            start = position + FRAME_HEADER_BYTES
            after = start + (high << 8 | low)
            if after > end:
                break
            stream = data[position + 5 : start]
            if kind == DATA:
                self._take_data(flags, stream, data[start:after])
            elif kind != HEADERS:
                self._control(kind, flags, int.from_bytes(stream, "big"), data[start:after])
            elif self._is_trailer(flags, data[start:after]):
                ended.append(stream)
                if self._keeps_responses:
                    self.responses.append(self._parts.pop(stream)[MESSAGE_PREFIX_BYTES:])
            position = after
        self._rest = data[position:]
        return ended

    def _take_known(self, data: bytes, position: int, ended: list[bytes]) -> int:
        """Consume responses from `position` on, as long as they consist of known frames."""
        if self._runs is not None:
            run = self._runs.run.match(data, position)
            assert run is not None, "it may be empty"
            if run.end() > position:
                ended += self._runs.response.findall(data, position, run.end(1))
            return run.end()
        if self._first is not None and self._last is not None:
            return self._take_whole(data, position, ended, self._first, self._last)
        return position

    def _take_whole(
        self, data: bytes, position: int, ended: list[bytes], first: _Headers, last: _Headers
    ) -> int:
        """Consume responses that consist of headers, one DATA frame and trailers.

        Return the position of the first response that does not.
        """
        opening, closing, end = first.with_data_header, last.alone, len(data)
        while (start := position + opening.size) <= end:
            lead, block, length_kind, flags, stream = opening.unpack_from(data, position)
            after = start + (length_kind >> 8)
            if (lead, block) != first or length_kind & 0xFF != DATA or flags:
                break
            if after + closing.size > end:
                break
            lead, same_stream, block = closing.unpack_from(data, after)
            if (lead, block) != last or same_stream != stream:
                break
            ended.append(stream)
            if self._keeps_responses:
                self.responses.append(data[start + MESSAGE_PREFIX_BYTES : after])
            position = after + closing.size
        return position

    def _take_data(self, flags: int, stream: bytes, payload: bytes) -> None:
        if flags & PADDED:
            raise LoadFailed("a padded frame")
        if self._keeps_responses:
            self._parts[stream] = self._parts.get(stream, b"") + payload
        elif len(payload) not in self._lengths and len(self._lengths) <= _LENGTHS_MAX:
            self._lengths.add(len(payload))
            self._learn()

    def _is_trailer(self, flags: int, block: bytes) -> bool:
        if not flags & END_HEADERS or flags & (PADDED | PRIORITY):
            raise LoadFailed(f"header flags {flags:#x}")
        status = self._statuses[block] if block in self._statuses else self._decoded(block)
        if not flags & END_STREAM:
            return False
        if status != "0":
            raise LoadFailed(f"grpc-status {status}: {self._decoder.decode(block)}")
        return True

    def _decoded(self, block: bytes) -> str | None:
        """Return a block's grpc-status, and cache it unless the block changes the HPACK table."""
        table = self._decoder.header_table
        before = (table.maxsize, len(table.dynamic_entries), *list(table.dynamic_entries)[:1])
        fields: dict[str | bytes, str | bytes] = dict(self._decoder.decode(block))
        after = (table.maxsize, len(table.dynamic_entries), *list(table.dynamic_entries)[:1])
        field = fields.get("grpc-status")
        status = field if isinstance(field, str) else None
        if before == after:
            self._statuses[block] = status
        else:
            self._statuses.clear()
        self._learn()
        return status

    def _learn(self) -> None:
        """Build the patterns for complete responses, once enough frames are known."""
        self._runs = self._first = self._last = None
        first = next((block for block, status in self._statuses.items() if status is None), None)
        last = next((block for block, status in self._statuses.items() if status == "0"), None)
        if first is None or last is None:
            return
        self._first = _Headers(header(HEADERS, END_HEADERS, len(first)), first)
        self._last = _Headers(header(HEADERS, END_HEADERS | END_STREAM, len(last)), last)
        if not self._keeps_responses and 0 < len(self._lengths) <= _LENGTHS_MAX:
            self._runs = _runs(self._first, self._last, self._lengths)


def _runs(first: _Headers, last: _Headers, lengths: set[int]) -> _Runs:
    headers = re.escape(first.header) + b".{4}" + re.escape(first.block)
    data = b"|".join(re.escape(header(DATA, 0, size)) + b".{%d}" % (4 + size) for size in lengths)
    trailer = re.escape(last.header) + _STREAM + re.escape(last.block)
    response = b"(?:" + headers + b")*(?:" + data + b")" + trailer
    run = b"((?:" + response.replace(_STREAM, b".{4}") + b")*)(?:" + headers + b")*"
    return _Runs(re.compile(run, re.DOTALL), re.compile(response, re.DOTALL))
