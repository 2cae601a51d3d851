"""Validates scheduling constraints: affinity, topology spread, tolerations and taints."""

from collections.abc import Iterable

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.validation.checks import choice_errors, selector_errors

_EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
_HARD = "requiredDuringSchedulingIgnoredDuringExecution"
_SOFT = "preferredDuringSchedulingIgnoredDuringExecution"
_WEIGHT_MAX = 100
_EMPTY = "can not be empty"


def affinity_errors(affinity: JsonObject, path: str) -> list[FieldError]:
    """Validate an Affinity."""
    errors = _node_errors(object_at(affinity, "nodeAffinity"), f"{path}.nodeAffinity")
    for kind in ("podAffinity", "podAntiAffinity"):
        terms, where = object_at(affinity, kind), f"{path}.{kind}"
        for index, term in enumerate(list_at(terms, _HARD)):
            errors += _term_errors(term, f"{where}.{_HARD}[{index}]")
        for index, weighted in enumerate(list_at(terms, _SOFT)):
            place = f"{where}.{_SOFT}[{index}]"
            errors += _weight_errors(weighted, place)
            errors += _term_errors(
                object_at(weighted, "podAffinityTerm"), f"{place}.podAffinityTerm"
            )
    return errors


def _weight_errors(weighted: JsonObject, path: str) -> list[FieldError]:
    weight = integer_at(weighted, "weight")
    if 0 < weight <= _WEIGHT_MAX:
        return []
    return [invalid(f"{path}.weight", weight, "must be in the range 1-100")]


def _term_errors(term: JsonObject, path: str) -> list[FieldError]:
    errors = selector_errors(member(term, "labelSelector"), f"{path}.labelSelector")
    errors += selector_errors(member(term, "namespaceSelector"), f"{path}.namespaceSelector")
    key = string_at(term, "topologyKey")
    if not key:
        errors.append(required(f"{path}.topologyKey", _EMPTY))
    return errors + [invalid(f"{path}.topologyKey", key, one) for one in names.qualified_name(key)]


def _node_errors(affinity: JsonObject, path: str) -> list[FieldError]:
    errors = []
    hard = member(affinity, _HARD)
    if hard is not None:
        terms, where = list_at(hard, "nodeSelectorTerms"), f"{path}.{_HARD}.nodeSelectorTerms"
        if not terms:
            errors.append(required(where, "must have at least one node selector term"))
        for index, term in enumerate(terms):
            errors += _node_term_errors(term, f"{where}[{index}]")
    for index, weighted in enumerate(list_at(affinity, _SOFT)):
        place = f"{path}.{_SOFT}[{index}]"
        errors += _weight_errors(weighted, place)
        errors += _node_term_errors(object_at(weighted, "preference"), f"{place}.preference")
    return errors


def _node_term_errors(term: JsonObject, path: str) -> list[FieldError]:
    errors = []
    for index, one in enumerate(list_at(term, "matchExpressions")):
        where, operator = f"{path}.matchExpressions[{index}]", string_at(one, "operator")
        values = list_at(one, "values")
        if operator in ("In", "NotIn"):
            if not values:
                why = "must be specified when `operator` is 'In' or 'NotIn'"
                errors.append(required(f"{where}.values", why))
        elif operator in ("Exists", "DoesNotExist"):
            if values:
                why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
                errors.append(forbidden(f"{where}.values", why))
        elif operator in ("Gt", "Lt"):
            if len(values) != 1:
                why = "must be specified single value when `operator` is 'Lt' or 'Gt'"
                errors.append(required(f"{where}.values", why))
        else:
            errors.append(invalid(f"{where}.operator", operator, "not a valid selector operator"))
        key = string_at(one, "key")
        errors += [invalid(f"{where}.key", key, problem) for problem in names.qualified_name(key)]
    return errors


def spread_errors(constraints: Iterable[JsonObject], path: str) -> list[FieldError]:
    """Validate topologySpreadConstraints."""
    errors, seen = [], set()
    for index, one in enumerate(constraints):
        where, skew = f"{path}[{index}]", integer_at(one, "maxSkew")
        key, otherwise = string_at(one, "topologyKey"), string_at(one, "whenUnsatisfiable")
        if skew <= 0:
            errors.append(invalid(f"{where}.maxSkew", skew, "must be greater than zero"))
        if not key:
            errors.append(required(f"{where}.topologyKey", _EMPTY))
        choices = ("DoNotSchedule", "ScheduleAnyway")
        if otherwise not in choices:
            errors.append(not_supported(f"{where}.whenUnsatisfiable", otherwise, choices))
        if (key, otherwise) in seen:
            shown = f"{{{key}, {otherwise}}}"
            errors.append(duplicate(f"{where}.{{topologyKey, whenUnsatisfiable}}", shown))
        seen.add((key, otherwise))
        errors += selector_errors(member(one, "labelSelector"), f"{where}.labelSelector")
    return errors


def toleration_errors(tolerations: Iterable[JsonObject], path: str) -> list[FieldError]:
    """Validate tolerations."""
    errors = []
    for index, one in enumerate(tolerations):
        where, operator = f"{path}[{index}]", string_at(one, "operator") or "Equal"
        key, value = string_at(one, "key"), string_at(one, "value")
        if key:
            errors += [invalid(f"{where}.key", key, why) for why in names.qualified_name(key)]
        elif operator != "Exists":
            why = (
                "operator must be Exists when `key` is empty, which means"
                ' "match all values and all keys"'
            )
            errors.append(invalid(f"{where}.operator", operator, why))
        if member(one, "tolerationSeconds") is not None and string_at(one, "effect") != "NoExecute":
            why = "effect must be 'NoExecute' when `tolerationSeconds` is set"
            errors.append(invalid(f"{where}.effect", string_at(one, "effect"), why))
        if operator == "Equal":
            errors += [invalid(f"{where}.operator", value, why) for why in names.label_value(value)]
        elif operator != "Exists":
            errors.append(not_supported(f"{where}.operator", operator, ("Equal", "Exists")))
        elif value:
            why = "value must be empty when `operator` is 'Exists'"
            errors.append(invalid(f"{where}.operator", value, why))
        errors += choice_errors(one, where, "effect", _EFFECTS, is_required=False)
    return errors


def taint_errors(taints: Iterable[JsonObject], path: str) -> list[FieldError]:
    """Validate the taints of a node."""
    errors, seen = [], set()
    for index, taint in enumerate(taints):
        where, key = f"{path}[{index}]", string_at(taint, "key")
        value, effect = string_at(taint, "value"), string_at(taint, "effect")
        errors += [invalid(f"{where}.key", key, why) for why in names.qualified_name(key)]
        errors += [invalid(f"{where}.value", value, why) for why in names.label_value(value)]
        errors += choice_errors(taint, where, "effect", _EFFECTS)
        if (key, effect) in seen:
            why = "taints must be unique by key and effect pair"
            errors.append(duplicate(where, {"key": key, "effect": effect, "why": why}))
        seen.add((key, effect))
    return errors
