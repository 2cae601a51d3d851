"""Validates values against CRD schemas, with Kubernetes' messages."""

import ipaddress
import re
import uuid
from collections.abc import Callable, Mapping
from datetime import date, datetime
from typing import Any

from kvstore_kube.kube_api import patterns
from kvstore_kube.kube_api.crd.former import (
    ABSENT,
    former_elements,
    former_member,
    is_unchanged,
)
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    invalid,
    not_supported,
    required,
    too_long,
    too_many,
    type_invalid,
)
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, compact, list_at, object_at, same

_JSON_TYPES = {
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
    type(None): "null",
}


def _json_type(value: JsonValue) -> str:
    return _JSON_TYPES[type(value)]


def value_errors(
    value: JsonValue, schema: Mapping[str, Any], path: str, old: Any = ABSENT
) -> list[FieldError]:
    """Validate a value. Errors in a value that equals `old` are ignored (ratcheting)."""
    if value is None and schema.get("nullable"):
        return []
    errors = _type_error(value, schema, path)
    if not errors:
        errors = _enum_errors(value, schema, path)
        if isinstance(value, dict):
            errors += _object_errors(value, schema, path, old)
        elif isinstance(value, list):
            errors += _array_errors(value, schema, path, old)
        elif isinstance(value, str):
            errors += _string_errors(value, schema, path)
        elif isinstance(value, int | float) and not isinstance(value, bool):
            errors += _number_errors(value, schema, path)
        errors += _logic_errors(value, schema, path)
    return [] if errors and is_unchanged(value, old) else errors


def _type_error(value: JsonValue, schema: Mapping[str, Any], path: str) -> list[FieldError]:
    kind, found = schema.get("type"), _json_type(value)
    if schema.get("x-kubernetes-int-or-string"):
        fits = found in ("integer", "string")
        kind = "integer,string"
    elif not kind:
        return []
    else:
        is_whole = found == "number" and isinstance(value, float) and value.is_integer()
        fits = found == kind or (kind == "number" and found == "integer")
        fits = fits or (kind == "integer" and is_whole)
    if fits:
        return []
    why = f'{path or "<nil>"} in body must be of type {kind}: "{found}"'
    return [type_invalid(path or "<nil>", found, why)]


def _enum_errors(value: JsonValue, schema: Mapping[str, Any], path: str) -> list[FieldError]:
    allowed = list_at(schema, "enum")
    if not allowed or any(same(value, one) for one in allowed):
        return []
    shown = [one if isinstance(one, str) else compact(one) for one in allowed]
    return [not_supported(path, value, shown)]


def _invalid_in_body(path: str, value: JsonValue, why: str) -> FieldError:
    return invalid(path, value, f"{path} in body {why}")


def _number_errors(value: Any, schema: Mapping[str, Any], path: str) -> list[FieldError]:
    errors = []
    least, most = schema.get("minimum"), schema.get("maximum")
    if least is not None:
        is_open = schema.get("exclusiveMinimum") is True
        if value < least or (is_open and value == least):
            bound = "greater than" if is_open else "greater than or equal to"
            errors.append(_invalid_in_body(path, value, f"should be {bound} {compact(least)}"))
    if most is not None:
        is_open = schema.get("exclusiveMaximum") is True
        if value > most or (is_open and value == most):
            bound = "less than" if is_open else "less than or equal to"
            errors.append(_invalid_in_body(path, value, f"should be {bound} {compact(most)}"))
    unit = schema.get("multipleOf")
    if unit and value % unit:
        errors.append(_invalid_in_body(path, value, f"should be a multiple of {compact(unit)}"))
    return errors


