"""Checks that several kinds share."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.metadata import IMMUTABLE, label_errors
from kvstore_kube.kube_api.objects import list_at, member, object_at, same, string_at
from kvstore_kube.kube_api.selectors import SelectorSyntaxError, label_selector

NEGATIVE = "must be greater than or equal to 0"


def choice_errors(
    obj: object, path: str, name: str, allowed: Sequence[str], *, is_required: bool = True
) -> list[FieldError]:
    """Return an error if a field does not have one of the allowed values."""
    value = string_at(obj, name)
    where = f"{path}.{name}"
    if not value:
        return [required(where)] if is_required else []
    return [] if value in allowed else [not_supported(where, value, allowed)]


def count_errors(obj: object, path: str, *fields: str) -> list[FieldError]:
    """Return an error for each field that is a negative number."""
    errors = []
    for name in fields:
        value = member(obj, name)
        if isinstance(value, int) and value < 0:
            errors.append(invalid(f"{path}.{name}", value, NEGATIVE))
    return errors


def port_errors(port: Any, path: str) -> list[FieldError]:
    """Validate a port, which is a number or a name."""
    if isinstance(port, str):
        return [invalid(path, port, problem) for problem in names.port_name(port)]
    number = port if isinstance(port, int) else 0
    return [invalid(path, number, problem) for problem in names.port_number(number)]


def selector_errors(selector: Any, path: str) -> list[FieldError]:
    """Validate a LabelSelector object."""
    errors = label_errors(f"{path}.matchLabels", object_at(selector, "matchLabels"))
    return errors + expression_errors(
        list_at(selector, "matchExpressions"), f"{path}.matchExpressions"
    )


def expression_errors(
    expressions: Iterable[Any], path: str, *, of_labels: bool = True, knows_operators: bool = True
) -> list[FieldError]:
    """Validate label selector requirements, or the keys and operators of field requirements."""
    errors = []
    for index, expression in enumerate(expressions):
        where = f"{path}[{index}]"
        key, operator, values = (
            string_at(expression, "key"),
            string_at(expression, "operator"),
            list_at(expression, "values"),
        )
        if not (of_labels or key):
            errors.append(required(f"{where}.key", "must be specified"))
        if operator in ("In", "NotIn") and not values:
            errors.append(
                required(f"{where}.values", "must be specified when `operator` is 'In' or 'NotIn'")
            )
        elif operator in ("Exists", "DoesNotExist") and values:
            why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            errors.append(forbidden(f"{where}.values", why))
        elif knows_operators and operator not in ("In", "NotIn", "Exists", "DoesNotExist"):
            errors.append(invalid(f"{where}.operator", operator, "not a valid selector operator"))
        if not of_labels:
            continue
        errors += [invalid(f"{where}.key", key, problem) for problem in names.qualified_name(key)]
        for at, value in enumerate(values):
            problems = names.label_value(str(value))
            errors += [invalid(f"{where}.values[{at}]", value, problem) for problem in problems]
    return errors


def selects(selector: Any, labels: Mapping[str, Any]) -> bool:
    """Whether a LabelSelector object matches labels; a malformed one matches none."""
    try:
        return label_selector(selector).matches(labels)
    except SelectorSyntaxError:
        return False


def immutable_errors(new: object, old: object, path: str, *fields: str) -> list[FieldError]:
    """Return an error for each field that has changed."""
    return [
        invalid(f"{path}.{name}" if path else name, member(new, name), IMMUTABLE)
        for name in fields
        if not same(member(new, name), member(old, name))
    ]
