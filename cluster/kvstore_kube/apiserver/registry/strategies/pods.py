"""Pods start as Pending, and are removed once the kubelet has stopped their containers."""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.apiserver.request.options import DeleteOptions
from kvstore_kube.kube_api import apparmor, release
from kvstore_kube.kube_api.defaults.pods import set_pod_level_resources
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished, qos_class
from kvstore_kube.kube_api.validation.placement import HARD, SOFT, merges_spread_keys

GRACE_S_DEFAULT = 30
_CLAIM_STATUSES = (
    *("resourceClaimStatuses", "extendedResourceClaimStatus"),
    "nodeAllocatableResourceClaimStatuses",
)


class PodStrategy(Strategy):
    """Sets a new pod's status, and implements graceful deletion."""

    is_deleted_as_marked = True

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Set the Pending phase and QoS class, merge label keys, and sync the AppArmor settings."""
        spec = obj["spec"]
        compare_label_keys(obj)
        call.warnings += apparmor.sync_profiles(obj)
        if release.enabled("PodLevelResourcesFixDefaulting"):
            set_pod_level_resources(spec)
        obj["status"] = {"phase": "Pending", "qosClass": qos_class(spec)}
        if spec.get("schedulingGates"):
            obj["status"]["conditions"] = [
                {
                    "type": "PodScheduled",
                    "status": "False",
                    "lastProbeTime": None,
                    "lastTransitionTime": call.context.now(),
                    "reason": "SchedulingGated",
                    "message": "Scheduling is blocked due to non-empty scheduling gates",
                }
            ]

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Preserve the fields that an older client omits because it does not know them."""
        if call.subresource == "status":
            former = object_at(old, "status").items()
            kept = {name: value for name, value in former if ("status", name) not in call.empties}
            _keep_status(new.setdefault("status", {}), kept)
        elif release.enabled("PodLevelResourcesFixDefaulting"):
            if "resources" not in new["spec"] and "resources" in old["spec"]:
                new["spec"]["resources"] = dict(old["spec"]["resources"])
            if call.subresource == "resize":
                set_pod_level_resources(new["spec"])

    def grace_s(self, obj: JsonObject, options: DeleteOptions) -> int:
        """Return the kubelet's grace period; 0 if no kubelet runs the pod."""
        if options.grace_s is None:
            spec = object_at(obj, "spec")
            grace = integer_at(spec, "terminationGracePeriodSeconds", default=GRACE_S_DEFAULT)
        else:
            grace = options.grace_s
        if not string_at(obj, "spec", "nodeName") or is_finished(obj):
            return 0
        return 1 if grace < 0 else grace


def _keep_status(status: JsonObject, former: JsonObject) -> None:
    for name in ("qosClass", "observedGeneration", *(_CLAIM_STATUSES if release.since(37) else ())):
        if name in former:
            status.setdefault(name, former[name])
    earlier: dict[str, list[JsonObject]] = {}
    for condition in reversed(list_at(former, "conditions")):
        earlier.setdefault(string_at(condition, "type"), []).append(condition)
    for condition in list_at(status, "conditions"):
        matches = earlier.get(string_at(condition, "type"))
        if matches and (generation := matches.pop().get("observedGeneration")):
            condition.setdefault("observedGeneration", generation)


def compare_label_keys(pod: JsonObject) -> None:
    """Add the pod's own labels to the selectors of its affinities and spread constraints.

    `matchLabelKeys` and `mismatchLabelKeys` name these labels; schedulers use only the selectors.
    """
    labels, spec = object_at(pod, "metadata", "labels"), object_at(pod, "spec")
    terms = list(list_at(spec, "topologySpreadConstraints")) if merges_spread_keys() else []
    for kind in ("podAffinity", "podAntiAffinity"):
        affinity = object_at(spec, "affinity", kind)
        terms += list_at(affinity, HARD)
        terms += [object_at(weighted, "podAffinityTerm") for weighted in list_at(affinity, SOFT)]
    for term in terms:
        more = [
            {"key": key, "operator": operator, "values": [labels[key]]}
            for keys, operator in (("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn"))
            for key in list_at(term, keys)
            if key in labels
        ]
        selector = term.get("labelSelector")  # without a selector, it selects nothing
        if more and selector is not None:
            selector["matchExpressions"] = [*list_at(selector, "matchExpressions"), *more]
