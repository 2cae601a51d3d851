"""The legacy `MAPPED_TXN` operation of version 0.1.0: a transaction preceded by a map.

The map holds the offsets of the transaction's parts. Only one shape has a map: a `Compare` of one
key, a `success` branch with one simple put, and a `failure` branch that is empty or reads one key.
This version ignores the map and decodes the transaction itself. Older members trust the map, so a
map that arrives from a peer is validated.
"""

from collections.abc import Iterable
from struct import Struct
from typing import Final

from kvstore.apply.requests import are_simple_puts, single_range_keys
from kvstore.wire.protobuf import LENGTH_MORE, MalformedProtobuf, decode_varint

_COMPARE, _SUCCESS, _FAILURE = 0x0A, 0x12, 0x1A
_RESULT, _TARGET, _KEY = 0x08, 0x10, 0x1A
_REQUEST_RANGE, _REQUEST_PUT = 0x0A, 0x12
_RESULTS: Final = 4
_VALUE: Final = 4
_TARGETS: Final = ((2, 0x20), (1, 0x28), (0, 0x30), (_VALUE, 0x3A), (3, 0x40))
"""For each rpc.proto Compare.CompareTarget: its number in the map, and the tag of its operand."""
_INT64_MAX: Final = 2**63 - 1

_MAP: Final = Struct("<BBBBBBQBII")
"""Target, relation, start and end of the compared key, start and end of a bytes operand, numeric
operand, start and end of the put, and start of the key that `failure` reads (or 0).

Offsets are relative to the start of the map.
"""
_AT: Final = _MAP.size


class _OtherShape(Exception):
    """The transaction does not have the shape that can be mapped."""


def mapped_txns(requests: Iterable[bytes]) -> list[bytes] | None:
    """Return each transaction preceded by its map, or None if one has another shape."""
    try:
        return [_map(raw) + raw for raw in requests]
    except (_OtherShape, IndexError, MalformedProtobuf):
        return None


def without_map(mapped: bytes) -> bytes:
    """Return the TxnRequest without its map."""
    return mapped[_AT:]


def _map(raw: bytes) -> bytes:
    compare_end = raw[1] + 2
    if raw[0] != _COMPARE or raw[1] >= LENGTH_MORE or raw[compare_end] != _SUCCESS:
        raise _OtherShape
    size, position = decode_varint(raw, compare_end + 1)
    put_end = position + size
    if raw[position] != _REQUEST_PUT:
        raise _OtherShape
    size, put = decode_varint(raw, position + 1)
    if (
        put + size != put_end
        or put_end > len(raw)
        or not are_simple_puts((raw[put:put_end],))
        or raw[put + 1] >= LENGTH_MORE
    ):
        raise _OtherShape
    otherwise = 0 if put_end == len(raw) else _AT + _otherwise(raw, put_end)
    return _MAP.pack(*_compare(raw, compare_end), _AT + put, _AT + put_end, otherwise)


def _otherwise(raw: bytes, start: int) -> int:
    """Return the offset of the key in `failure`, which must be a single read at `start`."""
    # Field, length, request kind, length, key tag and key length take one byte each.
    if (
        raw[start] != _FAILURE
        or raw[start + 1] >= LENGTH_MORE
        or raw[start + 1] + start + 2 != len(raw)
        or raw[start + 2] != _REQUEST_RANGE
        or raw[start + 3] + start + 4 != len(raw)
        or single_range_keys([raw[start + 4 :]]) is None
    ):
        raise _OtherShape
    return start + 6


def _compare(raw: bytes, end: int) -> tuple[int, int, int, int, int, int, int]:
    """Return the map's fields for the Compare at [2, end)."""
    position, relation, target = 2, 0, 0
    if raw[position] == _RESULT:
        relation = raw[position + 1]
        position += 2
    if raw[position] == _TARGET:
        target = raw[position + 1]
        position += 2
    if relation >= _RESULTS or target >= len(_TARGETS) or raw[position] != _KEY:
        raise _OtherShape
    key = position + 2
    key_end = key + raw[position + 1]
    if not key < key_end <= end:  # this also implies a one-byte length
        raise _OtherShape
    field, operand_tag = _TARGETS[target]
    number, value = 0, end
    if key_end != end:
        if raw[key_end] != operand_tag:
            raise _OtherShape
        number, value = decode_varint(raw, key_end + 1)
        if value + (number if field == _VALUE else 0) != end or number > _INT64_MAX:
            raise _OtherShape
    return field, relation, _AT + key, _AT + key_end, _AT + value, _AT + end, number
