"""Validates PodDisruptionBudgets and PriorityClasses."""

from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.formats import (
    check_at_most_all,
    check_conditions,
    check_share,
)

_USER_PRIORITY_MAX = 1_000_000_000
_SYSTEM_PRIORITIES = {
    "system-cluster-critical": 2_000_000_000,
    "system-node-critical": 2_000_001_000,
}


def _budget(new: Field, _: Field) -> None:
    spec = new["spec"]
    shares = spec["minAvailable"], spec["maxUnavailable"]
    if all(share.is_set for share in shares):
        spec.invalid("minAvailable and maxUnavailable cannot be both set")
    for share in shares:
        check_share(share)
        check_at_most_all(share)
    spec["selector"].selector()
    spec["unhealthyPodEvictionPolicy"].one_of_if_set(("AlwaysAllow", "IfHealthyBudget"))


def _budget_status(new: Field, _: Field) -> None:
    status = new["status"]
    check_conditions(status["conditions"])
    status.non_negative("disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods")


def _priority_class(new: Field, old: Field) -> None:
    name, value, preemption = new["metadata"]["name"], new["value"], new["preemptionPolicy"]
    if old.is_set:
        if value.number != old["value"].number:
            value.forbidden("may not be changed in an update.")
        preemption.keeps(old["preemptionPolicy"])
        return
    if not name.text.startswith("system-"):
        if value.number > _USER_PRIORITY_MAX:
            why = f"maximum allowed value of a user defined priority is {_USER_PRIORITY_MAX}"
            value.forbidden(why)
    elif problem := _system_class_error(name.text, new):
        name.forbidden(
            "priority class names with 'system-' prefix are reserved for system use only. error:"
            f" {problem}"
        )
    if preemption.require():
        preemption.one_of(("PreemptLowerPriority", "Never"))


def _system_class_error(name: str, given: Field) -> str:
    if name not in _SYSTEM_PRIORITIES:
        return f"{name} is not a known system priority class"
    if given["value"].number != _SYSTEM_PRIORITIES[name]:
        return f"value of {name} PriorityClass must be {_SYSTEM_PRIORITIES[name]}"
    return f"globalDefault of {name} PriorityClass must be false" if given["globalDefault"] else ""


WRITE_CHECKS = {
    ("policy", "PodDisruptionBudget"): checker(_budget),
    ("scheduling.k8s.io", "PriorityClass"): checker(_priority_class),
}
STATUS_CHECKS = {("policy", "PodDisruptionBudget"): checker(_budget_status)}
