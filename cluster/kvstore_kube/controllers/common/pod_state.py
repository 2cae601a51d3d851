"""Predicates and accessors for the state of pods. Pure."""

from kvstore_kube.kube_api.accessors import (
    condition,
    has_condition,
    is_deleting,
    name_of,
    namespace_of,
)
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.pod_resources import is_finished
from kvstore_kube.kube_api.times import unix_of


def phase(pod: JsonObject) -> str:
    """Return the pod's phase. A new pod has none yet and counts as Pending."""
    return string_at(pod, "status", "phase") or "Pending"


def is_active(pod: JsonObject) -> bool:
    """Whether the pod counts as a replica: neither finished nor being deleted."""
    return not is_finished(pod) and not is_deleting(pod)


def is_ready(pod: JsonObject) -> bool:
    """Whether the pod's Ready condition is True."""
    return has_condition(pod, "Ready")


def ready_since(pod: JsonObject) -> float:
    """Return the Unix time at which the pod became ready; 0 if it is not ready."""
    return unix_of(string_at(condition(pod, "Ready"), "lastTransitionTime")) * is_ready(pod)


def is_available(pod: JsonObject, *, ready_for_s: int, now: float) -> bool:
    """Whether the pod has been ready for at least `ready_for_s` (`minReadySeconds`)."""
    return is_ready(pod) and (not ready_for_s or ready_since(pod) + ready_for_s <= now)


def restarts(pod: JsonObject) -> int:
    """Return the highest restart count among the pod's containers."""
    statuses = list_at(pod, "status", "containerStatuses")
    return max((integer_at(status, "restartCount") for status in statuses), default=0)


def from_template(owner: JsonObject, template: JsonObject) -> JsonObject:
    """Build a pod from a template, with a `generateName` derived from the owner's name."""
    metadata: JsonObject = {
        name: value
        for name in ("labels", "annotations", "finalizers")
        if (value := member(template, "metadata", name))
    }
    metadata["namespace"] = namespace_of(owner)
    metadata["generateName"] = name_of(owner) + "-"
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": object_at(template, "spec"),
    }
