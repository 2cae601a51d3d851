"""The parts of the protobuf wire format that hand-encoded responses and records need.

See https://protobuf.dev/programming-guides/encoding/. Encoders must write fields in ascending order
and omit zero values, as generated code does. Clients do not require this, but HashKV does.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

LENGTH_MORE: Final = 0x80
"""The smallest length whose varint takes more than one byte."""
_UINT64_MASK: Final = (1 << 64) - 1
_SHIFT_MAX: Final = 63
_SMALL: Final = 1 << 14


class MalformedProtobuf(ValueError):
    """The bytes are not a valid protobuf message."""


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
"""Varint bytes with the continuation bit set, indexed by their seven value bits."""

# Almost every length and tag is below 2^14, and two table lookups encode any revision below 2^28,
# which is much faster than the loop.
SMALL_VARINTS: Final = tuple(_LAST + [low + high for high in _LAST[1:] for low in _NOT_LAST])
"""The varints of the values below 2^14, indexed by value."""
LOW_HALVES: Final = tuple([low + high for high in _NOT_LAST for low in _NOT_LAST])
"""The first two bytes of a longer varint, indexed by its low 14 bits."""


def encode_varint(value: int) -> bytes:
    """Encode `value` as a varint; a negative value is an int64 and takes ten bytes."""
    if 0 <= value < _SMALL:
        return SMALL_VARINTS[value]
    if 0 < value < _SMALL * _SMALL:
        return LOW_HALVES[value & _SMALL - 1] + SMALL_VARINTS[value >> 14]
    return _encode_varint_slowly(value & _UINT64_MASK)


def encode_varints(values: Sequence[int]) -> list[bytes]:
    """Encode each of `values` as a varint; faster for a `range` of large values."""
    if isinstance(values, range) and values.step == 1 and values:
        first, count = values[0], len(values)
        start = first & _SMALL - 1
        if first >= _SMALL and start + count <= _SMALL:  # only the low 14 bits differ
            high = encode_varint(first >> 14)
            return [low + high for low in LOW_HALVES[start : start + count]]
    return [encode_varint(value) for value in values]


def decode_varint(data: bytes, position: int) -> tuple[int, int]:
    """Decode the varint at `position`; return its unsigned value and the next position.

    Raises:
        MalformedProtobuf: it is truncated or longer than ten bytes.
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
                # Only a tenth byte can overflow, and masking with a big integer is slow.
                return value & _UINT64_MASK if shift == _SHIFT_MAX else value, position + 1
            shift += 7
    except IndexError:
        raise MalformedProtobuf("truncated varint") from None
    raise MalformedProtobuf("varint longer than ten bytes")


def to_int64(value: int) -> int:
    """Interpret a decoded varint as a signed int64."""
    return value - (1 << 64) if value >> 63 else value


def tag(number: int, wire_type: int) -> bytes:
    """Return the encoded tag of a field."""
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
    """Return an embedded message field, even if the message is empty."""
    return encode_varint(number << 3 | 2) + encode_varint(len(data)) + data


def fields(data: bytes, count_max: int | None = None) -> list[RawField]:
    """Split a message into its fields, in wire order.

    Raises:
        MalformedProtobuf: the message is invalid, uses groups, or has over `count_max` fields.
    """
    parsed: list[RawField] = []
    position = 0
    end = len(data)
    while position < end:
        if len(parsed) == count_max:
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
        parsed.append(RawField(number, wire_type, value))
    return parsed
