"""Converts messages to and from JSON by the rules of Go's protojson, which etcd's gateway uses.

Python's protobuf parser is too lenient: it drops non-base64 characters from a key, and keeps the
last value of a duplicate field. Both are rejected here, before they can write or delete anything.
"""

import binascii
import json
import re
import sys
from collections.abc import Callable, Generator, Iterator
from decimal import Decimal, InvalidOperation
from functools import lru_cache
from typing import NoReturn

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from kvstore.base.errors import TooManyOperations
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.pb.pool import is_repeated

SPACE = " \t\r\n"
"""JSON whitespace."""
_NUMBER = re.compile(r"-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?", re.ASCII)
_DIGITS_MAX = 20
"""The most digits that a 64-bit integer can have."""
_DEPTH_MAX = 90
"""The nesting limit for requests. Responses nest slightly deeper, and decoders allow 100 levels."""
_PADDING_MAX = 2
_EXCERPT_CHARS_MAX = 100
"""How many characters of an invalid value an error message quotes."""


class _Number(str):
    """A number's source text; its valid range depends on the field."""

    __slots__ = ()


def _no_number(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a valid JSON number")


_DECODER = json.JSONDecoder(
    object_pairs_hook=tuple, parse_int=_Number, parse_float=_Number, parse_constant=_no_number
)
"""An object becomes a tuple of its members, with duplicates. A class of ours is far slower."""
_ENCODER = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False)


def work_of(size: int) -> int:
    """Return the cost of parsing a value of `size` bytes; a short field costs 1."""
    return 1 + size // 1024


def read_message(
    text: str, position: int, message: Message, ops_max: int = sys.maxsize
) -> Generator[int, None, int]:
    """Parse the JSON object at `position` into `message`; return the position after it.

    Yields the cost of the work done at each point where the caller may pause.

    Raises:
        ValueError: the text is not JSON, or does not match the message type.
        TooManyOperations: a list of a transaction is longer than `ops_max`.
    """
    try:
        content, end = _DECODER.raw_decode(text, position)
        yield work_of(end - position)
        yield from _fill(message, content, 1, ops_max)
    except RecursionError as problem:
        raise ValueError("exceeded max recursion depth") from problem
    except json.JSONDecodeError as problem:
        raise ValueError(f"syntax error: {problem}") from problem
    return end


def dict_of(message: Message) -> dict[str, object]:
    """Return the fields that are set in `message`, as proto3 JSON values."""
    return json_format.MessageToDict(message, preserving_proto_field_name=True)


def json_text(value: object) -> str:
    """Encode `value` as compact JSON."""
    return _ENCODER.encode(value)


@lru_cache(None)
def _fields(message: Descriptor) -> dict[str, FieldDescriptor]:
    """Index a message's fields by both their proto name and their JSON name."""
    by_proto_name = {field.name: field for field in message.fields}
    return by_proto_name | {field.json_name: field for field in message.fields}


def _fill(message: Message, content: object, depth: int, ops_max: int) -> Iterator[int]:
    if depth > _DEPTH_MAX:
        raise ValueError("exceeded max recursion depth")
    if type(content) is not tuple:
        raise ValueError(f"unexpected token {_excerpt(content)}, an object is expected")
    for field, value in _set_fields(message, content):
        yield from _set(message, field, value, depth, ops_max)
        yield work_of(len(value) if type(value) is str else 0)


def _set_fields(
    message: Message, content: tuple[tuple[str, object], ...]
) -> Iterator[tuple[FieldDescriptor, object]]:
    """Yield the fields that an object sets, skipping unknown fields and null values."""
    fields = _fields(message.DESCRIPTOR)
    seen: set[str] = set()
    for name, value in content:
        field = fields.get(name)
        if field is None:
            continue
        if field.name in seen:
            raise ValueError(f'duplicate field "{name}"')
        seen.add(field.name)
        if value is None:
            continue
        choice = field.containing_oneof
        if choice is not None:
            if choice.full_name in seen:
                raise ValueError(f'error parsing "{name}", oneof {choice.full_name} is already set')
            seen.add(choice.full_name)
        yield field, value


