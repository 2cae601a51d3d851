"""Evaluates the CEL rules of custom resources: the `x-kubernetes-validations` of schemas."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from kvstore_kube.kube_api.cel import expressions
from kvstore_kube.kube_api.cel.expressions import FAILURES, evaluated
from kvstore_kube.kube_api.cel.library import optional
from kvstore_kube.kube_api.crd.former import ABSENT, former_elements, former_member, is_unchanged
from kvstore_kube.kube_api.crd.rule_values import in_rules
from kvstore_kube.kube_api.field_errors import FieldError, Problem
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, list_at, object_at, string_at

if TYPE_CHECKING:
    import cel

_VARIABLES = frozenset({"self", "oldSelf"})
_REASONS = {
    "FieldValueInvalid": Problem.INVALID,
    "FieldValueForbidden": Problem.FORBIDDEN,
    "FieldValueRequired": Problem.REQUIRED,
    "FieldValueDuplicate": Problem.DUPLICATE,
}


def compiled(text: str) -> "cel.Program":
    """Return the compiled rule.

    Raises:
        ExpressionSyntaxError: it cannot be compiled.
    """
    return expressions.compiled(text, _VARIABLES)


def has_rules(schema: Mapping[str, Any]) -> bool:
    """Whether a schema has rules anywhere."""
    return bool(schema.get("x-kubernetes-validations")) or any(
        has_rules(one)
        for one in (
            *object_at(schema, "properties").values(),
            schema.get("items"),
            schema.get("additionalProperties"),
        )
        if isinstance(one, Mapping)
    )


def rules_errors(obj: JsonObject, schema: Mapping[str, Any], old: Any = ABSENT) -> list[FieldError]:
    """Return an error for each CEL rule that an object violates.

    Transition rules apply only where an old value exists. Other rules are ratcheted: they do not
    fail on unchanged values.
    """
    return list(_broken(_Node(obj, old, "", (obj, old), is_root=True), schema))


@dataclass(frozen=True, slots=True)
class _Node:
    """A value in an object, with its path and its old value."""

    value: JsonValue
    old: Any
    path: str
    nearest: tuple[JsonValue, Any]
    """The nearest enclosing value whose old value is known, paired with that old value."""
    is_root: bool = False

    def below(self, value: JsonValue, old: Any, name: str) -> "_Node":
        """Return the node of a field or list item."""
        path = f"{self.path}{name}" if self.path else name.removeprefix(".")
        return _Node(value, old, path, self.nearest if old is ABSENT else (value, old))


def _broken(node: _Node, schema: Mapping[str, Any]) -> Iterator[FieldError]:
    value, old = node.value, node.old
    if value is None:
        return
    if schema.get("x-kubernetes-validations"):
        yield from _broken_here(node, schema)
    if isinstance(value, dict):
        properties, values = object_at(schema, "properties"), schema.get("additionalProperties")
        is_atomic = schema.get("x-kubernetes-map-type") == "atomic"
        for name, one in value.items():
            child = properties.get(name, values)
            if isinstance(child, Mapping):
                before = ABSENT if is_atomic else former_member(old, name)
                yield from _broken(node.below(one, before, f".{name}"), child)
    elif isinstance(value, list) and isinstance(schema.get("items"), Mapping):
        for index, before in enumerate(former_elements(value, old, schema)):
            yield from _broken(node.below(value[index], before, f"[{index}]"), schema["items"])


def _broken_here(node: _Node, schema: Mapping[str, Any]) -> Iterator[FieldError]:
    variables = {"self": in_rules(node.value, schema, is_root=node.is_root)}
    has_old = node.old is not ABSENT and node.old is not None
    old = in_rules(node.old, schema, is_root=node.is_root) if has_old else None
    for rule in list_at(schema, "x-kubernetes-validations"):
        text = string_at(rule, "rule")
        is_about_changes = "oldSelf" in compiled(text).variables()
        if rule.get("optionalOldSelf") is True:
            variables["oldSelf"] = optional(old)
        elif has_old:
            variables["oldSelf"] = old
        elif is_about_changes:
            continue
        try:
            if evaluated(text, variables) is True:
                continue
            message = _message(rule, variables)
        except FAILURES as error:
            message = f"rule evaluation error: {error}"
        if is_about_changes or not is_unchanged(*node.nearest):
            problem = _REASONS.get(string_at(rule, "reason"), Problem.INVALID)
            kind = string_at(schema, "type") or "object"
            yield FieldError(problem, f"{node.path}{string_at(rule, 'fieldPath')}", kind, message)


def _message(rule: Mapping[str, Any], variables: Mapping[str, JsonValue]) -> str:
    expression = string_at(rule, "messageExpression")
    if expression:
        try:
            text = evaluated(expression, variables)
        except FAILURES:
            text = ""  # as Kubernetes does, which logs the error
        if isinstance(text, str) and text.strip():
            return text
    return string_at(rule, "message") or f"failed rule: {string_at(rule, 'rule').strip()}"
