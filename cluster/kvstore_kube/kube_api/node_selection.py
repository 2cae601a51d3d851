"""Decides which nodes a pod's spec allows, and which taints it tolerates. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from kvstore_kube.kube_api.objects import JsonObject, list_at, member, same, string_at


def is_tolerated(taint: Mapping[str, Any], tolerations: Iterable[JsonObject]) -> bool:
    """Whether one of `tolerations` matches a taint (core/v1 Toleration)."""
    return any(_tolerates(toleration, taint) for toleration in tolerations)


def _tolerates(toleration: JsonObject, taint: Mapping[str, Any]) -> bool:
    effect, key = string_at(toleration, "effect"), string_at(toleration, "key")
    if effect and effect != taint.get("effect"):
        return False
    if key and key != taint.get("key"):
        return False
    if string_at(toleration, "operator") == "Exists":
        return True
    return bool(key) and string_at(toleration, "value") == (taint.get("value") or "")


def merged_tolerations(tolerations: Sequence[JsonObject]) -> list[JsonObject]:
    """Drop the tolerations that another one covers, keeping the first of any duplicates."""
    merged: list[JsonObject] = []
    for index, toleration in enumerate(tolerations):
        later = [other for other in tolerations[index + 1 :] if not same(toleration, other)]
        if not any(_includes(other, toleration) for other in (*merged, *later)):
            merged.append(toleration)
    return merged


def _includes(wide: JsonObject, narrow: JsonObject) -> bool:
    """Whether one toleration covers another, for at least as long."""
    if same(wide, narrow):
        return True
    operator, key = string_at(wide, "operator"), string_at(wide, "key")
    if key != string_at(narrow, "key") and (key or operator != "Exists"):
        return False
    if string_at(wide, "effect") not in ("", string_at(narrow, "effect")):
        return False
    most, seconds = member(wide, "tolerationSeconds"), member(narrow, "tolerationSeconds")
    is_bounded = string_at(wide, "effect") == "NoExecute" and most is not None
    if is_bounded and (seconds is None or seconds > most):
        return False
    if operator == "Exists":
        return True
    return string_at(narrow, "operator") != "Exists" and string_at(narrow, "value") == string_at(
        wide, "value"
    )


def matches_node(spec: JsonObject, labels: Mapping[str, Any], name: str) -> bool:
    """Whether a node satisfies a pod's nodeSelector and required node affinity."""
    selector = member(spec, "nodeSelector") or {}
    if any(labels.get(key) != value for key, value in selector.items()):
        return False
    path = ("affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution")
    required = member(spec, *path)
    return required is None or matches_selector(required, labels, name)


def matches_selector(selector: JsonObject, labels: Mapping[str, Any], name: str) -> bool:
    """Whether a node matches one of the terms of a NodeSelector."""
    return any(matches_term(term, labels, name) for term in list_at(selector, "nodeSelectorTerms"))


def matches_term(term: JsonObject, labels: Mapping[str, Any], name: str) -> bool:
    """Whether a node matches a NodeSelectorTerm; an empty term matches none."""
    by_label, by_field = list_at(term, "matchExpressions"), list_at(term, "matchFields")
    if not by_label and not by_field:
        return False
    fields = {"metadata.name": name}
    return all(_fits(requirement, labels) for requirement in by_label) and all(
        _fits(requirement, fields) for requirement in by_field
    )


def _fits(expression: JsonObject, labels: Mapping[str, Any]) -> bool:
    value = labels.get(string_at(expression, "key"))
    values = list_at(expression, "values")
    match string_at(expression, "operator"):
        case "In":
            return value is not None and value in values
        case "NotIn":
            return value is None or value not in values
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
        case "Gt" | "Lt" as operator:
            return _compares(operator, value, values)
        case _:
            return False


def _compares(operator: str, value: object, values: list[Any]) -> bool:
    try:
        left, right = int(str(value)), int(str(values[0]))
    except (ValueError, IndexError):
        return False
    return left > right if operator == "Gt" else left < right
