"""Formats values for error messages that show a struct, a map or a list.

Kubernetes 1.33 prints them like Go's `%#v`, and later releases as JSON.
`go_printed` formats like `%v`, for messages that show patches.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from decimal import Decimal
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.field_errors import FieldError, Printed, as_json
from kvstore_kube.kube_api.objects import compact, list_at, member, quoted, string_at

_REQUIREMENT = "v1.LabelSelectorRequirement"
_TYPES = {
    bool: "bool",
    int: "int64",
    float: "float64",
    str: "string",
    list: "[]interface {}",
    type(None): "<nil>",
}


def go_map(value: Mapping[str, Any] | None) -> Printed:
    """Return `map[string]string{"a":"b"}`."""
    if release.since(34):
        return Printed(as_json(value))
    if value is None:
        return Printed("map[string]string(nil)")
    pairs = ", ".join(f"{quoted(key)}:{quoted(str(value[key]))}" for key in sorted(value))
    return Printed(f"map[string]string{{{pairs}}}")


def go_list(items: Iterable[str | int] | None, kind: str = "string") -> Printed:
    """Return `[]string{"a", "b"}`."""
    if release.since(34):
        return Printed(as_json(None if items is None else list(items)))
    if items is None:
        return Printed(f"[]{kind}(nil)")
    return Printed(f"[]{kind}{{{', '.join(map(compact, items))}}}")


def go_int_or_string(text: str) -> Printed:
    """Format an IntOrString that holds a string."""
    if release.since(34):
        return Printed(quoted(text))
    return Printed(f"intstr.IntOrString{{Type:1, IntVal:0, StrVal:{quoted(text)}}}")


def go_number(number: int) -> Printed:
    """Format an IntOrString that holds a number."""
    if release.since(34):
        return Printed(number)
    return Printed(f'intstr.IntOrString{{Type:0, IntVal:{number}, StrVal:""}}')


def go_time(text: str) -> Printed:
    """Format a timestamp."""
    return Printed(quoted(text) if release.since(34) else f"{text[:10]} {text[11:-1]} +0000 UTC")


def go_struct(kind: str, **fields: Any) -> Printed:
    """Format a struct of an internal type, whose fields have their Go names even in JSON."""
    if release.since(34):
        return _in_order(fields)
    shown = ", ".join(f"{name}:{_go_value(value)}" for name, value in fields.items())
    return Printed(f"{kind}{{{shown}}}")


def _go_value(value: Any) -> str:
    return str(go_list(value)) if isinstance(value, list) else compact(value)


def _in_order(value: Any) -> Printed:
    return Printed(json.dumps(value, separators=(",", ":"), ensure_ascii=False))


def go_printed(value: Any) -> str:
    """Return `map[a:1 b:[x y]]`."""
    if isinstance(value, Mapping):
        return f"map[{' '.join(f'{key}:{go_printed(value[key])}' for key in sorted(value))}]"
    if isinstance(value, list):
        return f"[{' '.join(map(go_printed, value))}]"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float):
        return go_float(value)
    return "<nil>" if value is None else str(value)


def go_float(number: float) -> str:
    """Format a float like `%v`: `0.5`, `3`, `1e+06`."""
    exact = Decimal(repr(number)).normalize()
    if not exact.is_finite() or exact.adjusted() in range(-4, 6):
        return f"{exact:f}"
    return f"{exact.scaleb(-exact.adjusted()):f}e{exact.adjusted():+03d}"


def go_literal(value: Any) -> Printed:
    """Format a JSON value: `map[string]interface {}{"a":[]interface {}{1, "b"}}`."""
    if isinstance(value, dict):
        parts = [f"{quoted(key)}:{go_literal(value[key])!s}" for key in sorted(value)]
    elif isinstance(value, list):
        parts = [go_literal(element) for element in value]
    elif isinstance(value, str | None):
        return Printed("interface {}(nil)" if value is None else quoted(value))
    else:
        return Printed(go_printed(value))
    return Printed(f"{go_type(value)}{{{', '.join(parts)}}}")


def with_go_value(error: FieldError) -> FieldError:
    """Return an error about a value of a custom object, which Go holds without a static type."""
    value = error.value
    if isinstance(value, float) or (isinstance(value, dict | list) and not release.since(34)):
        return replace(error, value=go_literal(value))
    return error


def go_type(value: Any) -> str:
    """Return the Go type that holds a JSON value, as `%T` prints it."""
    return _TYPES.get(type(value), "map[string]interface {}")


def go_selector(selector: Any) -> Printed:
    """Format a LabelSelector."""
    if release.since(34):
        pairs = dict(sorted((member(selector, "matchLabels") or {}).items()))
        parts = {"matchLabels": pairs, "matchExpressions": member(selector, "matchExpressions")}
        return _in_order(selector and {name: part for name, part in parts.items() if part})
    requirements = member(selector, "matchExpressions")
    shown = f"[]{_REQUIREMENT}(nil)"
    if requirements is not None:
        shown = f"[]{_REQUIREMENT}{{{', '.join(map(_requirement, requirements))}}}"
    labels = go_map(member(selector, "matchLabels"))
    return Printed(f"v1.LabelSelector{{MatchLabels:{labels!s}, MatchExpressions:{shown}}}")


def _requirement(requirement: Any) -> str:
    values = go_list(
        list_at(requirement, "values") if member(requirement, "values") is not None else None
    )
    key = quoted(string_at(requirement, "key"))
    operator = quoted(string_at(requirement, "operator"))
    return f"{_REQUIREMENT}{{Key:{key}, Operator:{operator}, Values:{values!s}}}"
