"""Validates values against CRD schemas, with the verdicts and messages of kube-openapi."""

import math
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.cel import regexes
from kvstore_kube.kube_api.crd.former import ABSENT, former_elements, former_member
from kvstore_kube.kube_api.crd.nodes import Node
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    invalid,
    not_supported,
    required,
    too_long,
    too_many,
    type_invalid,
)
from kvstore_kube.kube_api.go_syntax import go_float
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, compact, inner_path, quoted, same

_JSON_TYPES: Mapping[type, str] = {
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
}
_GO_FORMATS = {"integer": "int64", "number": "float64"}
_INT32, _INT64 = range(-(2**31), 2**31), range(-(2**63), 2**63)
_FLOAT32_MAX = 3.4028235677973366e38
_EXACT_MAX = 2**53 - 1
_POINTS = {"string": 5, "integer": 6, "number": 6, "array": 6, "object": 5, "boolean": 4}
"""What a value adds to the score of an alternative, by its type; see `_check`."""

Errors = list[FieldError]


def value_errors(value: JsonValue, node: Node, path: str = "", old: Any = ABSENT) -> Errors:
    """Validate the value at `path`. Messages name fields relative to that value.

    Errors in a part that is as it was in `old` are ignored (ratcheting).
    """
    errors: Errors = []
    _check(value, node, "", old, errors)
    placed = (
        replace(error, path=".".join(filter(None, (path, error.path.removeprefix(".")))) or "<nil>")
        for error in errors
    )
    return list({str(error): error for error in placed}.values())


def _check(value: JsonValue, node: Node, path: str, old: Any, errors: Errors) -> int:
    """Append a value's errors, and return a score that grows with the number of checks made.

    If no alternative of an anyOf or oneOf fits, the errors of the one with the best score are
    shown.
    """
    count = len(errors)
    if value is None:
        score = _check_null(node, path, errors)
    else:
        kind = _JSON_TYPES.get(type(value), "object")
        if kind == "integer" and value not in _INT64:
            kind, value = "number", float(value) if value.bit_length() < 1024 else math.inf  # noqa: PLR2004
        score = _POINTS[kind]
        if node.types or node.format:
            score += 2 if kind in node.types or _has_type(value, kind, node, path, errors) else 1
        if node.junctors:
            score += _check_junctors(value, node, path, errors)
        score += _CHECKS[kind](value, node, path, old, errors)
    if len(errors) > count and old is not ABSENT and _is_unchanged(value, old, node):
        del errors[count:]
    return score


def _check_null(node: Node, path: str, errors: Errors) -> int:
    fits = node.is_nullable or not node.types
    if not fits:
        errors.append(_wrong_type(path, ",".join(node.types), "null"))
    _check_enum(None, node, path, errors)
    return fits


def _has_type(value: JsonValue, kind: str, node: Node, path: str, errors: Errors) -> bool:
    """Check a value whose type the schema does not name."""
    types = node.types
    if (kind == "integer" and "number" in types) or (
        kind == "number" and "integer" in types and _is_whole(value)
    ):
        return True
    if node.format and kind not in ("string", "array"):
        errors.append(_wrong_type(path, node.format, _GO_FORMATS.get(kind, "")))
    elif node.format and "integer" not in types and "number" not in types:
        return True  # kube-openapi leaves strings and lists to the format, which ignores lists
    else:
        errors.append(_wrong_type(path, ",".join(types), kind))
    return False


def _is_whole(number: float) -> bool:
    return abs(number) <= _EXACT_MAX and math.isclose(number, round(number), rel_tol=1e-9)


def _wrong_type(path: str, wanted: str, actual: str) -> FieldError:
    return type_invalid(path, actual, f"{path} in body must be of type {wanted}: {quoted(actual)}")


def _in_body(path: str, value: JsonValue, why: str) -> FieldError:
    return invalid(path, value, f"{path} in body {why}")