def _string_errors(value: str, schema: Mapping[str, Any], path: str) -> list[FieldError]:
    errors = []
    least, most = schema.get("minLength"), schema.get("maxLength")
    if least is not None and len(value) < least:
        errors.append(_invalid_in_body(path, value, f"should be at least {least} chars long"))
    if most is not None and len(value) > most:
        errors.append(too_long(path, most))
    pattern = schema.get("pattern")
    if pattern and not patterns.matches(value, pattern):
        errors.append(_invalid_in_body(path, value, f"should match '{pattern}'"))
    form = schema.get("format")
    if form in _FORMATS and not _FORMATS[form](value):
        errors.append(_invalid_in_body(path, value, f"must be of type {form}: {compact(value)}"))
    return errors


def _reads(read: Callable[[str], object]) -> Callable[[str], bool]:
    def reads(text: str) -> bool:
        try:
            read(text)
        except ValueError:
            return False
        return True

    return reads


def _moment(text: str) -> datetime:
    if re.match(r"\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d", text) is None:
        raise ValueError("no RFC 3339")
    return datetime.fromisoformat(text)


_FORMATS: Mapping[Any, Callable[[str], bool]] = {
    "date-time": _reads(_moment),
    "date": _reads(date.fromisoformat),
    "ipv4": _reads(ipaddress.IPv4Address),
    "ipv6": _reads(ipaddress.IPv6Address),
    "cidr": _reads(lambda text: ipaddress.ip_network(text, strict=False)),
    "uuid": _reads(uuid.UUID),
    "email": lambda text: re.fullmatch(r"[^@\s]+@[^@\s]+", text) is not None,
    "duration": lambda text: re.fullmatch(r"-?(\d+(\.\d+)?(ns|us|µs|ms|s|m|h))+", text) is not None,
}


def _object_errors(
    value: JsonObject, schema: Mapping[str, Any], path: str, old: Any
) -> list[FieldError]:
    properties, values = object_at(schema, "properties"), schema.get("additionalProperties")
    errors = [
        required(inner_path(path, name))
        for name in list_at(schema, "required")
        if name not in value
    ]
    least, most = schema.get("minProperties"), schema.get("maxProperties")
    if least is not None and len(value) < least:
        errors.append(_invalid_in_body(path, value, f"should have at least {least} properties"))
    if most is not None and len(value) > most:
        errors.append(too_many(path, len(value), most))
    for name, one in value.items():
        child = properties.get(name, values)
        if isinstance(child, Mapping):
            errors += value_errors(one, child, inner_path(path, name), former_member(old, name))
    return errors


def inner_path(path: str, name: str) -> str:
    """Append a field name to a path."""
    return f"{path}.{name}" if path else name


def _array_errors(
    value: list[Any], schema: Mapping[str, Any], path: str, old: Any
) -> list[FieldError]:
    errors = []
    least, most = schema.get("minItems"), schema.get("maxItems")
    if least is not None and len(value) < least:
        errors.append(_invalid_in_body(path, value, f"should have at least {least} items"))
    if most is not None and len(value) > most:
        errors.append(too_many(path, len(value), most))
    items = schema.get("items")
    if isinstance(items, Mapping):
        for index, before in enumerate(former_elements(value, old, schema)):
            errors += value_errors(value[index], items, f"{path}[{index}]", before)
    return errors


def _logic_errors(value: JsonValue, schema: Mapping[str, Any], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for one in list_at(schema, "allOf"):
        errors += value_errors(value, one, path)
    alternatives = list_at(schema, "anyOf")
    if alternatives and all(value_errors(value, one, path) for one in alternatives):
        errors.append(_composite(path, "must validate at least one schema (anyOf)"))
    choices = list_at(schema, "oneOf")
    if choices:
        fitting = sum(not value_errors(value, one, path) for one in choices)
        if fitting != 1:
            found = "none valid" if fitting == 0 else f"{fitting} valid alternatives"
            why = f"must validate one and only one schema (oneOf). Found {found}"
            errors.append(_composite(path, why))
    if isinstance(schema.get("not"), Mapping) and not value_errors(value, schema["not"], path):
        errors.append(_composite(path, "must not validate the schema (not)"))
    return errors


def _composite(path: str, why: str) -> FieldError:
    return invalid("<nil>", "", f'"{path}" {why}')
