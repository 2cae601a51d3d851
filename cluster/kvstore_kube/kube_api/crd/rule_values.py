"""Converts custom objects to the values that CEL rules see."""

import base64
import re
from collections.abc import Callable, Mapping
from typing import Any

from kvstore_kube.kube_api.cel import time_text
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.types import RESERVED
from kvstore_kube.kube_api.cel.values import INT_MAX, Duration, Invalid, KeyedList, Timestamp
from kvstore_kube.kube_api.crd.embedded import is_embedded
from kvstore_kube.kube_api.crd.rule_types import escaped, resource_properties
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, list_at, object_at

_HIDDEN = "\0"
"""The prefix of fields that rules cannot name, but that count when objects are compared."""


class Converter:
    """Converts the values of one request, each once however many rules are above it."""

    def __init__(self) -> None:
        self._known: dict[tuple[int, int], tuple[object, Any]] = {}
        """By the identities of a value and its schema, which the entry keeps alive."""

    def value(self, value: JsonValue, schema: Mapping[str, Any], *, is_root: bool = False) -> Any:
        """Return the CEL value of a part of an object."""
        cls = type(value)
        if cls is str:
            return _formatted(value, schema) if "format" in schema else value
        if cls is not dict and cls is not list:
            kind = schema.get("type")
            if cls is int and kind == "number":
                return float(value)
            return int(value) if cls is float and kind == "integer" else value
        key = id(value), id(schema)
        if key not in self._known:
            converted = (
                self._list(value, schema)
                if cls is list
                else self._object(value, schema, is_resource=is_root or is_embedded(schema))
            )
            self._known[key] = (value, schema), converted
        return self._known[key][1]

    def _list(self, value: list[Any], schema: Mapping[str, Any]) -> list[Any]:
        item_schema = schema.get("items")
        if not isinstance(item_schema, dict):
            return value
        items = [self.value(element, item_schema) for element in value]
        if schema.get("x-kubernetes-list-type") not in ("map", "set"):
            return items
        keys = list_at(schema, "x-kubernetes-list-map-keys")
        return KeyedList(items, tuple(escaped(key) or _HIDDEN + key for key in keys))

    def _object(self, value: JsonObject, schema: Mapping[str, Any], *, is_resource: bool) -> Any:
        values = schema.get("additionalProperties")
        if isinstance(values, dict):
            return {key: self.value(child, values) for key, child in value.items()}
        properties = resource_properties(schema) if is_resource else object_at(schema, "properties")
        seen = {}
        for name, child in value.items():
            field = escaped(name) if child is not None and name in properties else ""
            if not field:
                seen[_HIDDEN + name] = child
                continue
            seen[field] = self.value(child, properties[name])
            if name in RESERVED:  # both spellings work
                seen[name] = seen[field]
        return seen


def _formatted(text: str, schema: Mapping[str, Any]) -> Any:
    if schema["format"] not in _FORMATS or schema.get("type") != "string":
        return text
    what, parse = _FORMATS[schema["format"]]
    try:
        return parse(text)
    except (EvaluationError, ValueError) as error:
        return Invalid(f"Invalid {what} {text}: {error}")


_UNIT_WORDS = (
    (r"ns|nano.*", 1),
    (r"us|µs|micro.*", 10**3),
    (r"ms|milli.*", 10**6),
    (r"s|sec.*", time_text.SECOND),
    (r"m|min.*", 60 * time_text.SECOND),
    (r"hr?|hour.*", 3600 * time_text.SECOND),
    (r"d|day.*", 86_400 * time_text.SECOND),
    (r"wk?|week.*", 7 * 86_400 * time_text.SECOND),
)


def _duration(text: str) -> Duration:
    """Parse a duration of Go, or one in words such as `2 weeks 1d`."""
    try:
        return time_text.parse_duration(text)
    except EvaluationError:
        parts = [
            int(count) * nanoseconds
            for count, word in re.findall(r"(?<!\d)(\d++)\s*+([A-Za-zµ]+)", text)
            for pattern, nanoseconds in _UNIT_WORDS
            if re.fullmatch(pattern, word.lower())
        ]
        if not parts or sum(parts) > INT_MAX:
            raise
        return Duration(sum(parts))


def _date_time(text: str) -> Timestamp:
    has_zone = re.search(r"(?:Z|[+-]\d\d:\d\d)\Z", text)
    return time_text.parse_timestamp(text if has_zone else f"{text}Z") if text else Timestamp(0)


_FORMATS: Mapping[Any, tuple[str, Callable[[str], Any]]] = {
    "byte": ("byte formatted string", lambda text: base64.b64decode(text, "-_", validate=True)),
    "date": ("date formatted string", lambda text: time_text.parse_timestamp(f"{text}T00:00:00Z")),
    "date-time": ("date-time formatted string", _date_time),
    "duration": ("duration", _duration),
}
