"""Finds the first key or range that a message names, without decoding it, and never a value."""

from typing import Any, Final

from kvstore.rpc.table import RPCS, descriptor_of
from kvstore.wire.protobuf import MalformedProtobuf, decode_varint

_FIELDS_MAX: Final = 256
"""The most fields that are skipped in one message, which bounds the time."""
_VARINT: Final = 0
_LENGTH_DELIMITED: Final = 2

_Place = tuple[tuple[int, ...], int, int]
"""The numbers of the fields that lead to a message, of its key, and of its range end or 0."""


def _place(path: str, dotted: str) -> _Place:
    """A field that the request lacks is in the response, as a watch's events are."""
    method, names = descriptor_of(path), dotted.split(".")
    is_request = names[0] in method.input_type.fields_by_name
    fields: Any = (method.input_type if is_request else method.output_type).fields_by_name
    numbers: list[int] = []
    for name in names[:-1]:
        numbers.append(fields[name].number)
        fields = fields[name].message_type.fields_by_name
    end_number = fields["range_end"].number if "range_end" in fields else 0
    return tuple(numbers), fields[names[-1]].number, end_number


_PLACES: Final = {path: [_place(path, key) for key in RPCS[path].keys.split()] for path in RPCS}


def keys_of(path: str, message: bytes) -> tuple[bytes, bytes]:
    """Return the key and the range end, or empty bytes. `message` may be cut off or malformed."""
    for numbers, key_number, end_number in _PLACES.get(path, []):
        inner = message
        for number in numbers:
            inner = _field(inner, number)
        if key := _field(inner, key_number):
            return key, _field(inner, end_number) if end_number else b""
    return b"", b""


def _field(message: bytes, number: int) -> bytes:
    """Return what is there of the first length-delimited field with this number."""
    position = 0
    try:
        for _ in range(_FIELDS_MAX):
            if position >= len(message):
                break
            tag, position = decode_varint(message, position)
            if tag & 7 not in (_VARINT, _LENGTH_DELIMITED):
                break  # no request has other types
            value, position = decode_varint(message, position)
            if tag & 7 == _LENGTH_DELIMITED:
                end = min(position + value, len(message))
                if tag >> 3 == number:
                    return message[position:end]
                position = end
    except MalformedProtobuf:
        return b""  # the handler reports it, unless the message was only cut off
    return b""
