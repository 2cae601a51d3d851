"""Rules for single fields, from which the checks of pods and of the types in them are composed.

Most take an object, its path and the name of a field. Unlike `fields.Field`, they allocate nothing
for a field that is absent, which nearly all of a pod's several hundred are. Decoding drops the
empty values that Go omits, so a field is "set" if it is present.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import wraps
from typing import Any, ParamSpec

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.decoding import json_problem, json_type
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.go_syntax import go_list, go_map
from kvstore_kube.kube_api.names import NameRule
from kvstore_kube.kube_api.objects import JsonObject, JsonValue
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.ip_addresses import check_legacy_address

Errors = Iterator[FieldError]

NO_PATH = "[]"
"""How Kubernetes prints the empty path of an error about the whole object."""
INT32_MAX = (1 << 31) - 1
_QUANTITY_MAPS = frozenset({"limits", "requests", "overhead"})
_QUANTITIES = frozenset({"sizeLimit", "divisor"})
_P = ParamSpec("_P")


def listed(check: Callable[_P, Errors]) -> Callable[_P, list[FieldError]]:
    """Make a generator of errors return them as a list."""

    @wraps(check)
    def collect(*args: _P.args, **kwargs: _P.kwargs) -> list[FieldError]:
        return list(check(*args, **kwargs))

    return collect


def added(errors: Iterable[FieldError], before: Iterable[FieldError]) -> list[FieldError]:
    """Return the errors that are not in `before`, which is only consumed if there are any."""
    current = list(errors)
    known = {str(error) for error in before} if current else set()
    return [error for error in current if str(error) not in known]


def child(path: str, name: str) -> str:
    """Return the path of a field; the path of the object itself is empty."""
    return f"{path}.{name}" if path else name


def each(obj: JsonObject, path: str, name: str) -> Iterator[tuple[Any, str]]:
    """Yield the items of a list, with their paths."""
    for index, item in enumerate(obj.get(name) or ()):
        yield item, f"{child(path, name)}[{index}]"


def formatted(path: str, value: str, rule: NameRule) -> list[FieldError]:
    """Check a string against a rule."""
    return [invalid(path, value, problem) for problem in rule(value)]


def needed(obj: JsonObject, path: str, *fields: str, why: str = "") -> list[FieldError]:
    """Check that fields are not empty."""
    return [required(child(path, name), why) for name in fields if not obj.get(name)]


def unwanted(obj: JsonObject, path: str, *fields: str, why: str) -> list[FieldError]:
    """Check that fields are not set."""
    return [forbidden(child(path, name), why) for name in fields if obj.get(name) is not None]


def named(obj: JsonObject, path: str, name: str, rule: NameRule) -> list[FieldError]:
    """Check that a field is not empty, and follows a rule."""
    return needed(obj, path, name) or formatted(child(path, name), obj[name], rule)


def if_set(obj: JsonObject, path: str, name: str, rule: NameRule) -> list[FieldError]:
    """Check that a field follows a rule, if it is set."""
    value = obj.get(name)
    return [] if value is None else formatted(child(path, name), value, rule)


def among(obj: JsonObject, path: str, name: str, allowed: Sequence[str]) -> list[FieldError]:
    """Check that a field has an allowed value, if it is set."""
    value = obj.get(name)
    if value is None or value in allowed:
        return []
    return [not_supported(child(path, name), value, allowed)]


def chosen(obj: JsonObject, path: str, name: str, allowed: Sequence[str]) -> list[FieldError]:
    """Check that a field is not empty, and has an allowed value."""
    return needed(obj, path, name) or among(obj, path, name, allowed)


def in_range(path: str, value: int | None, low: int, high: int, why: str = "") -> list[FieldError]:
    """Check that a number is within inclusive bounds, if it is set."""
    if value is None or low <= value <= high:
        return []
    return [invalid(path, value, why or f"must be between {low} and {high}, inclusive")]


def user_ids(obj: JsonObject, path: str, *fields: str) -> Errors:
    """Check user and group IDs."""
    for name in fields:
        if name in obj:
            yield from in_range(f"{path}.{name}", obj[name], 0, INT32_MAX)


def unique(seen: set[Any], path: str, value: object) -> list[FieldError]:
    """Check that a value is not in `seen`, and add it."""
    errors = [duplicate(path, value)] if value in seen else []
    seen.add(value)
    return errors


def no_backsteps(path: str, text: str) -> list[FieldError]:
    """Check that a file path has no `..` segment."""
    return [invalid(path, text, "must not contain '..'")] if ".." in text.split("/") else []


def descending(path: str, text: str) -> list[FieldError]:
    """Check that a file path stays below the directory that it is relative to."""
    errors = [invalid(path, text, "must be a relative path")] if text.startswith("/") else []
    return errors + no_backsteps(path, text)


def port_errors(port: int | str | None, path: str) -> list[FieldError]:
    """Check a port, which is a number or a name."""
    if isinstance(port, str):
        return formatted(path, port, names.port_name)
    return [invalid(path, port or 0, problem) for problem in names.port_number(port or 0)]


def selector_errors(selector: JsonObject | None, path: str) -> list[FieldError]:
    """Check a LabelSelector, if it is set."""
    if not selector:
        return []
    field = Field(selector, path)
    field.selector()
    return field.errors


def legacy_ip_errors(text: str, path: str) -> list[FieldError]:
    """Check an address in a field that predates strict validation."""
    field = Field(text, path)
    check_legacy_address(field)
    return field.errors


def shown(value: JsonValue, item_type: str = "string") -> object:
    """Return a list or a map of strings as messages show it: in Go's syntax until 1.33."""
    if release.since(34):
        return value
    return go_map(value) if isinstance(value, dict) else go_list(value, item_type)


def parsed(data: bytes, wanted: type, go_type: str) -> tuple[JsonValue, str]:
    """Parse the JSON in a field; return the value, or None and the error as Go words it."""
    try:
        value = json.loads(data.decode(errors="replace"))
    except (ValueError, RecursionError) as error:
        return None, json_problem(data, error)
    if value is None or isinstance(value, wanted):
        return value, ""
    return None, f"json: cannot unmarshal {json_type(value)} into Go value of type {go_type}"


def equivalent(left: JsonValue, right: JsonValue) -> bool:
    """Whether two values are equal, given that `1Ki` is `1024` and an empty list is no list."""
    return bool(left == right or _normal(left, "") == _normal(right, ""))


def _normal(value: JsonValue, name: str) -> object:
    if isinstance(value, list):
        return [_normal(element, "") for element in value] or None
    if isinstance(value, dict) and name in _QUANTITY_MAPS:
        return {key: _amount(text) for key, text in value.items()} or None
    if isinstance(value, dict):
        pairs = ((key, _normal(inner, key)) for key, inner in value.items())
        return {key: inner for key, inner in pairs if inner is not None}
    return _amount(value) if name in _QUANTITIES else value


def _amount(text: JsonValue) -> object:
    try:
        return parse_quantity(text) if isinstance(text, str) else text
    except ValueError:  # a free-form map with such a key
        return text
