"""Pods start as Pending, and are removed once the kubelet has stopped their containers."""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.apiserver.request.options import DeleteOptions
from kvstore_kube.kube_api import apparmor
from kvstore_kube.kube_api.field_errors import FieldError, invalid
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at

GRACE_S_DEFAULT = 30
_FINISHED = frozenset({"Succeeded", "Failed"})
_COUNTED = ("cpu", "memory")


class PodStrategy(Strategy):
    """Sets a new pod's status, and implements graceful deletion."""

    is_deleted_as_marked = True

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Set the Pending phase and QoS class, merge label keys, and sync the AppArmor settings."""
        compare_label_keys(obj)
        call.warnings += apparmor.sync_profiles(obj)
        obj["status"] = {"phase": "Pending", "qosClass": qos_class(object_at(obj, "spec"))}
        if list_at(obj, "spec", "schedulingGates"):
            obj["status"]["conditions"] = [
                {
                    "type": "PodScheduled",
                    "status": "False",
                    "reason": "SchedulingGated",
                    "message": "Scheduling is blocked due to non-empty scheduling gates",
                }
            ]

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Preserve the QoS class if the update omits it."""
        if "qosClass" in object_at(old, "status") and isinstance(new.get("status"), dict):
            new["status"].setdefault("qosClass", old["status"]["qosClass"])

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Reject a resize that would change the pod's QoS class."""
        wanted = qos_class(object_at(new, "spec"))
        if call.subresource != "resize" or wanted == qos_class(object_at(old, "spec")):
            return []
        return [invalid("spec", wanted, "Pod QOS Class may not change as a result of resizing")]

    def grace_s(self, obj: JsonObject, options: DeleteOptions) -> int:
        """Return the kubelet's grace period; 0 if no kubelet runs the pod."""
        if options.grace_s is None:
            spec = object_at(obj, "spec")
            grace = integer_at(spec, "terminationGracePeriodSeconds", default=GRACE_S_DEFAULT)
        else:
            grace = options.grace_s
        if not string_at(obj, "spec", "nodeName") or string_at(obj, "status", "phase") in _FINISHED:
            return 0
        return 1 if grace < 0 else grace


def compare_label_keys(pod: JsonObject) -> None:
    """Add the pod's own labels to the selectors of its affinities.

    `matchLabelKeys` and `mismatchLabelKeys` name these labels; schedulers use only the selectors.
    """
    labels = object_at(pod, "metadata", "labels")
    for kind in ("podAffinity", "podAntiAffinity"):
        affinity = object_at(pod, "spec", "affinity", kind)
        required = list_at(affinity, "requiredDuringSchedulingIgnoredDuringExecution")
        preferred = list_at(affinity, "preferredDuringSchedulingIgnoredDuringExecution")
        for term in (*required, *(object_at(one, "podAffinityTerm") for one in preferred)):
            more = [
                {"key": key, "operator": operator, "values": [labels[key]]}
                for keys, operator in (("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn"))
                for key in list_at(term, keys)
                if key in labels
            ]
            selector = term.get("labelSelector")  # without a selector, it selects nothing
            if more and selector is not None:
                selector["matchExpressions"] = [*list_at(selector, "matchExpressions"), *more]


def qos_class(spec: JsonObject) -> str:
    """Return the QoS class that follows from the resources of a pod's containers."""
    containers = [*list_at(spec, "containers"), *list_at(spec, "initContainers")]
    resources = [object_at(container, "resources") for container in containers]
    requests = [_counted(object_at(one, "requests")) for one in resources]
    limits = [_counted(object_at(one, "limits")) for one in resources]
    if not any(requests) and not any(limits):
        return "BestEffort"
    guaranteed = all(
        len(limit) == len(_COUNTED)
        and all(request.get(name, limit[name]) == limit[name] for name in limit)
        for request, limit in zip(requests, limits, strict=True)
    )
    return "Guaranteed" if guaranteed else "Burstable"


def _counted(amounts: JsonObject) -> JsonObject:
    return {name: str(amounts[name]) for name in _COUNTED if str(amounts.get(name, "0")) != "0"}