def _set(
    message: Message, field: FieldDescriptor, value: object, depth: int, ops_max: int
) -> Iterator[int]:
    if is_repeated(field):
        if type(value) is not list:
            raise ValueError(f"unexpected token {_excerpt(value)}, a list is expected")
        if len(value) > ops_max and isinstance(message, rpc_pb2.TxnRequest):
            raise TooManyOperations
        values = getattr(message, field.name)
        for item in value:
            if field.message_type is not None:
                yield from _fill(values.add(), item, depth + 1, ops_max)
            elif (scalar := _scalar(field, item)) is not None:
                values.append(scalar)
            yield 1
    elif field.message_type is not None:
        part = getattr(message, field.name)
        part.SetInParent()
        yield from _fill(part, value, depth + 1, ops_max)
    elif (scalar := _scalar(field, value)) is not None:
        setattr(message, field.name, scalar)


def _scalar(field: FieldDescriptor, value: object) -> object:
    """Parse a scalar field; return None for an unknown enum name."""
    kind, read = _READERS[field.type]
    try:
        return read(field, value)
    except (ValueError, InvalidOperation) as problem:
        text = f"invalid value for {kind} field {field.json_name}: {_excerpt(value)}"
        raise ValueError(text) from problem


def _bytes(_: FieldDescriptor, value: object) -> bytes:
    """Decode standard or URL-safe base64, padded or not, ignoring newlines."""
    text = _text(_, value)
    is_padded = len(text) % 4 == 0
    if "-" in text or "_" in text:
        if "+" in text or "/" in text:
            raise ValueError("mixed base64 alphabets")
        text = text.replace("-", "+").replace("_", "/")
    if "\r" in text or "\n" in text:  # searching is much faster than a no-op replace
        text = text.replace("\r", "").replace("\n", "")
    if not is_padded:
        if "=" in text:
            raise ValueError("padding is too short")
        text += "=" * (-len(text) % 4)
    if text.endswith("=" * (_PADDING_MAX + 1)):
        raise ValueError("padding is too long")
    return binascii.a2b_base64(text, strict_mode=True)


def _text(_: FieldDescriptor, value: object) -> str:
    if type(value) is not str:
        raise ValueError("not a string")
    if not value.isascii():
        value.encode()  # raises on a lone surrogate
    return value


def _bool(_: FieldDescriptor, value: object) -> bool:
    if type(value) is not bool:
        raise ValueError("not a boolean")
    return value


def _enum(field: FieldDescriptor, value: object) -> int | None:
    if type(value) is str:
        assert field.enum_type is not None
        named = field.enum_type.values_by_name.get(value)
        return None if named is None else named.number
    return _integer(32, value, is_signed=True)


def _integer(bits: int, value: object, *, is_signed: bool) -> int:
    """Parse an integer from a JSON number or string; `1.0` and `1e3` are accepted."""
    if not isinstance(value, str) or not _NUMBER.fullmatch(value):
        raise ValueError("not a number")
    try:
        number = int(value)
    except ValueError:
        exact = Decimal(value)
        if exact.adjusted() > _DIGITS_MAX or exact != exact.to_integral_value():
            raise
        number = int(exact)
    lowest = -(1 << bits - 1) if is_signed else 0
    if not lowest <= number < lowest + (1 << bits):
        raise ValueError("out of range")
    return number


def _number(bits: int, *, is_signed: bool) -> Callable[[FieldDescriptor, object], int]:
    return lambda _, value: _integer(bits, value, is_signed=is_signed)


_READERS: dict[int, tuple[str, Callable[[FieldDescriptor, object], object]]] = {
    FieldDescriptor.TYPE_BYTES: ("bytes", _bytes),
    FieldDescriptor.TYPE_STRING: ("string", _text),
    FieldDescriptor.TYPE_BOOL: ("bool", _bool),
    FieldDescriptor.TYPE_ENUM: ("enum", _enum),
    FieldDescriptor.TYPE_INT32: ("int32", _number(32, is_signed=True)),
    FieldDescriptor.TYPE_INT64: ("int64", _number(64, is_signed=True)),
    FieldDescriptor.TYPE_UINT32: ("uint32", _number(32, is_signed=False)),
    FieldDescriptor.TYPE_UINT64: ("uint64", _number(64, is_signed=False)),
}
"""Every scalar type that occurs in etcd's requests."""


def _excerpt(value: object) -> str:
    """Format a value for an error message, truncated if it is long."""
    text = value if type(value) is _Number else json.dumps(value, ensure_ascii=False, default=str)
    text = text.encode(errors="backslashreplace").decode()  # escape lone surrogates
    return text if len(text) <= _EXCERPT_CHARS_MAX else f"{text[:_EXCERPT_CHARS_MAX]}..."
