"""Validates resource names and amounts, and the requests and limits of containers and pods."""

from collections.abc import Callable, Collection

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
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at
from kvstore_kube.kube_api.pod_resources import (
    COMPUTE,
    HUGE_PAGES,
    ZERO,
    aggregated,
    amounts,
    can_overcommit,
    is_extended,
    is_native,
    is_pod_level,
)
from kvstore_kube.kube_api.quantity import QuantityError, parse_quantity
from kvstore_kube.kube_api.validation.fields import NEGATIVE
from kvstore_kube.kube_api.validation.rules import Errors, each, formatted, if_set, listed

NameCheck = Callable[[str, str], list[FieldError]]
"""Takes a path and a resource name."""

_OF_CONTAINERS = (*COMPUTE, "ephemeral-storage")
_COUNTS = frozenset(
    {
        *("configmaps", "persistentvolumeclaims", "pods", "replicationcontrollers"),
        *("resourcequotas", "secrets", "services", "services.loadbalancers", "services.nodeports"),
    }
)
_OF_QUOTAS = _COUNTS | {
    "requests.storage",
    *(f"{prefix}{name}" for prefix in ("", "requests.", "limits.") for name in _OF_CONTAINERS),
}


def is_standard_for_quotas(name: str) -> bool:
    """Whether a ResourceQuota may name the resource without a domain."""
    return name in _OF_QUOTAS or name.startswith((HUGE_PAGES, f"requests.{HUGE_PAGES}"))


def name_errors(path: str, name: str) -> list[FieldError]:
    """Validate the name of any resource."""
    errors = formatted(path, name, names.qualified_name)
    if errors or "/" in name or name == "storage" or is_standard_for_quotas(name):
        return errors
    return [invalid(path, name, "must be a standard resource type or fully qualified")]


def container_name_errors(path: str, name: str) -> list[FieldError]:
    """Validate the name of a resource that a container uses."""
    if name in _OF_CONTAINERS:
        return []
    errors = name_errors(path, name)
    if "/" not in name and not name.startswith(HUGE_PAGES):
        errors.append(invalid(path, name, "must be a standard resource for containers"))
    elif not is_native(name) and not is_extended(name):
        errors.append(invalid(path, name, "doesn't follow extended resource name standard"))
    return errors


def _pod_name_errors(path: str, name: str) -> list[FieldError]:
    errors = name_errors(path, name)
    if errors or is_pod_level(name):
        return errors
    return [not_supported(path, name, ("cpu", HUGE_PAGES, "memory"))]


def amount_errors(path: str, name: str, amount: str) -> Errors:
    """Validate an amount of a resource."""
    quantity = parse_quantity(amount)
    if quantity.nano < 0:
        yield invalid(path, amount, NEGATIVE)
    if quantity.milli % 1000 and (name in _COUNTS or is_extended(name)):
        yield invalid(path, amount, "must be an integer")


@listed
def requirement_errors(
    resources: JsonObject,
    path: str,
    claims: Collection[str] = (),
    check_name: NameCheck = container_name_errors,
) -> Errors:
    """Validate ResourceRequirements; `claims` are the names of the pod's resource claims."""
    limits, requests = object_at(resources, "limits"), object_at(resources, "requests")
    for part, wanted in (("limits", limits), ("requests", requests)):
        for name, amount in wanted.items():
            where = f"{path}.{part}[{name}]"
            yield from check_name(where, name)
            yield from amount_errors(where, name, amount)
            if part == "requests":
                yield from _against_limit(path, name, amount, limits.get(name))
            if name.startswith(HUGE_PAGES) and not _is_whole_pages(name, amount):
                yield invalid(where, amount, f"{amount} is not positive integer multiple of {name}")
    used = (*limits, *requests)
    if any(name.startswith(HUGE_PAGES) for name in used) and not any(
        name in COMPUTE for name in used
    ):
        yield forbidden(path, "HugePages require cpu or memory")
    yield from _claim_uses(resources, path, claims)


def _against_limit(path: str, name: str, request: str, limit: str | None) -> Errors:
    if limit is None:
        if not can_overcommit(name):
            yield required(f"{path}.limits", "Limit must be set for non overcommitable resources")
    elif parse_quantity(request) != parse_quantity(limit) and not can_overcommit(name):
        yield invalid(f"{path}.requests", request, f"must be equal to {name} limit of {limit}")
    elif parse_quantity(request) > parse_quantity(limit):
        why = f"must be less than or equal to {name} limit of {limit}"
        yield invalid(f"{path}.requests", request, why)


def _is_whole_pages(name: str, amount: str) -> bool:
    try:
        page = parse_quantity(name.removeprefix(HUGE_PAGES))
    except QuantityError:
        return False
    return page > ZERO and not page.milli % 1000 and not parse_quantity(amount).units % page.units


def _claim_uses(resources: JsonObject, path: str, claims: Collection[str]) -> Errors:
    requests: dict[str, set[str]] = {}
    for use, where in each(resources, path, "claims"):
        name, request = string_at(use, "name"), string_at(use, "request")
        if not name:
            yield required(where)
            continue
        seen = requests.setdefault(name, set())
        if "" in seen or (seen and not request):
            yield duplicate(where, name)
        else:
            yield from if_set(use, where, "request", names.dns_label)
            if request in seen:
                yield duplicate(where, f"{name}/{request}")
        seen.add(request)
        if name not in claims:
            known = f": {', '.join(sorted(claims))}" if claims else " which is empty"
            why = f"must be one of the names in pod.spec.resourceClaims{known}"
            yield FieldError(Problem.NOT_FOUND, where, name, why)


def pod_level_errors(spec: JsonObject, path: str, claims: Collection[str]) -> Errors:
    """Validate a pod's own resources, which must cover those of its containers."""
    path = f"{path}.resources"
    if release.since(34) and string_at(spec, "os", "name") == "windows":
        yield forbidden(path, "may not be set for a windows pod")
        return
    if spec["resources"].get("claims") is not None:
        verb = "may not" if release.since(34) else "cannot"
        yield forbidden(f"{path}.claims", f"claims {verb} be set for Resources at pod-level")
    yield from requirement_errors(spec["resources"], path, claims, _pod_name_errors)
    yield from _uncovered_totals(spec, path)
    limits = amounts(spec, "limits")
    for container, where in each(spec, path, "containers"):
        for name, limit in amounts(container, "limits").items():
            if name in limits and limit > limits[name]:
                why = f"must be less than or equal to pod limits of {limits[name]}"
                yield invalid(f"{where}[{name}].limits", str(limit), why)


def _uncovered_totals(spec: JsonObject, path: str) -> Errors:
    for part in ("requests", "limits") if release.since(34) else ("requests",):
        own = amounts(spec, part)
        for name, total in aggregated(spec, part).items():
            is_compared = name in own or not release.since(34)
            if part == "limits" and not name.startswith(HUGE_PAGES):
                continue
            if is_compared and total > (amount := own.get(name, ZERO)):
                why = f"must be greater than or equal to aggregate container {part} of {total}"
                yield invalid(f"{path}.{part}[{name}]", str(amount), why)
