"""Validates scheduling constraints: affinity, topology spread, tolerations and taints."""

import re
from collections.abc import Iterable

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    Problem,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.validation.claims import NOT_POSITIVE
from kvstore_kube.kube_api.validation.rules import (
    Errors,
    among,
    chosen,
    each,
    formatted,
    in_range,
    listed,
    needed,
    selector_errors,
)

HARD = "requiredDuringSchedulingIgnoredDuringExecution"
SOFT = "preferredDuringSchedulingIgnoredDuringExecution"
_EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
_EMPTY = "can not be empty"
_BAD_OPERATOR = "not a valid selector operator"
_NO_SELECTOR = "must not be specified when labelSelector is not set"
_IN_SELECTOR = "exists in both matchLabelKeys and labelSelector"
_INT64_DIGITS_MAX = 19


@listed
def affinity_errors(affinity: JsonObject, path: str) -> Errors:
    """Validate an Affinity."""
    nodes, where = object_at(affinity, "nodeAffinity"), f"{path}.nodeAffinity"
    if nodes.get(HARD) is not None:
        yield from node_selector_errors(nodes[HARD], f"{where}.{HARD}")
    for weighted, place in each(nodes, where, SOFT):
        yield from _weight(weighted, place)
        yield from _node_term(object_at(weighted, "preference"), f"{place}.preference", lax=True)
    for kind in ("podAffinity", "podAntiAffinity"):
        terms, where = object_at(affinity, kind), f"{path}.{kind}"
        for term, place in each(terms, where, HARD):
            yield from _pod_term(term, place)
        for weighted, place in each(terms, where, SOFT):
            yield from _weight(weighted, place)
            yield from _pod_term(object_at(weighted, "podAffinityTerm"), f"{place}.podAffinityTerm")


def _weight(weighted: JsonObject, path: str) -> list[FieldError]:
    weight = weighted.get("weight", 0)
    return in_range(f"{path}.weight", weight, 1, 100, "must be in the range 1-100")


def _pod_term(term: JsonObject, path: str) -> Errors:
    for name in ("labelSelector", "namespaceSelector"):
        yield from selector_errors(term.get(name), f"{path}.{name}")
    for namespace in list_at(term, "namespaces"):
        yield from formatted(f"{path}.namespace", namespace, names.dns_label)
    yield from _merged_label_keys(term, path)
    yield from needed(term, path, "topologyKey", why=_EMPTY)
    yield from formatted(
        f"{path}.topologyKey", string_at(term, "topologyKey"), names.qualified_name
    )


def _merged_label_keys(term: JsonObject, path: str) -> Errors:
    """Validate label keys, which the selector of a pod also has once they are merged into it."""
    selector = term.get("labelSelector")
    for name in ("matchLabelKeys", "mismatchLabelKeys"):
        if term.get(name) and selector is None:
            yield forbidden(f"{path}.{name}", _NO_SELECTOR)
            continue
        for key, where in each(term, path, name):
            yield from formatted(where, key, names.qualified_name)
    indexes = {key: index for index, key in enumerate(list_at(term, "matchLabelKeys"))}
    seen = set(object_at(selector, "matchLabels"))
    for key in (expression["key"] for expression in list_at(selector, "matchExpressions")):
        if key in indexes and key in seen:
            yield invalid(f"{path}[{indexes[key]}]", key, _IN_SELECTOR)
        seen.add(key)
    opposed = set(list_at(term, "mismatchLabelKeys"))
    for key, where in each(term, path, "matchLabelKeys"):
        if key in opposed:
            yield invalid(where, key, "exists in both matchLabelKeys and mismatchLabelKeys")


def _unmerged_label_keys(constraint: JsonObject, path: str) -> Errors:
    selector = constraint.get("labelSelector")
    if constraint.get("matchLabelKeys") and selector is None:
        yield forbidden(f"{path}.matchLabelKeys", _NO_SELECTOR)
    taken = {expression["key"] for expression in list_at(selector, "matchExpressions")}
    for key, where in each(constraint, path, "matchLabelKeys"):
        yield from formatted(where, key, names.qualified_name)
        if key in taken or key in object_at(selector, "matchLabels"):
            yield invalid(where, key, _IN_SELECTOR)


@listed
def node_selector_errors(selector: JsonObject, path: str) -> Errors:
    """Validate a NodeSelector."""
    why = "must have at least one node selector term"
    yield from needed(selector, path, "nodeSelectorTerms", why=why)
    for term, where in each(selector, path, "nodeSelectorTerms"):
        yield from _node_term(term, where, lax=False)


def _node_term(term: JsonObject, path: str, *, lax: bool) -> Errors:
    """Validate a NodeSelectorTerm; if `lax`, its values need not be valid label values."""
    for expression, where in each(term, path, "matchExpressions"):
        yield from _label_operands(expression, where)
        yield from formatted(f"{where}.key", string_at(expression, "key"), names.qualified_name)
        for value, place in () if lax else each(expression, where, "values"):
            yield from formatted(place, value, names.label_value)
    for expression, where in each(term, path, "matchFields"):
        if expression.get("operator") not in ("In", "NotIn"):
            yield invalid(f"{where}.operator", string_at(expression, "operator"), _BAD_OPERATOR)
        elif len(list_at(expression, "values")) != 1:
            why = (
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector"
            )
            yield required(f"{where}.values", why)
        if (key := string_at(expression, "key")) != "metadata.name":
            yield invalid(f"{where}.key", key, "not a valid field selector key")
            continue
        for value, place in each(expression, where, "values"):
            yield from formatted(place, value, names.dns_subdomain)


