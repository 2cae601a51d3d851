"""Protobuf's wire format, as far as replies and records built by hand need it.

Source: https://protobuf.dev/programming-guides/encoding/. A writer of these bytes must keep fields
in ascending order and leave out zero values, as the generated code does: clients do not mind, but
HashKV depends on it.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

LENGTH_MORE: Final = 0x80
"""A length from here on takes more than a byte."""
_UINT64_MASK: Final = (1 << 64) - 1
_SHIFT_MAX: Final = 63
_SMALL: Final = 1 << 14


class MalformedProtobuf(ValueError):
    """The bytes are no protobuf message."""


class WireType:
    """The low three bits of a tag."""

    VARINT: Final = 0
    FIXED64: Final = 1
    LENGTH_DELIMITED: Final = 2
    FIXED32: Final = 5


class RawField(NamedTuple):
    """One field of a message, undecoded: `value` is an int for varints, else bytes."""

    number: int
    wire_type: int
    value: int | bytes


def _encode_varint_slowly(value: int) -> bytes:
    out = bytearray()
    while value > 0x7F:  # noqa: PLR2004 - the continuation bit
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


_LAST: Final = [bytes((bits,)) for bits in range(0x80)]
_NOT_LAST: Final = [bytes((bits | 0x80,)) for bits in range(0x80)]
"""The bytes of a varint, by their seven bits."""

# Nearly every length and tag is below this bound, and two look-ups make any revision below 2^28:
# a tenth of the loop's cost.
SMALL_VARINTS: Final = tuple(_LAST + [low + high for high in _LAST[1:] for low in _NOT_LAST])
"""The varints of values below 2^14, by value."""
LOW_HALVES: Final = tuple([low + high for high in _NOT_LAST for low in _NOT_LAST])
"""The first two bytes of a longer varint: its low 14 bits, by their value."""


def encode_varint(value: int) -> bytes:
    """Return `value` as a varint; a negative one as int64, in ten bytes."""
    if 0 <= value < _SMALL:
        return SMALL_VARINTS[value]
    if 0 < value < _SMALL * _SMALL:
        return LOW_HALVES[value & _SMALL - 1] + SMALL_VARINTS[value >> 14]
    return _encode_varint_slowly(value & _UINT64_MASK)


def encode_varints(values: Sequence[int]) -> list[bytes]:
    """Return the varints of `values`; large ones in a range cost a third."""
    if isinstance(values, range) and values.step == 1 and values:
        first, count = values[0], len(values)
        start = first & _SMALL - 1
        if first >= _SMALL and start + count <= _SMALL:  # so all but the low half is the same
            high = encode_varint(first >> 14)
            return [low + high for low in LOW_HALVES[start : start + count]]
    return [encode_varint(value) for value in values]


def decode_varint(data: bytes, position: int) -> tuple[int, int]:
    """Return (unsigned value, position after it) of the varint at `position`.

    Raises:
        MalformedProtobuf: it is longer than ten bytes or than the data.
    """
    try:
        byte = data[position]
        if byte < 0x80:  # noqa: PLR2004 - the continuation bit
            return byte, position + 1
        value = byte & 0x7F
        shift = 7
        while shift <= _SHIFT_MAX:
            position += 1
            byte = data[position]
            value |= (byte & 0x7F) << shift
            if byte < 0x80:  # noqa: PLR2004 - the continuation bit
                # Only a tenth byte can have bits too many; the mask is a slow, long integer.
                return value & _UINT64_MASK if shift == _SHIFT_MAX else value, position + 1
            shift += 7
    except IndexError:
        raise MalformedProtobuf("truncated varint") from None
    raise MalformedProtobuf("varint longer than ten bytes")


def to_int64(value: int) -> int:
    """Return the signed reading of a decoded varint (protobuf's int64)."""
    return value - (1 << 64) if value >> 63 else value


def tag(number: int, wire_type: int) -> bytes:
    """Return the bytes in front of a field."""
    return encode_varint(number << 3 | wire_type)


def varint_field(number: int, value: int) -> bytes:
    """Return a varint field, or nothing for 0."""
    if value == 0:
        return b""
    return encode_varint(number << 3) + encode_varint(value)


def bytes_field(number: int, data: bytes) -> bytes:
    """Return a bytes or string field, or nothing if it is empty."""
    if not data:
        return b""
    return message_field(number, data)


def message_field(number: int, data: bytes) -> bytes:
    """Return the field of an embedded message, even of an empty one."""
    return encode_varint(number << 3 | 2) + encode_varint(len(data)) + data


def fields(data: bytes, count_max: int | None = None) -> list[RawField]:
    """Split a message into its fields, in the order in which they came.

    Raises:
        MalformedProtobuf: the bytes are no message, use groups, or have over `count_max` fields.
    """
    found: list[RawField] = []
    position = 0
    end = len(data)
    while position < end:
        if len(found) == count_max:
            raise MalformedProtobuf("too many fields")
        key, position = decode_varint(data, position)
        number, wire_type = key >> 3, key & 7
        if number == 0:
            raise MalformedProtobuf("field number 0")
        value: int | bytes
        if wire_type == WireType.VARINT:
            value, position = decode_varint(data, position)
        else:
            if wire_type == WireType.LENGTH_DELIMITED:
                size, position = decode_varint(data, position)
            elif wire_type == WireType.FIXED64:
                size = 8
            elif wire_type == WireType.FIXED32:
                size = 4
            else:
                raise MalformedProtobuf(f"wire type {wire_type}")
            if size > end - position:
                raise MalformedProtobuf("truncated field")
            value = data[position : position + size]
            position += size
        found.append(RawField(number, wire_type, value))
    return found
