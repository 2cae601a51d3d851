"""Checks the CEL rules of a CRD's schema when the CRD is written."""

from collections.abc import Mapping
from typing import Any

from kvstore_kube.kube_api.cel.expressions import ExpressionSyntaxError, marked
from kvstore_kube.kube_api.cel.syntax import selections
from kvstore_kube.kube_api.crd.embedded import is_embedded
from kvstore_kube.kube_api.crd.rule_values import escaped
from kvstore_kube.kube_api.crd.rules import compiled
from kvstore_kube.kube_api.field_errors import FieldError, invalid, required
from kvstore_kube.kube_api.objects import list_at, object_at, string_at

_TEXT: Mapping[str, Any] = {"type": "string"}
_METADATA = {"type": "object", "properties": {"name": _TEXT, "generateName": _TEXT}}
_TYPE_META: Mapping[str, Any] = {"apiVersion": _TEXT, "kind": _TEXT, "metadata": _METADATA}


def rule_definition_errors(
    schema: Mapping[str, Any], path: str, *, is_root: bool = True
) -> list[FieldError]:
    """Validate the rules in and below a schema, which is structural and has valid defaults."""
    errors = _rule_errors(schema, path, is_root=is_root)
    children = {f"properties[{name}]": one for name, one in object_at(schema, "properties").items()}
    children |= {name: schema.get(name) for name in ("items", "additionalProperties")}
    for name, child in children.items():
        if isinstance(child, dict):
            errors += rule_definition_errors(child, f"{path}.{name}", is_root=False)
    return errors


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
