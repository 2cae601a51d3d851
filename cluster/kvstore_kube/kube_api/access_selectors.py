"""Finds the field and label selectors in access reviews that cannot be parsed.

Authorizers ignore such selectors, but they are reported, as in Kubernetes.
"""

from collections.abc import Callable

from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.field_selectors import parse_field_selector
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at
from kvstore_kube.kube_api.selectors import SelectorSyntaxError, parse_label_selector

_FIELDS, _LABELS = "fieldSelector", "labelSelector"
_OPERATORS = frozenset({"In", "NotIn", "Exists", "DoesNotExist"})


def evaluation_error(attributes: JsonObject, path: str) -> str:
    """Return the review's `evaluationError` for unparsable selectors; empty if there are none."""
    problems = []
    for name, is_read in ((_FIELDS, _is_field_selector), (_LABELS, _is_label_selector)):
        selector = attributes.get(name) or {}
        requirements = list_at(selector, "requirements")
        understood = [
            requirement
            for requirement in requirements
            if _is_understood(requirement, of_labels=name == _LABELS)
        ]
        if len(understood) < len(requirements) or not is_read(string_at(selector, "rawSelector")):
            partially = "partially " if understood else ""
            problems.append(f"{path}.{name} {partially}ignored due to parse error")
    return "; ".join(problems)


def _is_understood(requirement: JsonObject, *, of_labels: bool) -> bool:
    """Whether a requirement is usable: a known operator, and for fields exactly one value."""
    operator = string_at(requirement, "operator")
    if of_labels:
        return operator in _OPERATORS
    return operator in {"In", "NotIn"} and len(list_at(requirement, "values")) == 1


def _is_field_selector(text: str) -> bool:
    return _is_read(parse_field_selector, text, ApiError)


def _is_label_selector(text: str) -> bool:
    return _is_read(parse_label_selector, text, SelectorSyntaxError)


def _is_read(parse: Callable[[str], object], text: str, problem: type[Exception]) -> bool:
    try:
        parse(text)
    except problem:
        return False
    return True
