"""Compares the resources that a container runs with to those in its spec. Pure."""

import json

from kvstore_kube.kube_api.objects import JsonObject, list_at
from kvstore_kube.kube_api.pod_resources import COMPUTE, amounts
from kvstore_kube.kubelet.runtime.interface import Run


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
        one.get("restartPolicy") == "RestartContainer"
        and one.get("resourceName") in resized(container, run)
        for one in list_at(container, "resizePolicy")
    )
