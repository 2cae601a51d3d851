"""Reads fields, keys and items at run time, also through optional values."""

from typing import Any

from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.values import (
    LONG_TEXT,
    NONE,
    Invalid,
    Optional,
    UInt,
    shown,
    to_key,
    type_name,
)


def usable(value: Any) -> Any:
    """Return a value of the input.

    Raises:
        EvaluationError: it is invalid.
    """
    if type(value) is Invalid:
        raise EvaluationError(value.message)
    return value


def item(owner: Any, key: Any) -> Any:
    """Return `owner[key]` or `owner.key`.

    Raises:
        EvaluationError: there is none.
    """
    if isinstance(owner, dict):
        try:
            is_plain = type(key) is str and len(key) < LONG_TEXT
            return usable(owner[key if is_plain else to_key(key)])
        except KeyError:
            raise EvaluationError(f"no such key: {shown(key)}") from None
    if isinstance(owner, list):
        index = _index(key)
        if not 0 <= index < len(owner):
            raise EvaluationError(f"index out of bounds: {shown(key)}")
        return usable(owner[index])
    if type(owner) is Optional:
        return optional_item(owner, key)
    raise EvaluationError(f"no such key: {shown(key)}")


def has_item(owner: Any, key: Any) -> bool:
    """Return `has(owner.key)`. A value that has no fields does not have this one."""
    if type(owner) is Optional:
        owner = owner.value
    if isinstance(owner, dict):
        return to_key(key) in owner
    return isinstance(owner, list) and 0 <= _index(key) < len(owner)


def optional_item(owner: Any, key: Any) -> Optional:
    """Return `owner[?key]` or `owner.?key`."""
    if not has_item(owner, key):
        return NONE
    return Optional(item(owner.value if type(owner) is Optional else owner, key))


def _index(key: Any) -> int:
    if type(key) in (int, UInt) or (type(key) is float and key.is_integer()):
        return int(key)
    if type(key) is float:
        raise EvaluationError(f"unsupported index value {shown(key)} in list")
    raise EvaluationError(f"unsupported index type '{type_name(key)}' in list")
