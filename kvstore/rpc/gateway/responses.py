"""Converts protobuf responses to JSON in slices, so that a large one does not block the loop.

Both input and output are streamed: a list is encoded while it is read, at the client's pace.
"""

import base64
from collections import deque
from collections.abc import Callable, Generator, Iterator
from typing import Final, cast

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from kvstore.base.limits import KIB, Limits
from kvstore.member.interfaces import Scheduler
from kvstore.rpc.gateway.message_text import MEMBERS
from kvstore.rpc.steps import Failed, step_soon
from kvstore.wire.http import Body
from kvstore.wire.pb.pool import is_repeated
from kvstore.wire.protobuf import WireType, decode_varint

SLICE_BYTES: Final = 8 * KIB
"""How much protobuf is converted in one call: at most about 500 keys, or 10 ms."""
_BASE64_BYTES: Final = 3 * 64 * KIB
"""A multiple of three, so that chunks need no base64 padding."""
_FIELD_HEAD_BYTES_MAX: Final = 15
_FIXED_BYTES: Final = {WireType.FIXED32: 4, WireType.FIXED64: 8}
_STEP_FIELDS: Final = 1000
_STEP_BYTES: Final = 256 * KIB
_DRAIN_MARK: Final = Limits().watch_unsent_bytes_max // 4
"""The wire layer calls `drained` only after a body has exceeded this many unsent bytes."""

Pieces = Iterator[str | None]
"""Chunks of JSON text; None means that more input is needed."""


class JsonWriter:
    """Writes messages to an HTTP body as JSON, in order; applies back-pressure to their source."""

    def __init__(
        self, body: Body, scheduler: Scheduler, drained: Callable[[], None], failed: Failed
    ) -> None:
        """`drained` is called when `unsent_bytes` is low again, and `failed` if a step raises."""
        self._body = body
        self._scheduler = scheduler
        self._drained = drained
        self._failed = failed
        self._input = _Input()
        self._queue: deque[Pieces] = deque()
        self._is_due = False
        self._is_ending = False
        self._is_closed = False
        self._was_full = False

    @property
    def unsent_bytes(self) -> int:
        """Bytes buffered here, plus the body's unsent bytes if they are blocking output."""
        in_body = self._body.unsent_bytes
        unsent = self._input.held_bytes + (in_body if in_body > _DRAIN_MARK else 0)
        self._was_full |= unsent > _DRAIN_MARK
        return unsent

    def text(self, text: str) -> None:
        """Queue literal text."""
        self._queue.append(iter((text,)))
        self.proceed()

    def message(self, kind: type[Message], size: int) -> None:
        """Queue a message whose `size` bytes are then passed to `write`."""
        self._queue.append(_object(self._input, kind, size))

    def write(self, data: bytes) -> None:
        """Accept the next bytes of the queued messages, split at any point."""
        if not self._is_closed:
            self._input.add(data)
            self.proceed()

    def end(self) -> None:
        """Finish the body after all queued output."""
        self._is_ending = True
        self.proceed()

    def abort(self, text: str) -> None:
        """Finish the body immediately with `text`; a partial message stays invalid JSON."""
        if not self._is_closed:
            self.close()
            self._body.write(text.encode())
            self._body.end()

    def close(self) -> None:
        """Discard all queued output and stop writing."""
        self._is_closed = True
        self._queue.clear()
        self._input = _Input()

    def proceed(self) -> None:
        """Schedule a step for the next loop iteration; call this when the body has drained."""
        if not self._is_due and not self._is_closed:
            self._is_due = True
            step_soon(self._scheduler, self._step, self._failed)

    def _step(self) -> None:
        self._is_due = False
        if self._is_closed or self._body.unsent_bytes > _DRAIN_MARK:
            return
        if text := self._encode():
            self._body.write(text.encode())
        if self._is_ending and not self._queue:
            self.close()
            self._body.end()
        elif self._was_full and self.unsent_bytes <= _DRAIN_MARK:
            self._was_full = False
            self._drained()

    def _encode(self) -> str:
        """Return the next slice of text; schedule another step if there is more."""
        pieces: list[str] = []
        fields = size = 0
        while self._queue:
            if fields >= _STEP_FIELDS or size >= _STEP_BYTES:
                self.proceed()
                break
            try:
                piece = next(self._queue[0])
            except StopIteration:
                self._queue.popleft()
                continue
            if piece is None:
                break
            pieces.append(piece)
            fields += 1 + piece.count(",")  # the cost depends on fields much more than on bytes
            size += len(piece)
        return "".join(pieces)


