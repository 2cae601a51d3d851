"""Generates field values: boundaries of each type, values just past them, and shared names."""

import random
from collections.abc import Sequence
from typing import Final, TypeVar

from google.protobuf.descriptor import Descriptor, FieldDescriptor

_INT64: Final = (0, 0, 1, 2, 3, -1, -2, 127, 2**31 - 1, 2**31, -(2**31), 2**63 - 1, -(2**63))
_UINT64: Final = (0, 0, 1, 2, 2**31, 2**32, 2**63 - 1, 2**63, 2**64 - 1)
_KEYS: Final = (b"a", b"a", b"b", b"b", b"c", b"aa", b"\0", b"\0", b"\xff", b"", b"k" * 600)
_STRINGS: Final = ("", "root", "reader", "nobody", "new", "new", "\u00fc", "a b", "n" * 300, "\0")
_LONG: Final = (100_000, 1_572_800, 1_600_000, 2_200_000)
"""Sizes below and above the limits for a request and for a message."""
_ENUM_ENDS: Final = (-1, 7, 2**31 - 1, -(2**31))
_TTLS: Final = (100_000, 100_000, 9_000_000_000, 9_000_000_001, 2**63 - 1, 1, -1, -(2**63))
_TEXTS_OF: Final[dict[str, Sequence[str]]] = {
    # No valid peer URL: a second voter would cost a single-member cluster its quorum.
    "peerURLs": ("", "http://", "127.0.0.1:1", "ftp://a:1", "http://a:b", "\u00fc"),
    "version": ("", "3", "3.9", "3.x", "-1.0", "3.4.0.1", "99999999999999999999.0", "v3.9"),
    "password": ("pw", "pw", "", "p" * 80, "\u00fc", "a\0b"),
    "hashedPassword": ("",),
}
_KEEP_ROOT: Final = frozenset(("AuthUserDeleteRequest", "AuthUserChangePasswordRequest"))
"""The root password must stay known, or the store could not be reset."""
_ENDS_ETCD: Final = "etcdserverpb.AlarmRequest.action"
"""An unknown value crashes etcd; our server rejects it."""
_OPERATIONS_MAX: Final = 128
_DEPTH_MAX: Final = 4
_Fields = FieldDescriptor
_Value = TypeVar("_Value")

Value = int | bytes | str | list["Field"]
Field = tuple[FieldDescriptor, Value]


class FieldSampler:
    """A seeded RNG whose output is the same on every version of Python."""

    def __init__(self, seed: str) -> None:
        self._random = random.Random(seed)

    def chance(self, probability: float) -> bool:
        """Return True with the given probability."""
        return self._random.random() < probability

    def below(self, end: int) -> int:
        """Return an integer from 0 to `end - 1`."""
        return int(self._random.random() * end)

    def one_of(self, values: Sequence[_Value]) -> _Value:
        """Return a random element of `values`."""
        return values[self.below(len(values))]


def fields(rng: FieldSampler, message: Descriptor, revision: int, depth: int = 0) -> list[Field]:
    """Generate the fields of a message, for a store whose revision is near `revision`."""
    found: list[Field] = []
    for oneof in message.oneofs:
        if rng.chance(0.95):
            member = rng.one_of(oneof.fields)
            found.append((member, _value(rng, member, revision, depth)))
    for field in message.fields:
        if field.containing_oneof is not None or not rng.chance(0.6):
            continue
        count = _count(rng, depth) if field.is_repeated else 1
        found += [(field, _value(rng, field, revision, depth)) for _ in range(count)]
    return found


def _count(rng: FieldSampler, depth: int) -> int:
    if depth == 0 and rng.chance(0.01):
        return _OPERATIONS_MAX + rng.below(2)
    return rng.below(4 if depth < _DEPTH_MAX else 1)


def _value(rng: FieldSampler, field: FieldDescriptor, revision: int, depth: int) -> Value:
    value: Value
    match field.type:
        case _Fields.TYPE_MESSAGE:
            value = fields(rng, field.message_type, revision, depth + 1)
        case _Fields.TYPE_BYTES:
            value = b"x" * rng.one_of(_LONG) if rng.chance(0.001) else rng.one_of(_KEYS)
        case _Fields.TYPE_STRING:
            value = _text(rng, field)
        case _Fields.TYPE_BOOL:
            value = rng.below(2)
        case _Fields.TYPE_ENUM:
            known = [value.number for value in field.enum_type.values]
            may_be_unknown = field.full_name != _ENDS_ETCD and rng.chance(0.03)
            value = rng.one_of(_ENUM_ENDS if may_be_unknown else known)
        case _Fields.TYPE_UINT64:
            value = rng.one_of(_UINT64)
        case _:
            value = _integer(rng, field.name, revision)
    return value


def _text(rng: FieldSampler, field: FieldDescriptor) -> str:
    texts = _TEXTS_OF.get(field.name, _STRINGS)
    if field.name == "name" and field.containing_type.name in _KEEP_ROOT:
        texts = [text for text in texts if text != "root"]
    return rng.one_of(texts)


def _integer(rng: FieldSampler, name: str, revision: int) -> int:
    if name == "TTL":
        return rng.one_of(_TTLS)
    if "revision" in name and rng.chance(0.6):
        return revision - 3 + rng.below(6)
    return rng.one_of(_INT64)