def _check_enum(value: JsonValue, node: Node, path: str, errors: Errors) -> None:
    allowed = node.raw.get("enum")
    if not allowed or (type(value) is str and value in allowed):
        return
    # Kubernetes converts a number to the type of each allowed value, which may truncate it.
    forms = [value, int(value)] if type(value) is float and math.isfinite(value) else [value]
    if value is None or not any(same(form, choice) for choice in allowed for form in forms):
        shown = [choice if isinstance(choice, str) else compact(choice) for choice in allowed]
        errors.append(not_supported(path, value, shown))


def _check_boolean(value: JsonValue, node: Node, path: str, old: Any, errors: Errors) -> int:
    _check_enum(value, node, path, errors)
    return 0


def _check_string(value: str, node: Node, path: str, old: Any, errors: Errors) -> int:
    raw = node.raw
    if str in node.limited:
        if len(value) > raw.get("maxLength", math.inf):
            errors.append(too_long(path, raw["maxLength"]))
        elif len(value) < raw.get("minLength", 0):
            why = f"should be at least {raw['minLength']} chars long"
            errors.append(_in_body(path, value, why))
        elif raw.get("pattern") and not regexes.matches(value, raw["pattern"]):
            errors.append(_in_body(path, value, f"should match '{raw['pattern']}'"))
    if node.has_format is not None and not node.has_format(value):
        errors.append(_wrong_type(path, node.format, value))
    if "enum" in raw:
        _check_enum(value, node, path, errors)
    return node.has_format is not None


def _check_number(value: float, node: Node, path: str, old: Any, errors: Errors) -> int:
    raw = node.raw
    _is_in_range(value, node, "Checked", path, errors)
    for name, role in _BOUNDS.items():
        if (bound := raw.get(name)) is None:
            continue
        # Kubernetes truncates the bound of an integer: 0 satisfies `minimum: 0.5`.
        is_exact = _is_in_range(bound, node, role, path, errors) and isinstance(value, int)
        number, bound = (value, int(bound)) if is_exact else (float(value), float(bound))
        shown = str(bound) if is_exact else go_float(bound)
        if name == "multipleOf":
            if bound <= 0:
                why = f"factor MultipleOf declared for {path} must be positive: {shown}"
                errors.append(invalid(path, bound, why))
            elif number % bound if is_exact else not _is_whole(number / bound):
                errors.append(_in_body(path, number, f"should be a multiple of {shown}"))
            continue
        is_open = bool(raw.get(f"exclusive{name.title()}"))
        side, excess = (
            ("greater", bound - number) if name == "minimum" else ("less", number - bound)
        )
        if excess > 0 or (is_open and excess == 0):
            relation = f"{side} than" if is_open else f"{side} than or equal to"
            errors.append(_in_body(path, number, f"should be {relation} {shown}"))
    _check_enum(value, node, path, errors)
    return 0


_BOUNDS = {"multipleOf": "MultipleOf", "minimum": "Minimum boundary", "maximum": "Maximum boundary"}


def _is_in_range(number: float, node: Node, role: str, path: str, errors: Errors) -> bool:
    """Check that a value or a bound fits the schema's numeric type, as 1.36 and later do."""
    if node.types == ("integer",):
        allowed = _INT32 if node.format == "int32" else _INT64
        fits = allowed.start <= number < allowed.stop and number % 1 == 0
    else:
        fits = node.format != "float" or abs(number) < _FLOAT32_MAX
    if fits or not release.since(36):
        return True
    form = f"with format {node.format}" if node.format else "(default format)"
    errors.append(invalid("", "", f"{role} value must be of type {node.types[0]} {form} in {path}"))
    return False


def _check_array(value: list[Any], node: Node, path: str, old: Any, errors: Errors) -> int:
    score, items = 0, node.items
    if items is not None:
        for index, before in enumerate(_former_items(value, old, node)):
            score += _check(value[index], items, f"{path}[{index}]", before, errors)
    if list in node.limited:
        _check_size(len(value), node, path, "Items", errors)
    _check_enum(value, node, path, errors)
    return score


def _former_items(value: list[Any], old: Any, node: Node) -> list[Any]:
    if old is ABSENT or node.list_type != "map":
        return [ABSENT] * len(value)
    return former_elements(value, old, node.raw)


