"""Converts custom objects to the types and field names that CEL rules see."""

import base64
import binascii
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from kvstore_kube.kube_api.crd.embedded import is_embedded
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, object_at
from kvstore_kube.kube_api.times import duration_s

_SEEN_METADATA = ("name", "generateName")
_RESERVED = frozenset(
    [
        *("true", "false", "null", "in", "as", "break", "const", "continue", "else", "for"),
        *("function", "if", "import", "let", "loop", "package", "namespace", "return", "var"),
        *("void", "while"),
    ]
)
_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}


def escaped(name: str) -> str:
    """Escape a field name for CEL, whose identifiers exclude keywords, `-`, `.` and `/`."""
    if name in _RESERVED:
        return f"__{name}__"
    return re.sub(r"__|[-./]", lambda found: _ESCAPES[found[0]], name)


def in_rules(value: JsonValue, schema: Mapping[str, Any], *, is_root: bool = False) -> Any:
    """Convert a value for CEL rules. Of a resource's metadata, only the names are visible.

    Raises:
        ValueError: a string does not have the format that its schema requires.
    """
    if isinstance(value, dict):
        return _object(value, schema, is_resource=is_root or is_embedded(schema))
    if isinstance(value, list):
        items = schema.get("items")
        return [in_rules(one, items) for one in value] if isinstance(items, Mapping) else value
    kind = schema.get("type")
    if isinstance(value, str) and kind == "string":
        return _FORMATS.get(schema.get("format"), str)(value)
    if kind == "number" and isinstance(value, int) and not isinstance(value, bool):
        return float(value)
    if kind == "integer" and isinstance(value, float):
        return int(value)
    return value


def _object(value: JsonObject, schema: Mapping[str, Any], *, is_resource: bool) -> JsonObject:
    properties, values = object_at(schema, "properties"), schema.get("additionalProperties")
    seen = {}
    for name, one in value.items():
        if is_resource and name == "metadata":
            seen[name] = {key: text for key, text in one.items() if key in _SEEN_METADATA}
        elif name in properties:
            seen[escaped(name)] = in_rules(one, properties[name])
        else:
            seen[name] = in_rules(one, values) if isinstance(values, Mapping) else one
    return seen


def _bytes(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error as error:
        raise ValueError(f"Invalid byte formatted string {text}: {error}") from None


def _moment(text: str) -> datetime:
    moment = datetime.fromisoformat(text)
    return moment if moment.tzinfo is not None else moment.replace(tzinfo=UTC)


_FORMATS: Mapping[Any, Callable[[str], Any]] = {
    "byte": _bytes,
    "date": _moment,
    "date-time": _moment,
    "duration": lambda text: timedelta(seconds=duration_s(text)),
}
