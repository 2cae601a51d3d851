"""Validates LimitRanges and ResourceQuotas."""

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.pod_resources import COMPUTE, can_overcommit
from kvstore_kube.kube_api.quantity import Quantity, parse_quantity
from kvstore_kube.kube_api.validation import resources
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.rules import shown

_RATIO = "maxLimitRequestRatio"
_DEFAULTS = ("default", "defaultRequest")
_ORDER = (
    ("min", "min", "max", "min", "max"),
    ("defaultRequest", "min", "defaultRequest", "min", "default request"),
    ("defaultRequest", "defaultRequest", "max", "default request", "max"),
    ("defaultRequest", "defaultRequest", "default", "default request", "default limit"),
    ("default", "min", "default", "min", "default"),
    ("default", "default", "max", "default", "max"),
)
"""The field that an error names; the lesser and the greater one; and what messages call those."""
_OF_PODS = (
    "pods",
    *(f"{prefix}{name}" for prefix in ("", "limits.", "requests.") for name in COMPUTE),
)
_SCOPES = {
    "BestEffort": ("pods",),
    "CrossNamespacePodAffinity": _OF_PODS,
    "NotBestEffort": _OF_PODS,
    "NotTerminating": _OF_PODS,
    "PriorityClass": _OF_PODS,
    "Terminating": _OF_PODS,
    "VolumeAttributesClass": ("persistentvolumeclaims", "requests.storage"),
}
"""The standard resources to which each scope applies."""
_MISAPPLIED = "unsupported scope applied to resource"


def limit_range(new: Field, _: Field) -> None:
    """Check a LimitRange."""
    seen: set[str] = set()
    for limit in new["spec"]["limits"]:
        kind = limit["type"]
        is_standard = kind.text in ("Pod", "Container", "PersistentVolumeClaim")
        if kind.follows(names.qualified_name) and "/" not in kind.text and not is_standard:
            kind.invalid("must be a standard limit type or fully qualified")
        kind.unique(seen)
        for name, bounds in _bounds(limit).items():
            _check_order(limit, name, bounds)
            _check_ratio(limit[_RATIO].at(f"{limit.path}.{_RATIO}[{name}]"), bounds)
        has_storage = any(limit[part]["storage"].is_set for part in ("min", "max"))
        if kind.text == "PersistentVolumeClaim" and not has_storage:
            why = "either minimum or maximum storage value is required, but neither was provided"
            limit["limits"].missing(why)


def _bounds(limit: Field) -> dict[str, dict[str, Quantity]]:
    """Check the resource names of a limit; return its amounts by resource and field."""
    kind = limit["type"].text
    check = (
        resources.container_name_errors if kind in ("Pod", "Container") else resources.name_errors
    )
    bounds: dict[str, dict[str, Quantity]] = {}
    for part in ("max", "min", *_DEFAULTS, _RATIO):
        if kind == "Pod" and part in _DEFAULTS and limit[part]:
            limit[part].forbidden("may not be specified when `type` is 'Pod'")
            continue
        for name, amount in limit[part].entries():
            limit.add(check(name.path, name.text))
            bounds.setdefault(name.text, {})[part] = parse_quantity(amount.text)
    return bounds


def _check_order(limit: Field, name: str, bounds: dict[str, Quantity]) -> None:
    for part, low, high, lesser, greater in _ORDER:
        if low in bounds and high in bounds and bounds[low] > bounds[high]:
            why = f"{lesser} value {bounds[low]} is greater than {greater} value {bounds[high]}"
            value = bounds[({low, high} - {part}).pop() if part == "default" else part]
            limit.at(f"{limit.path}.{part}[{name}]").invalid(why, str(value))
    default, request = (bounds.get(part) for part in _DEFAULTS)
    if not can_overcommit(name) and None not in (default, request) and default != request:
        why = f"default value {default} must equal to defaultRequest value {request} in {name}"
        limit.at(f"{limit.path}.defaultRequest[{name}]").invalid(why, str(request))


def _check_ratio(field: Field, bounds: dict[str, Quantity]) -> None:
    if (ratio := bounds.get(_RATIO)) is None:
        return
    if ratio < Quantity.of(1):
        field.invalid(f"ratio {ratio} is less than 1", str(ratio))
    if "max" in bounds and "min" in bounds and bounds["min"].milli:
        most = bounds["max"].milli / bounds["min"].milli
        if ratio.milli / 1000 > most:
            field.invalid(f"ratio {ratio} is greater than max/min = {most:f}", str(ratio))


def quota(new: Field, old: Field) -> None:
    """Check a ResourceQuota."""
    spec, scopes = new["spec"], new["spec"]["scopes"]
    _check_amounts(spec["hard"])
    as_shown = shown(scopes.value, "core.ResourceQuotaScope")
    for scope in scopes.items:
        if scope not in _SCOPES:
            scopes.invalid("unsupported scope", as_shown)
        elif _is_misapplied(scope, spec):
            scopes.invalid(_MISAPPLIED, as_shown)
    requirements = spec["scopeSelector"]["matchExpressions"]
    for requirement in requirements:
        _check_requirement(requirement.at(requirements.path), spec)
    for field, used in (
        (scopes, scopes.items),
        (requirements, [requirement["scopeName"].text for requirement in requirements]),
    ):
        if any(scope in used and f"Not{scope}" in used for scope in ("BestEffort", "Terminating")):
            field.invalid("conflicting scopes", as_shown)
    if old.is_set and set(scopes.items) != set(old["spec"]["scopes"].items):
        scopes.invalid(IMMUTABLE, as_shown)


def _check_amounts(amounts: Field) -> None:
    for name, amount in amounts.entries():
        amounts.add(resources.name_errors(name.path, name.text))
        if "/" not in name.text and not resources.is_standard_for_quotas(name.text):
            name.invalid("must be a standard resource for quota")
        amounts.add(resources.amount_errors(name.path, name.text, amount.text))


def _is_misapplied(scope: str, spec: Field) -> bool:
    standard = filter(resources.is_standard_for_quotas, spec["hard"].value or ())
    return any(name not in _SCOPES[scope] for name in standard)


def _check_requirement(requirement: Field, spec: Field) -> None:
    scope, operator, values = (requirement[name] for name in ("scopeName", "operator", "values"))
    if scope.text not in _SCOPES:
        scope.invalid("unsupported scope")
    elif _is_misapplied(scope.text, spec):
        requirement.invalid(_MISAPPLIED, spec["scopeSelector"].value)
    if scope.text in _SCOPES and not scope.text.endswith("Class") and operator.text != "Exists":
        operator.invalid(
            "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating,"
            " ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort,"
            " ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"
        )
    if operator.text in ("In", "NotIn"):
        why = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
        values.require(why)
    elif operator.text not in ("Exists", "DoesNotExist"):
        operator.invalid("not a valid selector operator")
    elif values:
        why = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
        values.invalid(why)


def quota_status(new: Field, _: Field) -> None:
    """Check the status of a ResourceQuota."""
    for part in ("hard", "used"):
        _check_amounts(new["status"][part])
