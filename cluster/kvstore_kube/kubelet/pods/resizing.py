"""Compares the resources that a container runs with to those in its spec. Pure."""

import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kvstore_kube.kube_api.objects import JsonObject, list_at
from kvstore_kube.kube_api.pod_resources import (
    COMPUTE,
    ZERO,
    aggregated,
    amounts,
    containers_of,
)
from kvstore_kube.kube_api.quantity import Quantity, parse_quantity
from kvstore_kube.kubelet.runtime.interface import Run

PENDING, IN_PROGRESS = "PodResizePending", "PodResizeInProgress"


def resized(container: JsonObject, run: Run) -> set[str]:
    """Return the resources whose request or limit has changed; none if a run cannot be resized."""
    if not run.resources or not container:
        return set()
    actual = {"resources": json.loads(run.resources)}
    return {
        name
        for name in COMPUTE
        for part in ("requests", "limits")
        if amounts(container, part).get(name) != amounts(actual, part).get(name)
    }


def needs_restart(container: JsonObject, run: Run) -> bool:
    """Whether a resource has changed whose `resizePolicy` is to restart the container."""
    return any(
        policy.get("restartPolicy") == "RestartContainer"
        and policy.get("resourceName") in resized(container, run)
        for policy in list_at(container, "resizePolicy")
    )


class Obstacle(NamedTuple):
    """The reason and message of a resize condition."""

    reason: str
    message: str


def as_running(pod: JsonObject, runs: Mapping[str, Run]) -> JsonObject:
    """Return the pod with the resources that its containers were last given."""
    given = {
        name: {"resources": json.loads(run.resources)}
        for name, run in runs.items()
        if run.resources
    }
    lists = {
        kind: [
            container | given.get(container["name"], {}) for container in list_at(pod, "spec", kind)
        ]
        for kind in ("initContainers", "containers")
    }
    return {**pod, "spec": pod["spec"] | lists}


def is_resizing(pod: JsonObject, runs: Mapping[str, Run]) -> bool:
    """Whether a container has other resources than its spec."""
    return any(
        resized(container, run)
        for container, _ in containers_of(pod["spec"])
        if (run := runs.get(container["name"]))
    )


def why_pending(
    pod: JsonObject,
    runs: Mapping[str, Run],
    others: Sequence[JsonObject],
    allocatable: Mapping[str, str],
) -> Obstacle | None:
    """Return why a pod's grown requests do not fit beside the node's other pods, if so."""
    found = None
    for name in COMPUTE:
        wanted = _request(pod, name)
        if name in allocatable and wanted > _request(as_running(pod, runs), name):
            capacity = parse_quantity(allocatable[name])
            used = sum((_request(other, name) for other in others), ZERO)
            text = f"{name}, requested: {wanted}, used: {used}, capacity: {capacity}"
            if wanted > capacity:
                return Obstacle("Infeasible", f"Node didn't have enough capacity: {text}")
            if wanted + used > capacity:
                found = Obstacle("Deferred", f"Node didn't have enough resource: {text}")
    return found


def _request(pod: JsonObject, name: str) -> Quantity:
    return aggregated(pod["spec"], "requests").get(name, ZERO)
