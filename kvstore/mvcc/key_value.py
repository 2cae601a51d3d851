"""The encoding of `mvccpb.KeyValue`: written once by the put, and copied into every response.

Fields are in ascending order and zero values are omitted, exactly as etcd stores them, because
HashKV covers these bytes. Source: kv.proto KeyValue.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from kvstore.wire.protobuf import decode_varint, encode_varint, to_int64

_KEY: Final = 0x0A
_CREATE: Final = 0x10
_MOD: Final = 0x18
_VERSION: Final = 0x20
_VALUE: Final = 0x2A
_LEASE: Final = 0x30


class KeyValue(NamedTuple):
    """The fields of a KeyValue; a deletion has only the key and the mod revision."""

    key: bytes
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    value: bytes = b""
    lease: int = 0


def encode_key_value(  # noqa: PLR0913, PLR0917  # positional arguments, for the hot path
    key: bytes, create: bytes, mod: bytes, version: int, value: bytes, lease: int
) -> bytes:
    """Encode a KeyValue. `create` and `mod` are revisions, already encoded as varints."""
    return b"".join(
        (
            b"\x0a",
            encode_varint(len(key)),
            key,
            b"\x10",
            create,
            b"\x18",
            mod,
            b"\x20",
            encode_varint(version),
            b"\x2a" + encode_varint(len(value)) if value else b"",
            value,
            b"\x30" + encode_varint(lease) if lease else b"",
        )
    )


def encode_tombstone(key: bytes, mod: bytes) -> bytes:
    """Encode the KeyValue of a delete event; `mod` is its revision as a varint."""
    return b"".join((b"\x0a", encode_varint(len(key)), key, b"\x18", mod))


def decode_key_value(data: bytes) -> KeyValue:
    """Decode a KeyValue that this module encoded, with its fields in ascending order."""
    key = value = b""
    create = mod = version = lease = 0
    position = 0
    end = len(data)
    while position < end:
        tag = data[position]
        number, position = decode_varint(data, position + 1)
        if tag == _KEY:
            key = data[position : position + number]
            position += number
        elif tag == _CREATE:
            create = number
        elif tag == _MOD:
            mod = number
        elif tag == _VERSION:
            version = number
        elif tag == _VALUE:
            value = data[position : position + number]
            position += number
        else:
            assert tag == _LEASE, f"stored KeyValue with tag {tag}"
            lease = to_int64(number)
    return KeyValue(key, create, mod, version, value, lease)


def key_of(data: bytes, start: int = 0) -> bytes:
    """Return the key of the stored KeyValue at the offset `start`."""
    size, position = decode_varint(data, start + 1)
    return data[position : position + size]


def key_bytes_of(data: bytes, start: int) -> int:
    """Return the length of `key_of`, which only takes the first six bytes of the KeyValue."""
    return decode_varint(data, start + 1)[0]


def data_bytes_of(data: bytes, start: int) -> int:
    """Return the length of the key plus that of the value. `data` may end within the value."""
    size, position = decode_varint(data, start + 1)
    position += size
    while position < len(data):
        tag = data[position]
        number, position = decode_varint(data, position + 1)
        if tag == _VALUE:
            return size + number
    return size


def key_field_of(data: bytes) -> bytes:
    """Return only the encoded key field, which is what etcd stores and hashes for a deletion."""
    size, position = decode_varint(data, 1)
    return data[: position + size]


def value_of(data: bytes) -> bytes:
    """Return the value of a stored KeyValue."""
    return decode_key_value(data).value


def create_revision_of(data: bytes) -> int:
    """Return the create revision of a stored KeyValue that is not a tombstone."""
    size, position = decode_varint(data, 1)
    return decode_varint(data, position + size + 1)[0]


def without_value(data: bytes, start: int = 0) -> bytes:
    """Return the KeyValue at `start` without its value, for `keys_only`; the lease is kept."""
    size, position = decode_varint(data, start + 1)
    position += size
    end = len(data)
    while position < end and data[position] != _VALUE:
        position += 1
        while data[position] & 0x80:  # skip the varints between key and value
            position += 1
        position += 1
    if position >= end:
        return data[start:]
    size, following = decode_varint(data, position + 1)
    return data[start:position] + data[following + size :]


def repeated(tag: bytes, messages: Sequence[bytes]) -> bytes:
    """Return KeyValues as a repeated field, each after `tag` and its size."""
    if not messages:
        return b""
    # The messages often have the same length, and then a single `join` is enough.
    first = len(messages[0])
    if all(len(message) == first for message in messages):
        prefix = tag + encode_varint(first)
        return prefix + prefix.join(messages)
    prefixes = {length: tag + encode_varint(length) for length in set(map(len, messages))}
    parts = [b""] * (2 * len(messages))
    parts[::2] = map(prefixes.__getitem__, map(len, messages))
    parts[1::2] = messages
    return b"".join(parts)