def _label_operands(requirement: JsonObject, path: str) -> Errors:
    operator, count = string_at(requirement, "operator"), len(list_at(requirement, "values"))
    where = f"{path}.values"
    if operator not in ("In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"):
        yield invalid(f"{path}.operator", operator, _BAD_OPERATOR)
    elif operator in ("In", "NotIn") and not count:
        yield required(where, "must be specified when `operator` is 'In' or 'NotIn'")
    elif operator in ("Exists", "DoesNotExist") and count:
        yield forbidden(where, "may not be specified when `operator` is 'Exists' or 'DoesNotExist'")
    elif operator in ("Gt", "Lt") and count != 1:
        yield required(where, "must be specified single value when `operator` is 'Lt' or 'Gt'")


def merges_spread_keys() -> bool:
    """Whether the matchLabelKeys of a new pod's spread constraints are merged into selectors."""
    gate = "MatchLabelKeysInPodTopologySpread"
    return release.enabled(gate) and release.enabled(f"{gate}SelectorMerge")


@listed
def spread_errors(constraints: list[JsonObject], path: str) -> Errors:
    """Validate topologySpreadConstraints."""
    pairs = [
        (constraint.get("topologyKey", ""), constraint.get("whenUnsatisfiable", ""))
        for constraint in constraints
    ]
    last = {pair: index for index, pair in enumerate(pairs)}
    for index, (constraint, (key, action)) in enumerate(zip(constraints, pairs, strict=True)):
        where = f"{path}[{index}]"
        if constraint.get("maxSkew", 0) <= 0:
            yield invalid(f"{where}.maxSkew", constraint.get("maxSkew", 0), NOT_POSITIVE)
        yield from needed(constraint, where, "topologyKey", why=_EMPTY)
        yield from among(
            constraint, where, "whenUnsatisfiable", ("DoNotSchedule", "ScheduleAnyway")
        )
        if last[key, action] != index:
            yield duplicate(f"{where}.{{topologyKey, whenUnsatisfiable}}", f"{{{key}, {action}}}")
        if (domains := constraint.get("minDomains")) is not None and domains <= 0:
            yield invalid(f"{where}.minDomains", domains, NOT_POSITIVE)
        if domains is not None and action != "DoNotSchedule":
            why = f"can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}"
            yield invalid(f"{where}.minDomains", domains, why)
        for name in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
            yield from among(constraint, where, name, ("Honor", "Ignore"))
        yield from (_merged_label_keys if merges_spread_keys() else _unmerged_label_keys)(
            constraint, where
        )
        yield from selector_errors(constraint.get("labelSelector"), f"{where}.labelSelector")


@listed
def toleration_errors(tolerations: Iterable[JsonObject], path: str) -> Errors:
    """Validate tolerations."""
    for index, toleration in enumerate(tolerations):
        where, operator = f"{path}[{index}]", string_at(toleration, "operator")
        if key := string_at(toleration, "key"):
            yield from formatted(f"{where}.key", key, names.qualified_name)
        elif operator != "Exists":
            why = (
                "operator must be Exists when `key` is empty, which means"
                ' "match all values and all keys"'
            )
            yield invalid(f"{where}.operator", operator, why)
        effect = string_at(toleration, "effect")
        if member(toleration, "tolerationSeconds") is not None and effect != "NoExecute":
            why = "effect must be 'NoExecute' when `tolerationSeconds` is set"
            yield invalid(f"{where}.effect", effect, why)
        yield from _tolerated_value(operator, string_at(toleration, "value"), where)
        if toleration.get("effect"):
            yield from among(toleration, where, "effect", _EFFECTS)


def _tolerated_value(operator: str, value: str, path: str) -> Errors:
    where = f"{path}.operator"
    if operator in ("", "Equal"):
        if problems := names.label_value(value):
            yield invalid(where, value, ";".join(problems))
    elif operator == "Exists":
        if value:
            yield invalid(where, value, "value must be empty when `operator` is 'Exists'")
    elif operator not in ("Lt", "Gt") or not release.since(35):
        yield not_supported(where, operator, ("Equal", "Exists"))
    elif release.enabled("TaintTolerationComparisonOperators"):
        yield from formatted(f"{path}.value", value, _decimal)
    else:
        yield not_supported(where, operator, ("Equal", "Exists", "Lt", "Gt"))


def _decimal(text: str) -> list[str]:
    problems = []
    if not text:
        problems.append("must be non-empty")
    elif re.fullmatch("0|-?[1-9][0-9]*", text) is None:
        problems.append("must be a valid decimal integer in canonical form")
    number = re.fullmatch("[-+]?0*([0-9]+)", text[:256])
    if number is None:
        problems.append(f'strconv.ParseInt: parsing "{text}": invalid syntax')
    elif len(number[1]) > _INT64_DIGITS_MAX or not -(1 << 63) <= int(number[0]) < 1 << 63:
        problems.append(f'strconv.ParseInt: parsing "{text}": value out of range')
    return problems


@listed
def taint_errors(taints: Iterable[JsonObject], path: str) -> Errors:
    """Validate the taints of a node."""
    seen = set()
    for index, taint in enumerate(taints):
        where, key = f"{path}[{index}]", string_at(taint, "key")
        value, effect = string_at(taint, "value"), string_at(taint, "effect")
        yield from formatted(f"{where}.key", key, names.qualified_name)
        if problems := names.label_value(value):
            yield invalid(f"{where}.value", value, ";".join(problems))
        yield from chosen(taint, where, "effect", _EFFECTS)
        if (key, effect) in seen:
            why = "taints must be unique by key and effect pair"
            yield FieldError(Problem.DUPLICATE, where, taint, why)
        seen.add((key, effect))
