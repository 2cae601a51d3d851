"""LimitRanges: default resources for containers, and minimum and maximum constraints.

The rules and messages are those of Kubernetes' LimitRanger admission plugin.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import ZERO, aggregated
from kvstore_kube.kube_api.pod_resources import amounts as amounts_of
from kvstore_kube.kube_api.quantity import parse_quantity

ANNOTATION = "kubernetes.io/limit-ranger"
Amounts = Mapping[str, Any]


def _limits(limit_range: JsonObject, kind: str) -> list[JsonObject]:
    limits = list_at(limit_range, "spec", "limits")
    return [limit for limit in limits if string_at(limit, "type") == kind]


def set_defaults(pod: JsonObject, limit_ranges: Iterable[JsonObject]) -> None:
    """Set missing requests and limits of a pod's containers, in place."""
    applied: list[str] = []
    limits = [limit for limit_range in limit_ranges for limit in _limits(limit_range, "Container")]
    for limit in limits:
        for field, word in (("containers", "container"), ("initContainers", "init container")):
            for container in list_at(pod, "spec", field):
                applied += _given(container, limit, word)
    if applied:
        metadata = pod.setdefault("metadata", {})
        annotations = object_at(metadata, "annotations")
        text = f"LimitRanger plugin set: {'; '.join(applied)}"
        metadata["annotations"] = annotations | {ANNOTATION: text}


def _given(container: JsonObject, limit: JsonObject, word: str) -> list[str]:
    resources = container.setdefault("resources", {})
    applied = []
    for field, source, shown in (
        ("requests", "defaultRequest", "request"),
        ("limits", "default", "limit"),
    ):
        stated = object_at(resources, field)
        missing = {k: v for k, v in object_at(limit, source).items() if k not in stated}
        if missing:
            resources[field] = {**stated, **missing}
            names = ", ".join(sorted(missing))
            applied.append(f"{names} {shown} for {word} {string_at(container, 'name')}")
    return applied


def pod_violations(pod: JsonObject, limit_ranges: Iterable[JsonObject]) -> list[str]:
    """Return a message for each LimitRange constraint that a pod or its containers violate."""
    violations = []
    containers = [*list_at(pod, "spec", "containers"), *list_at(pod, "spec", "initContainers")]
    for limit_range in limit_ranges:
        for limit in _limits(limit_range, "Container"):
            for container in containers:
                resources = object_at(container, "resources")
                violations += _violations(limit, "Container", resources)
        for limit in _limits(limit_range, "Pod"):
            violations += _violations(limit, "Pod", pod_resources(object_at(pod, "spec")))
    return violations


def claim_violations(claim: JsonObject, limit_ranges: Iterable[JsonObject]) -> list[str]:
    """Return a message for each LimitRange constraint that a PVC violates."""
    resources = object_at(claim, "spec", "resources")
    amounts = {
        "requests": object_at(resources, "requests"),
        "limits": object_at(resources, "requests"),
    }
    return [
        violation
        for limit_range in limit_ranges
        for limit in _limits(limit_range, "PersistentVolumeClaim")
        for violation in _violations(limit, "PersistentVolumeClaim", amounts)
    ]


def pod_resources(spec: JsonObject) -> JsonObject:
    """Return a pod's effective requests and limits.

    Each is the pod's own, or else the most that its containers need at one time, plus the overhead.
    """
    return {field: _pod_amounts(spec, field) for field in ("requests", "limits")}


def _pod_amounts(spec: JsonObject, field: str) -> JsonObject:
    total = aggregated(spec, field) | amounts_of(spec, field)
    for name, amount in object_at(spec, "overhead").items():
        if field == "requests" or name in total:  # no limit stays no limit
            total[name] = total.get(name, ZERO) + parse_quantity(str(amount))
    return {name: str(quantity) for name, quantity in total.items()}


def _violations(limit: JsonObject, kind: str, resources: JsonObject) -> list[str]:
    requests, limits = object_at(resources, "requests"), object_at(resources, "limits")
    violations = [
        _below(f"minimum {name} usage per {kind} is {bound}", bound, requests, limits, name)
        for name, bound in object_at(limit, "min").items()
    ]
    violations += [
        _above(f"maximum {name} usage per {kind} is {bound}", bound, requests, limits, name)
        for name, bound in object_at(limit, "max").items()
    ]
    violations += [
        _ratio(
            f"{name} max limit to request ratio per {kind} is {bound}",
            bound,
            requests,
            limits,
            name,
        )
        for name, bound in object_at(limit, "maxLimitRequestRatio").items()
    ]
    return [violation for violation in violations if violation]


def _below(what: str, bound: Any, requests: Amounts, limits: Amounts, name: str) -> str:
    if name not in requests:
        return f"{what}.  No request is specified"
    for word, amounts in (("request", requests), ("limit", limits)):
        if name in amounts and parse_quantity(str(amounts[name])) < parse_quantity(str(bound)):
            return f"{what}, but {word} is {amounts[name]}"
    return ""


def _above(what: str, bound: Any, requests: Amounts, limits: Amounts, name: str) -> str:
    if name not in limits:
        return f"{what}.  No limit is specified"
    for word, amounts in (("limit", limits), ("request", requests)):
        if name in amounts and parse_quantity(str(amounts[name])) > parse_quantity(str(bound)):
            return f"{what}, but {word} is {amounts[name]}"
    return ""


def _ratio(what: str, bound: Any, requests: Amounts, limits: Amounts, name: str) -> str:
    request = parse_quantity(str(requests.get(name, "0"))).nano
    limit = parse_quantity(str(limits.get(name, "0"))).nano
    if request == 0:
        return f"{what}, but no request is specified or request is 0"
    if limit == 0:
        return f"{what}, but no limit is specified or limit is 0"
    ratio = limit / request
    allowed = parse_quantity(str(bound)).nano / 10**9
    return f"{what}, but provided ratio is {ratio:f}" if ratio > allowed else ""