def _check_size(size: int, node: Node, path: str, parts: str, errors: Errors) -> None:
    least, most = node.raw.get(f"min{parts}", 0), node.raw.get(f"max{parts}", size)
    if size < least:
        errors.append(_in_body(path, size, f"should have at least {least} {parts.lower()}"))
    if size > most:
        errors.append(too_many(path, size, most))


def _check_object(value: JsonObject, node: Node, path: str, old: Any, errors: Errors) -> int:
    raw, fields, score = node.raw, node.fields, 0
    if "enum" in raw:
        _check_enum(value, node, path, errors)
    if dict in node.limited:
        _check_size(len(value), node, path, "Properties", errors)
    for name, field_value in value.items():
        before = ABSENT if old is ABSENT else former_member(old, name)
        if (child := fields.get(name)) is not None:
            if not path and name in ("apiVersion", "kind"):
                before = ABSENT  # the old object was converted, so its type proves nothing
            score += _check(field_value, child, f"{path}.{name}" if path else name, before, errors)
        elif node.values is not None:
            score += _check(field_value, node.values, f"{path}.{name}", before, errors)
        elif raw.get("additionalProperties") is False:
            errors.append(invalid(path, name, f"{path}.{name} in body is a forbidden property"))
    for name in raw.get("required") or ():
        if name not in value:
            errors.append(required(inner_path(path, name)))
    return score


_CHECKS: Mapping[str, Any] = {
    "boolean": _check_boolean,
    "string": _check_string,
    "integer": _check_number,
    "number": _check_number,
    "array": _check_array,
    "object": _check_object,
}


def _check_junctors(value: JsonValue, node: Node, path: str, errors: Errors) -> int:
    score = 0
    for name in ("anyOf", "oneOf", "allOf", "not"):
        if name not in node.junctors:
            continue
        results = [_attempt(value, alternative, path) for alternative in node.junctors[name]]
        fitting = [attempt for attempt in results if not attempt[1]]
        if name == "allOf":
            shown = results
        elif name == "not" or (name == "oneOf" and len(fitting) > 1):
            shown = []
        else:
            shown = fitting[:1] or [max(results, key=lambda attempt: attempt[0])]
        score += sum(points for points, _ in shown)
        inner = [error for _, own_errors in shown for error in own_errors]
        why = _junctor_problem(name, len(fitting), len(results))
        own = [invalid("", "", f"{quoted(path)} {why}")] if why else []
        errors += inner + own if name == "allOf" else own + inner
    return score


def _attempt(value: JsonValue, node: Node, path: str) -> tuple[int, Errors]:
    errors: Errors = []
    return _check(value, node, path, ABSENT, errors), errors


def _junctor_problem(name: str, fitting: int, alternatives: int) -> str:
    if name == "anyOf" and not fitting:
        return "must validate at least one schema (anyOf)"
    if name == "oneOf" and fitting != 1:
        detail = f"{fitting} valid alternatives" if fitting else "none valid"
        return f"must validate one and only one schema (oneOf). Found {detail}"
    if name == "allOf" and fitting != alternatives:
        return "must validate all the schemas (allOf)" + ("" if fitting else ". None validated")
    return "must not validate the schema (not)" if name == "not" and fitting else ""


def _is_unchanged(value: JsonValue, old: Any, node: Node | None) -> bool:
    """Whether a value is as it was. A field without a schema always counts as changed."""
    if node is None or old is ABSENT:
        return False
    if isinstance(value, dict) and isinstance(old, dict):
        return len(value) == len(old) and all(
            _is_unchanged(child, old.get(name, ABSENT), node.fields.get(name, node.values))
            for name, child in value.items()
        )
    if isinstance(value, list) and isinstance(old, list) and node.list_type == "map":
        pairs = zip(value, _former_items(value, old, node), strict=True)
        return len(value) == len(old) and all(_is_unchanged(*pair, node.items) for pair in pairs)
    return same(value, old)
