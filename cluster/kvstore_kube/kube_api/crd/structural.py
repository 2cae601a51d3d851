"""Checks that CRD schemas are structural: every node has a type, and junctors define no fields.

See "Specifying a structural schema" in the Kubernetes documentation. Everything that pruning and
defaulting need must be outside allOf, anyOf, oneOf and not.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from kvstore_kube.kube_api import patterns
from kvstore_kube.kube_api.cel.expressions import ExpressionSyntaxError, marked
from kvstore_kube.kube_api.cel.syntax import selections
from kvstore_kube.kube_api.crd.embedded import is_embedded
from kvstore_kube.kube_api.crd.rule_values import escaped
from kvstore_kube.kube_api.crd.rules import compiled
from kvstore_kube.kube_api.crd.values import value_errors
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import list_at, object_at, string_at

_TYPES = ("array", "boolean", "integer", "number", "object", "string")
_STRUCTURE_IN_LOGIC = (
    "type",
    "default",
    "additionalProperties",
    "nullable",
    "description",
    "title",
)
_LOGIC = ("allOf", "anyOf", "oneOf")
_FORBIDDEN = ("$ref", "definitions", "dependencies", "patternProperties", "additionalItems", "id")

_TEXT: Mapping[str, Any] = {"type": "string"}
_METADATA = {"type": "object", "properties": {"name": _TEXT, "generateName": _TEXT}}
_TYPE_META: Mapping[str, Any] = {"apiVersion": _TEXT, "kind": _TEXT, "metadata": _METADATA}


def structural_errors(
    schema: Mapping[str, Any], path: str, *, is_root: bool = True
) -> list[FieldError]:
    """Return an error for each violation of the structural schema rules."""
    errors = _type_errors(schema, path, is_root=is_root)
    errors += [
        forbidden(f"{path}.{name}", f"{name} is not supported")
        for name in _FORBIDDEN
        if name in schema
    ]
    if schema.get("uniqueItems") is True:
        errors.append(forbidden(f"{path}.uniqueItems", "uniqueItems cannot be set to true"))
    errors += (
        _list_errors(schema, path)
        + _pattern_errors(schema, path)
        + _rule_errors(schema, path, is_root=is_root)
        + _default_errors(schema, path)
    )
    for name, child in object_at(schema, "properties").items():
        errors += structural_errors(child, f"{path}.properties[{name}]", is_root=False)
    if isinstance(schema.get("items"), Mapping):
        errors += structural_errors(schema["items"], f"{path}.items", is_root=False)
    values = schema.get("additionalProperties")
    if isinstance(values, Mapping):
        errors += structural_errors(values, f"{path}.additionalProperties", is_root=False)
    if values is not None and schema.get("properties"):
        errors.append(forbidden(f"{path}.additionalProperties", "must not be used with properties"))
    for name in _LOGIC:
        for index, one in enumerate(list_at(schema, name)):
            errors += _logic_errors(one, f"{path}.{name}[{index}]")
    if isinstance(schema.get("not"), Mapping):
        errors += _logic_errors(schema["not"], f"{path}.not")
    return errors


def _type_errors(schema: Mapping[str, Any], path: str, *, is_root: bool) -> list[FieldError]:
    kind = schema.get("type")
    is_free = bool(
        schema.get("x-kubernetes-int-or-string")
        or schema.get("x-kubernetes-preserve-unknown-fields")
    )
    if not kind:
        why = (
            "must not be empty at the root"
            if is_root
            else "must not be empty for specified object fields"
        )
        return [] if is_free and not is_root else [required(f"{path}.type", why)]
    if kind not in _TYPES:
        return [not_supported(f"{path}.type", kind, _TYPES)]
    if is_root and kind != "object":
        return [invalid(f"{path}.type", kind, "must be object at the root")]
    if kind == "array" and not isinstance(schema.get("items"), Mapping):
        return [required(f"{path}.items", "must be specified")]
    return []


def _list_errors(schema: Mapping[str, Any], path: str) -> list[FieldError]:
    kind = schema.get("x-kubernetes-list-type")
    keys = list_at(schema, "x-kubernetes-list-map-keys")
    where = f"{path}.x-kubernetes-list-map-keys"
    if kind not in (None, "atomic", "set", "map"):
        return [not_supported(f"{path}.x-kubernetes-list-type", kind, ("atomic", "set", "map"))]
    if kind != "map":
        return (
            [forbidden(where, "must be unset if x-kubernetes-list-type is not map")] if keys else []
        )
    if not keys:
        return [required(where, "must not be empty if x-kubernetes-list-type is map")]
    items = object_at(schema, "items")
    properties, needed = object_at(items, "properties"), list_at(items, "required")
    errors = []
    for index, key in enumerate(keys):
        if key not in properties:
            why = "entries must all be names of item properties"
            errors.append(invalid(f"{where}[{index}]", key, why))
        elif key not in needed and "default" not in properties[key]:
            why = (
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be"
                " a required property"
            )
            errors.append(required(f"{path}.items.properties[{key}].default", why))
    return errors


def _pattern_errors(schema: Mapping[str, Any], path: str) -> list[FieldError]:
    pattern = string_at(schema, "pattern")
    try:
        patterns.check(pattern)
    except patterns.PatternError as error:
        return [
            invalid(
                f"{path}.pattern",
                pattern,
                f"must be a valid regular expression, but isn't: {error}",
            )
        ]
    return []


def _rule_errors(schema: Mapping[str, Any], path: str, *, is_root: bool) -> list[FieldError]:
    errors = []
    for index, rule in enumerate(list_at(schema, "x-kubernetes-validations")):
        for name in ("rule", "messageExpression"):
            text = string_at(rule, name)
            where = f"{path}.x-kubernetes-validations[{index}].{name}"
            if not text:
                errors += [required(where, "rule is not specified")] if name == "rule" else []
                continue
            try:
                compiled(text)
                problem = undefined_field(text, schema, is_root=is_root)
            except ExpressionSyntaxError as error:
                problem = str(error)
            if problem:
                errors.append(invalid(where, text, f"compilation failed: {problem}"))
    return errors


def _default_errors(schema: Mapping[str, Any], path: str) -> list[FieldError]:
    """Validate a schema's default, whose errors would otherwise affect every object."""
    default = schema.get("default")
    if default is None:
        return []
    return [
        replace(error, path=f"{path}.default.{error.path}".removesuffix(".").removesuffix(".<nil>"))
        for error in value_errors(default, schema, "")
    ]