class _Input:
    """A byte queue that copies only the bytes that are read from it."""

    def __init__(self) -> None:
        self.held_bytes = 0
        self._pieces: deque[memoryview] = deque()

    def add(self, data: bytes) -> None:
        if data:
            self._pieces.append(memoryview(data))
            self.held_bytes += len(data)

    def take(self, size: int) -> Generator[None, None, bytes]:
        """Return the next `size` bytes; yields until they have arrived."""
        while self.held_bytes < size:
            yield None
        self.held_bytes -= size
        taken = []
        while size:
            piece = self._pieces.popleft()
            if len(piece) > size:
                self._pieces.appendleft(piece[size:])
                piece = piece[:size]
            taken.append(piece)
            size -= len(piece)
        return b"".join(taken)

    def put_back(self, data: bytes) -> None:
        if data:
            self._pieces.appendleft(memoryview(data))
            self.held_bytes += len(data)


class _Members:
    """Generates the punctuation of one JSON object, whose lists may span several slices."""

    def __init__(self) -> None:
        self._last: str | None = None
        self._is_list = False

    def before(self, name: str, *, is_list: bool) -> str:
        """Return the text that precedes a value of field `name`, or more items of its list."""
        if is_list and name == self._last:
            return ","
        separator = "{" if self._last is None else "]," if self._is_list else ","
        self._last, self._is_list = name, is_list
        return f'{separator}"{name}":{"[" if is_list else ""}'

    def end(self) -> str:
        return "{}" if self._last is None else "]}" if self._is_list else "}"


def _object(source: _Input, kind: type[Message], size: int) -> Pieces:
    """Yield the JSON of a message of `size` bytes, whose fields are in ascending order."""
    members = _Members()
    while size:
        window = yield from source.take(min(size, SLICE_BYTES + _FIELD_HEAD_BYTES_MAX))
        whole = size if len(window) == size else _whole_fields_bytes(window)
        if not whole:
            key, start = decode_varint(window, 0)
            length, start = decode_varint(window, start)
            field = kind.DESCRIPTOR.fields_by_number[key >> 3]
            if field.type in (FieldDescriptor.TYPE_MESSAGE, FieldDescriptor.TYPE_BYTES):
                source.put_back(window[start:])
                size -= start + length
                yield members.before(field.name, is_list=is_repeated(field))
                if field.message_type is None:
                    yield from _base64(source, length)
                else:
                    inner = GetMessageClass(cast("Descriptor", field.message_type))
                    yield from _object(source, inner, length)
                continue
            whole = start + length  # a long string, such as a name
            window += yield from source.take(max(0, whole - len(window)))
        source.put_back(window[whole:])
        size -= whole
        for field, value in kind.FromString(window[:whole]).ListFields():
            member = MEMBERS[field]
            yield members.before(member.name, is_list=member.is_list) + member.encode(value)
    yield members.end()


def _base64(source: _Input, size: int) -> Pieces:
    yield '"'
    for start in range(0, size, _BASE64_BYTES):
        data = yield from source.take(min(size - start, _BASE64_BYTES))
        yield base64.b64encode(data).decode()
    yield '"'


def _whole_fields_bytes(window: bytes) -> int:
    """Return the total size of the complete fields at the start of `window`."""
    end = 0
    while end < SLICE_BYTES:
        key, position = decode_varint(window, end)
        if key & 7 in _FIXED_BYTES:
            position += _FIXED_BYTES[key & 7]
        else:
            value, position = decode_varint(window, position)
            if key & 7 == WireType.LENGTH_DELIMITED:
                position += value
        if position > len(window):
            break
        end = position
    return end
