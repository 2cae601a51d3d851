"""Resource names, the totals of a pod's containers, and its QoS class."""

from collections.abc import Iterator

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.quantity import Quantity, parse_quantity

Amounts = dict[str, Quantity]

CONTAINER_LISTS = ("initContainers", "containers", "ephemeralContainers")
COMPUTE = ("cpu", "memory")
"""The resources that decide the QoS class, and that a resize may change."""
HUGE_PAGES = "hugepages-"
ZERO = Quantity.of(0)


def containers_of(spec: JsonObject, path: str = "spec") -> Iterator[tuple[JsonObject, str]]:
    """Yield every container of a pod's spec, with its field path."""
    for name in CONTAINER_LISTS:
        for index, container in enumerate(spec.get(name) or ()):
            yield container, f"{path}.{name}[{index}]"


def is_sidecar(init_container: JsonObject) -> bool:
    """Whether an init container keeps running beside the others."""
    return init_container.get("restartPolicy") == "Always"


def is_finished(pod: JsonObject) -> bool:
    """Whether the pod is in a terminal phase, in which it holds no resources."""
    return string_at(pod, "status", "phase") in ("Succeeded", "Failed")


def is_native(name: str) -> bool:
    """Whether Kubernetes itself defines the resource."""
    return "/" not in name or "kubernetes.io/" in name


def is_extended(name: str) -> bool:
    """Whether a resource is a third party's, such as `example.com/gpu`."""
    if is_native(name) or name.startswith("requests."):
        return False
    return not names.qualified_name(f"requests.{name}")


def is_pod_level(name: str) -> bool:
    """Whether a resource may be set for a pod as a whole."""
    return name in COMPUTE or name.startswith(HUGE_PAGES)


def can_overcommit(name: str) -> bool:
    """Whether a request for the resource may be less than its limit."""
    return is_native(name) and not name.startswith(HUGE_PAGES)


def amounts(owner: JsonObject, part: str) -> Amounts:
    """Return the `limits` or the `requests` of a container, or of a pod's spec."""
    texts = object_at(owner, "resources", part)
    return {name: parse_quantity(text) for name, text in texts.items()}


def has_pod_level(spec: JsonObject) -> bool:
    """Whether a pod has requests or limits of its own."""
    return any(object_at(spec, "resources", part) for part in ("limits", "requests"))


def aggregated(spec: JsonObject, part: str) -> Amounts:
    """Return the most that a pod's containers need at one time, by `limits` or `requests`."""
    sidecars: Amounts = {}
    stages = []
    for container in list_at(spec, "initContainers"):
        stages.append(_sum(sidecars, amounts(container, part)))
        if is_sidecar(container):
            sidecars = stages[-1]
    total: Amounts = {}
    for container in list_at(spec, "containers"):
        total = _sum(total, amounts(container, part))
    total = _sum(total, sidecars)
    for stage in stages:
        total |= {
            name: amount
            for name, amount in stage.items()
            if name not in total or amount > total[name]
        }
    return total


def _sum(left: Amounts, right: Amounts) -> Amounts:
    return left | {name: left.get(name, ZERO) + amount for name, amount in right.items()}


def qos_class(spec: JsonObject) -> str:
    """Return the QoS class that follows from the resources of a pod, or else of its containers."""
    owners = [*list_at(spec, "initContainers"), *list_at(spec, "containers")]
    if spec.get("resources") is not None and release.enabled("PodLevelResources"):
        ignores_empty = release.enabled("PodLevelResourcesFixKubeletQOSClass")
        if has_pod_level(spec) or not ignores_empty:
            owners = [spec]
    pairs = []
    for owner in owners:
        requests, limits = amounts(owner, "requests"), amounts(owner, "limits")
        pairs += [((limits | requests).get(name, ZERO), limits.get(name, ZERO)) for name in COMPUTE]
    if all(request <= ZERO and limit <= ZERO for request, limit in pairs):
        return "BestEffort"
    return "Guaranteed" if all(ZERO < request == limit for request, limit in pairs) else "Burstable"
