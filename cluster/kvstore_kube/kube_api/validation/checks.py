"""Checks that several kinds share."""

import re
from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.go_syntax import go_int_or_string
from kvstore_kube.kube_api.metadata import IMMUTABLE, label_errors
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, same, string_at
from kvstore_kube.kube_api.selectors import SelectorSyntaxError, label_selector

NEGATIVE = "must be greater than or equal to 0"


def named_errors(items: Iterable[JsonObject], path: str, rule: names.NameRule) -> list[FieldError]:
    """Check that the names of a list's items are present, valid and unique."""
    errors, seen = [], set()
    for index, item in enumerate(items):
        name, where = string_at(item, "name"), f"{path}[{index}].name"
        if not name:
            errors.append(required(where))
            continue
        errors += [invalid(where, name, problem) for problem in rule(name)]
        if name in seen:
            errors.append(duplicate(where, name))
        seen.add(name)
    return errors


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


def address_errors(text: str, path: str) -> list[FieldError]:
    """Return an error if a string is not an IP address."""
    try:
        ip_address(text)
    except ValueError:
        why = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
        return [invalid(path, text, why)]
    return []


def network_errors(text: str, path: str) -> list[FieldError]:
    """Return an error if a string is not a CIDR, such as `10.9.8.0/24`."""
    _, slash, bits = text.partition("/")
    try:
        ip_network(text if slash and bits.isdecimal() else "", strict=False)
    except ValueError:
        why = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
        return [invalid(path, text, why)]
    return []


def share_errors(obj: Any, path: str, *fields: str) -> list[FieldError]:
    """Return an error for each field that is neither a number of pods nor a percentage."""
    errors = []
    for name in fields:
        value = member(obj, name)
        if isinstance(value, str) and re.fullmatch("[0-9]+%", value) is None:
            why = (
                "a valid percent string must be a numeric string followed by an ending '%' (e.g."
                " '1%',  or '93%', regex used for validation is '[0-9]+%')"
            )
            errors.append(invalid(f"{path}.{name}", go_int_or_string(value), why))
    return errors + count_errors(obj, path, *fields)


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
    for index, one in enumerate(expressions):
        where = f"{path}[{index}]"
        key, operator, values = (
            string_at(one, "key"),
            string_at(one, "operator"),
            list_at(one, "values"),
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