def _logic_errors(schema: Mapping[str, Any], path: str) -> list[FieldError]:
    errors = _pattern_errors(schema, path)
    for name in _STRUCTURE_IN_LOGIC:
        if name not in schema:
            continue
        is_int_or_string = name == "type" and schema[name] in ("integer", "string")
        if not is_int_or_string:
            errors.append(forbidden(f"{path}.{name}", "must be empty to be structural"))
    for name, child in object_at(schema, "properties").items():
        errors += _logic_errors(child, f"{path}.properties[{name}]")
    if isinstance(schema.get("items"), Mapping):
        errors += _logic_errors(schema["items"], f"{path}.items")
    for name in _LOGIC:
        for index, one in enumerate(list_at(schema, name)):
            errors += _logic_errors(one, f"{path}.{name}[{index}]")
    if isinstance(schema.get("not"), Mapping):
        errors += _logic_errors(schema["not"], f"{path}.not")
    return errors


def undefined_field(text: str, schema: Mapping[str, Any], *, is_root: bool) -> str:
    """Return CEL's error for the first undefined field that a rule selects, or "".

    Only chains such as `self.a.b` are checked: the results of macros and functions are untyped
    here.
    """
    for start, names in selections(text, ("self", "oldSelf")):
        at: Mapping[str, Any] = schema
        is_resource = is_root or is_embedded(schema)
        for place, name in names:
            known = {escaped(one): child for one, child in object_at(at, "properties").items()}
            if not known or at.get("additionalProperties"):
                break  # a map, or of unknown structure
            known |= _TYPE_META if is_resource else {}
            if name not in known:
                return marked(text, start + place, f"undefined field '{name}'")
            at = known[name]
            is_resource = is_embedded(at)
    return ""
