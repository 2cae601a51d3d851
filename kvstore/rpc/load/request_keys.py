"""Finds the first key or range that a message names, without decoding it, and never a value."""

from typing import Final

from kvstore.wire.protobuf import MalformedProtobuf, decode_varint

_FIELDS_MAX: Final = 256
"""The most fields that are skipped in one message, which bounds the time."""
_VARINT: Final = 0
_LENGTH_DELIMITED: Final = 2

_Place = tuple[tuple[int, ...], int, int]
"""The numbers of the fields that lead to a message, of its key, and of its range end or 0."""

_RANGE: Final[tuple[_Place, ...]] = (((), 1, 2),)
_KEY: Final[tuple[_Place, ...]] = (((), 1, 0),)
_LEADER_KEY: Final[tuple[_Place, ...]] = (((1,), 1, 0),)
_PLACES: Final[dict[str, tuple[_Place, ...]]] = {
    "/etcdserverpb.KV/Range": _RANGE,
    "/etcdserverpb.KV/RangeStream": _RANGE,
    "/etcdserverpb.KV/DeleteRange": _RANGE,
    "/etcdserverpb.KV/Put": _KEY,
    # The first operation on success, else the first comparison, else the first one on failure.
    "/etcdserverpb.KV/Txn": (
        ((2, 2), 1, 0),
        ((2, 1), 1, 2),
        ((2, 3), 1, 2),
        ((1,), 3, 64),
        ((3, 2), 1, 0),
        ((3, 1), 1, 2),
        ((3, 3), 1, 2),
    ),
    # The first event of a response, or a request to create a watcher.
    "/etcdserverpb.Watch/Watch": (((11, 2), 1, 0), ((1,), 1, 2)),
    "/v3lockpb.Lock/Lock": _KEY,
    "/v3lockpb.Lock/Unlock": _KEY,
    "/v3electionpb.Election/Campaign": _KEY,
    "/v3electionpb.Election/Leader": _KEY,
    "/v3electionpb.Election/Observe": _KEY,
    "/v3electionpb.Election/Proclaim": _LEADER_KEY,
    "/v3electionpb.Election/Resign": _LEADER_KEY,
}


def keys_of(path: str, message: bytes) -> tuple[bytes, bytes]:
    """Return the key and the range end, or empty bytes. `message` may be cut off or malformed."""
    for numbers, key_number, end_number in _PLACES.get(path, ()):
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
