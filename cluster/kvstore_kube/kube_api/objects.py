"""JSON value types, and accessors for unstructured objects.

Objects have already been checked against their schema (`schema`, `crd.validation`). The accessors
return an empty value where a field is missing.
"""

import json
import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import Any, NoReturn

# Field types are known only at run time, from the schema; static JSON types would need casts
# everywhere.
JsonValue = Any
JsonObject = dict[str, Any]


_ObjectOf = Callable[[list[tuple[str, Any]]], JsonObject]
_SURROGATE = re.compile(r"\\u[dD][89a-fA-F]")
_ESCAPE = re.compile(
    r"\\\\"
    r"|\\u(?i:d[89ab][0-9a-f]{2})\\u(?i:d[c-f][0-9a-f]{2})"
    r"|(?P<lone>\\u(?i:d[89a-f][0-9a-f]{2}))"
)
"""An escaped backslash, a surrogate pair, or half of one."""


def read_json(data: bytes, *, object_of: _ObjectOf | None = None) -> JsonValue:
    """Parse UTF-8 JSON; `object_of` builds each object from its pairs.

    As in Go, half a surrogate pair becomes U+FFFD: a string with one could not be encoded again.

    Raises:
        ValueError: it is malformed, or has a non-finite number, which `json.loads` would accept.
        RecursionError: it is nested too deeply.
    """
    text = data.decode()
    if _SURROGATE.search(text):
        text = _ESCAPE.sub(lambda match: r"\ufffd" if match["lone"] else match[0], text)
    return _decoder(object_of).decode(text)


@cache
def _decoder(object_of: _ObjectOf | None) -> json.JSONDecoder:
    return json.JSONDecoder(
        object_pairs_hook=object_of, parse_constant=_refused, parse_float=_finite
    )


def _refused(constant: str) -> NoReturn:
    first = constant.removeprefix("-")[0]
    raise ValueError(f"invalid character {first!r} looking for beginning of value")


def _finite(text: str) -> float:
    number = float(text)
    if math.isinf(number):
        raise ValueError(f"json: cannot unmarshal number {text} into Go value of type float64")
    return number


def member(value: object, *path: str) -> JsonValue:
    """Return the value at `path`, or None if a part of the path is missing or not an object."""
    for name in path:
        # Nearly all are dictionaries or None, and the check for `Mapping` is slow.
        if type(value) is not dict and (value is None or not isinstance(value, Mapping)):
            return None
        value = value.get(name)
    return value


def object_at(value: object, *path: str) -> JsonObject:
    """Return the object at `path`, or an empty one."""
    found = member(value, *path)
    return found if isinstance(found, dict) else {}


def list_at(value: object, *path: str) -> list[JsonValue]:
    """Return the list at `path`, or an empty one."""
    found = member(value, *path)
    return found if isinstance(found, list) else []


def string_at(value: object, *path: str) -> str:
    """Return the string at `path`, or an empty one."""
    found = member(value, *path)
    return found if isinstance(found, str) else ""


def integer_at(value: object, *path: str, default: int = 0) -> int:
    """Return the integer at `path`, or `default`."""
    found = member(value, *path)
    return found if isinstance(found, int) and not isinstance(found, bool) else default


def inner_path(path: str, name: str) -> str:
    """Return the path of a field, as messages print it; the path of the object itself is empty."""
    return f"{path}.{name}" if path else name


def with_member(value: Mapping[str, Any], path: Sequence[str], new: JsonValue) -> JsonObject:
    """Return a copy of `value` with `new` at `path`, creating missing parent objects."""
    head, *rest = path
    changed = dict(value)
    changed[head] = with_member(object_at(value, head), rest, new) if rest else new
    return changed


def without_member(value: Mapping[str, Any], path: Sequence[str]) -> JsonObject:
    """Return `value` without the value at `path`."""
    head, *rest = path
    changed = dict(value)
    if not rest:
        changed.pop(head, None)
    elif isinstance(changed.get(head), dict):
        changed[head] = without_member(changed[head], rest)
    return changed


def copied(value: JsonValue) -> JsonValue:
    """Return a deep copy of a JSON value."""
    if isinstance(value, dict):
        return {name: copied(child) for name, child in value.items()}
    if isinstance(value, list):
        return [copied(element) for element in value]
    return value


def same(left: object, right: object) -> bool:
    """Whether two JSON values are equal. Unlike with `==`, `True` differs from `1`."""
    if isinstance(left, bool) or isinstance(right, bool):
        return left is right
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(same(left[k], right[k]) for k in left)
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(same, left, right))
    return left == right


def compact(value: object) -> str:
    """Return `value` as JSON in one line with sorted keys, as Go prints it in messages."""
    return json.dumps(value, separators=(",", ":"), sort_keys=True, ensure_ascii=False)


def quoted(text: str) -> str:
    """Return `text` in double quotes, escaped like Go's %q (for printable text)."""
    return json.dumps(text, ensure_ascii=False)


def joined_quoted(texts: Iterable[str]) -> str:
    """Return `"a", "b"`."""
    return ", ".join(quoted(text) for text in texts)
