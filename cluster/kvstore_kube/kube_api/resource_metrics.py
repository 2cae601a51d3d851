"""The kinds of `metrics.k8s.io`, and how their values follow from a kubelet's counters."""

import math
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.quantity import NANO, Family, Quantity
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.times import timestamp

GROUP = "metrics.k8s.io"
_WINDOW_S_MIN = 0.5
"""CPU time may be counted in ticks of 10 ms, so a shorter window would be mostly noise."""
_VALUE_MAX = 2**63

Key = tuple[str, ...]
"""Namespace, pod and container; empty for the node."""
NODE: Key = ()


class Reading(NamedTuple):
    """The counters of a container or a node. Times are Unix seconds."""

    at: float
    cpu_s: float
    memory_bytes: float
    started_at: float = 0


class Usage(NamedTuple):
    """The average CPU usage in the window that ends `at`, and the memory at its end."""

    at: float
    window_s: float
    cores: float
    memory_bytes: float


def resources() -> tuple[Resource, ...]:
    """Return the group's resources in the current release."""
    return tuple(
        Resource(
            group=GROUP,
            version=version,
            kind=kind,
            list_kind=f"{kind}List",
            plural=plural,
            is_namespaced=plural == "pods",
            verbs=("get", "list"),
        )
        for version in (("v1", "v1beta1") if release.since(37) else ("v1beta1",))
        for kind, plural in (("NodeMetrics", "nodes"), ("PodMetrics", "pods"))
    )


def readings(
    samples: Iterable[tuple[str, Mapping[str, str], float, float]],
) -> dict[Key, Reading]:
    """Group the samples of `/metrics/resource`, each a name, labels, value and time."""
    by_key: dict[Key, dict[str, tuple[float, float]]] = {}
    for name, labels, value, at in samples:
        scope, _, metric = name.partition("_")
        if scope in ("node", "container") and 0 <= value < _VALUE_MAX and 0 <= at < _VALUE_MAX:
            names = () if scope == "node" else ("namespace", "pod", "container")
            key = tuple(labels.get(label, "") for label in names)
            by_key.setdefault(key, {})[metric] = (value, at)
    return {
        key: Reading(cpu[1], cpu[0], memory[0], metrics.get("start_time_seconds", (0, 0))[0])
        for key, metrics in by_key.items()
        if (cpu := metrics.get("cpu_usage_seconds_total"))
        and (memory := metrics.get("memory_working_set_bytes"))
    }


def usage(before: Reading | None, now: Reading) -> Usage | None:
    """Return the usage between two readings, or since a start after the first; None if unknown."""
    if now.started_at > (before.at if before else 0):
        before = Reading(now.started_at, 0, 0)
    if before is None or now.cpu_s < before.cpu_s or now.at - before.at < _WINDOW_S_MIN:
        return None
    window_s = now.at - before.at
    return Usage(now.at, window_s, (now.cpu_s - before.cpu_s) / window_s, now.memory_bytes)


def node_metrics(usages: Mapping[Key, Usage]) -> JsonObject | None:
    """Return the fields of a NodeMetrics, if the node was measured."""
    used = usages.get(NODE)
    return None if used is None else _window(used) | {"usage": _quantities(used)}


def pod_metrics(pod: JsonObject, usages: Mapping[Key, Usage]) -> JsonObject | None:
    """Return the fields of a PodMetrics, if all of the pod's running containers were measured."""
    namespace, name = (string_at(pod, "metadata", field) for field in ("namespace", "name"))
    running = [
        (namespace, name, string_at(container, "name"))
        for part in ("initContainerStatuses", "containerStatuses")
        for container in list_at(pod, "status", part)
        if "running" in object_at(container, "state")
    ]
    if not running or not all(key in usages for key in running):
        return None
    containers = [{"name": key[2], "usage": _quantities(usages[key])} for key in running]
    return _window(min(usages[key] for key in running)) | {"containers": containers}


def _window(used: Usage) -> JsonObject:
    return {"timestamp": timestamp(used.at), "window": f"{used.window_s:.3f}s"}


def _quantities(used: Usage) -> JsonObject:
    return {
        "cpu": str(Quantity(round(used.cores * NANO), Family.DECIMAL)),
        "memory": str(Quantity(math.ceil(used.memory_bytes) * NANO, Family.BINARY)),
    }
