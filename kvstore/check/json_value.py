"""The type of JSON values, and typed field accessors whose errors name the field."""

from collections.abc import Hashable, Mapping, Sequence, Set
from dataclasses import fields as dataclass_fields
from dataclasses import is_dataclass
from math import isnan
from typing import TypeAlias

from kvstore.base.errors import KvstoreError

Json: TypeAlias = "bool | int | float | str | Sequence[Json] | Mapping[str, Json] | None"
Fields: TypeAlias = Mapping[str, Json]


class MalformedHistory(KvstoreError):
    """The history cannot be read, so nothing was checked. The message says where and why."""


def number(fields: Fields, name: str) -> float:
    """Return the number in `fields[name]`."""
    value = fields.get(name)
    if isinstance(value, bool) or not isinstance(value, int | float) or isnan(value):
        raise MalformedHistory(f"{name!r} must be a number, not {value!r}")
    return float(value)


def integer(fields: Fields, name: str, default: int | None = None) -> int:
    """Return the integer in `fields[name]`, or `default` if it is absent."""
    value = fields.get(name, default)
    if isinstance(value, bool) or not isinstance(value, int):
        raise MalformedHistory(f"{name!r} must be an integer, not {value!r}")
    return value


def text(fields: Fields, name: str, default: str | None = None) -> str:
    """Return the string in `fields[name]`, or `default` if it is absent."""
    value = fields.get(name, default)
    if not isinstance(value, str):
        raise MalformedHistory(f"{name!r} must be a string, not {value!r}")
    return value


def flag(fields: Fields, name: str) -> bool:
    """Return the boolean in `fields[name]`, or False if it is absent."""
    value = fields.get(name, False)
    if not isinstance(value, bool):
        raise MalformedHistory(f"{name!r} must be true or false, not {value!r}")
    return value


def items(fields: Fields, name: str) -> Sequence[Json]:
    """Return the array in `fields[name]`, or an empty one if it is absent."""
    value = fields.get(name, ())
    if isinstance(value, str) or not isinstance(value, Sequence):
        raise MalformedHistory(f"{name!r} must be an array, not {value!r}")
    return value


def mapping(value: Json, what: str) -> Fields:
    """Return `value`, which must be an object."""
    if not isinstance(value, Mapping):
        raise MalformedHistory(f"{what} must be an object, not {value!r}")
    return value


def plain(value: object) -> Json:
    """Return what a client recorded as JSON: bytes become text, as the history format has them."""
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).decode("utf-8", "surrogateescape")
    if isinstance(value, Mapping):
        return {str(plain(name)): plain(item) for name, item in value.items()}
    if isinstance(value, Set):
        return sorted(map(plain, value), key=repr)
    if is_dataclass(value):
        return {field.name: plain(getattr(value, field.name)) for field in dataclass_fields(value)}
    return [plain(item) for item in value] if isinstance(value, Sequence) else repr(value)


def is_plain(value: object) -> bool:
    """Whether `value` is JSON already, so that it needs no copy."""
    if isinstance(value, dict):
        return all(map(is_plain, value.values()))
    if isinstance(value, list):
        return all(map(is_plain, value))
    return value is None or isinstance(value, (str, int, float))


def frozen(value: object) -> Hashable:
    """Return a hashable form of `value`: tuples for arrays, sorted pairs for objects.

    True and 1 stay distinct, although they are equal in Python. Bytes are equal to their text.
    """
    if value is None or isinstance(value, str | int | float):
        return ("bool", value) if isinstance(value, bool) else value
    if isinstance(value, bytes | bytearray | memoryview | Set):
        return frozen(plain(value))
    if isinstance(value, Mapping):
        pairs = ((str(plain(name)), frozen(item)) for name, item in value.items())
        return ("object", tuple(sorted(pairs, key=lambda pair: pair[0])))
    if isinstance(value, Sequence):
        return tuple(frozen(item) for item in value)
    if is_dataclass(value):
        return frozen({field.name: getattr(value, field.name) for field in dataclass_fields(value)})
    if not isinstance(value, Hashable):
        raise MalformedHistory(f"{value!r} cannot be compared; record it as JSON")
    return value
