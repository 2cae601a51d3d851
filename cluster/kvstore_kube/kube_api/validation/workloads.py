"""Validates the kinds of the `apps` group."""

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import Printed
from kvstore_kube.kube_api.go_syntax import go_map, go_selector, go_struct
from kvstore_kube.kube_api.objects import JsonObject, same
from kvstore_kube.kube_api.selectors import selects
from kvstore_kube.kube_api.validation.embedded import (
    check_claim_spec,
    check_pod_metadata,
    check_pod_template,
)
from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.formats import (
    check_at_most_all,
    check_share,
    is_zero,
    shown_share,
)

_STATEFUL_FIXED = ("selector", "volumeClaimTemplates", "serviceName", "podManagementPolicy")
_STATEFUL_FROZEN = (
    "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template',"
    " 'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and"
    " 'minReadySeconds' are forbidden"
)


def check_selected(spec: Field) -> None:
    """Check that a controller's selector matches the labels of its template."""
    selector, labels = spec["selector"], spec["template"]["metadata"]["labels"]
    if not selector.is_set or not selects(selector.value, labels.value or {}):
        labels.invalid("`selector` does not match template `labels`", go_map(labels.value))


def _not_empty(selector: Field, kind: str) -> None:
    if selector.is_set and not selector["matchLabels"] and not selector["matchExpressions"]:
        selector.invalid(f"empty selector is invalid for {kind}", go_selector(selector.value))


def _selector(spec: Field, kind: str, malformed: str) -> bool:
    """Check a required selector, and return whether it can be parsed."""
    selector = spec["selector"]
    selector.require_set()
    if not selector.selector():
        selector.invalid(malformed, go_selector(selector.value))
        return False
    _not_empty(selector, kind)
    check_selected(spec)
    return True


def _runs_forever(spec: Field, kind: str) -> None:
    pod = spec["template"]["spec"]
    pod["restartPolicy"].one_of(("Always",))
    if pod["activeDeadlineSeconds"].is_set:
        pod["activeDeadlineSeconds"].forbidden(f"activeDeadlineSeconds in {kind} is not Supported")


def _same_selector(new: Field, old: Field) -> None:
    if old.is_set:
        new["spec"]["selector"].keeps(old["spec"]["selector"], go_selector)


def _replicated(spec: Field) -> None:
    if _selector(spec, "deployment", "invalid label selector"):
        check_pod_template(spec["template"])
        _runs_forever(spec, "ReplicaSet")


def _replica_set(new: Field, old: Field) -> None:
    new["spec"].non_negative("replicas", "minReadySeconds")
    _replicated(new["spec"])
    _same_selector(new, old)


def _deployment(new: Field, old: Field) -> None:
    spec = new["spec"]
    spec.non_negative("replicas")
    _replicated(spec)
    _deployment_strategy(spec["strategy"])
    spec.non_negative("minReadySeconds", "revisionHistoryLimit", "progressDeadlineSeconds")
    deadline = spec["progressDeadlineSeconds"]
    if deadline.is_set and deadline.number <= spec["minReadySeconds"].number:
        deadline.invalid("must be greater than minReadySeconds")
    _same_selector(new, old)


def _shown_strategy(strategy: Field, go_type: str) -> Printed:
    given = strategy["rollingUpdate"].value
    order = ("partition", "maxUnavailable", "maxSurge")
    rolling = given and {name[0].upper() + name[1:]: given[name] for name in order if name in given}
    return go_struct(f"apps.{go_type}", Type=strategy["type"].text, RollingUpdate=rolling)


def _deployment_strategy(strategy: Field) -> None:
    rolling = strategy["rollingUpdate"]
    match strategy["type"].text:
        case "Recreate":
            if rolling.is_set:
                rolling.forbidden("may not be specified when strategy `type` is 'Recreate'")
        case "RollingUpdate":
            unavailable, surge = rolling["maxUnavailable"], rolling["maxSurge"]
            check_share(unavailable)
            check_share(surge)
            if is_zero(unavailable) and is_zero(surge):
                unavailable.invalid("may not be 0 when `maxSurge` is 0", shown_share(unavailable))
            check_at_most_all(unavailable)
        case _:
            shown = _shown_strategy(strategy, "DeploymentStrategy")
            strategy.unsupported(("Recreate", "RollingUpdate"), shown)


def _daemon_set(new: Field, old: Field) -> None:
    spec = new["spec"]
    if release.since(34):
        _same_selector(new, old)
    if spec["selector"].selector():
        check_selected(spec)
    _not_empty(spec["selector"], "daemonset")
    check_pod_template(spec["template"])
    _runs_forever(spec, "DaemonSet")
    spec.non_negative("minReadySeconds")
    _daemon_strategy(spec["updateStrategy"])
    spec.non_negative("revisionHistoryLimit")
    if not release.since(34):
        _same_selector(new, old)


def _daemon_strategy(strategy: Field) -> None:
    if strategy["type"].text == "OnDelete":
        return
    if strategy["type"].text != "RollingUpdate":
        shown = _shown_strategy(strategy, "DaemonSetUpdateStrategy")
        strategy.unsupported(("RollingUpdate", "OnDelete"), shown)
        return
    rolling = strategy["rollingUpdate"]
    unavailable, surge = rolling["maxUnavailable"], rolling["maxSurge"]
    for check in (check_share, check_at_most_all):
        check(unavailable)
        check(surge)
    if is_zero(unavailable) and is_zero(surge):
        unavailable.missing("cannot be 0 when maxSurge is 0")
    elif not is_zero(unavailable) and not is_zero(surge):
        surge.invalid("may not be set when maxUnavailable is non-zero", shown_share(surge))


def _stateful_set(new: Field, old: Field) -> None:
    spec, before = new["spec"], old["spec"]
    # Templates were not validated before 1.34, so a set that is invalid may keep an invalid one.
    has_pods_checked = release.since(34)
    if has_pods_checked and old.is_set:
        trial = Field(before.value, "spec")
        _stateful_spec(trial, before, has_pods_checked=True)
        has_pods_checked = not trial.errors
    _stateful_spec(spec, before, has_pods_checked=has_pods_checked)
    if not old.is_set:
        return
    if release.since(37):
        for name in _STATEFUL_FIXED:
            spec[name].keeps(before[name], go_selector if name == "selector" else None)
    elif not all(same(spec[name].value, before[name].value) for name in _STATEFUL_FIXED):
        spec.forbidden(_STATEFUL_FROZEN)


def _stateful_spec(spec: Field, before: Field, *, has_pods_checked: bool) -> None:
    if spec["podManagementPolicy"].text not in ("OrderedReady", "Parallel"):
        spec["podManagementPolicy"].invalid("must be 'OrderedReady' or 'Parallel'")
    _stateful_strategy(spec["updateStrategy"], before["updateStrategy"])
    for name in ("whenDeleted", "whenScaled"):
        spec["persistentVolumeClaimRetentionPolicy"][name].one_of(("Retain", "Delete"))
    if release.since(34) and not before.is_set:
        for claim in spec["volumeClaimTemplates"]:
            check_claim_spec(claim["spec"])
    spec.non_negative("replicas", "minReadySeconds")
    spec["ordinals"].non_negative("start")
    if spec["serviceName"] and not before.is_set:
        spec["serviceName"].follows(names.dns_label)
    if _selector(spec, "statefulset", ""):
        if has_pods_checked:
            check_pod_template(spec["template"].holding(_as_for_pods(spec)))
        check_pod_metadata(spec["template"])
    _runs_forever(spec, "StatefulSet")


def _as_for_pods(spec: Field) -> JsonObject:
    """Return the template of a StatefulSet, with the fields that its controller replaces."""
    template = spec["template"]
    pod = {k: v for k, v in template["spec"].value.items() if k not in ("hostname", "subdomain")}
    claims = dict.fromkeys(claim["metadata"]["name"].text for claim in spec["volumeClaimTemplates"])
    if claims:
        added = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims]
        others = template["spec"]["volumes"]
        pod["volumes"] = added + [
            volume.value for volume in others if volume["name"].text not in claims
        ]
    return {**template.value, "spec": pod}


def _stateful_strategy(strategy: Field, before: Field) -> None:
    kind, rolling = strategy["type"].text, strategy["rollingUpdate"]
    may_recreate = release.enabled("StatefulSetRecreateStrategy") or (
        before["type"].text == "Recreate"
    )
    if kind == "RollingUpdate":
        rolling.non_negative("partition")
        if (unavailable := rolling["maxUnavailable"]).is_set:
            check_share(unavailable)
            if is_zero(unavailable):
                unavailable.invalid("cannot be 0", shown_share(unavailable))
            check_at_most_all(unavailable)
    elif kind == "OnDelete" or (kind == "Recreate" and may_recreate):
        if rolling.is_set:
            shown = go_struct(
                "apps.RollingUpdateStatefulSetStrategy",
                Partition=rolling["partition"].number,
                MaxUnavailable=rolling["maxUnavailable"].value,
            )
            rolling.invalid("only allowed for updateStrategy 'RollingUpdate'", shown)
    else:
        others = ", 'OnDelete', or 'Recreate'" if may_recreate else " or 'OnDelete'"
        shown = _shown_strategy(strategy, "StatefulSetUpdateStrategy")
        strategy.invalid(f"must be 'RollingUpdate'{others}", shown)


def _revision(new: Field, old: Field) -> None:
    new.non_negative("revision")
    data = new["data"]
    if old.is_set:
        data.keeps(old["data"])
    elif data.require_set("data is mandatory") and not isinstance(data.value, dict):
        data.missing("data must be a valid JSON object")


def _replica_counts(status: Field, *parts: str, ready: str = "readyReplicas") -> None:
    """Check that no part of the replicas exceeds the whole."""
    for name in parts:
        if status[name].number > status["replicas"].number:
            status[name].invalid("cannot be greater than status.replicas", status[name].number)
    if (available := status["availableReplicas"]).number > status["readyReplicas"].number:
        available.invalid(f"cannot be greater than {ready}", available.number)


def _collisions(new: Field, old: Field) -> None:
    count, before = new["status"]["collisionCount"], old["status"]["collisionCount"]
    if before.is_set and (not count.is_set or count.number < before.number):
        count.invalid("cannot be decremented", count.number)


def _deployment_status(new: Field, old: Field) -> None:
    parts = ("updatedReplicas", "readyReplicas", "availableReplicas")
    others = ("unavailableReplicas", "terminatingReplicas", "collisionCount")
    new["status"].non_negative("observedGeneration", "replicas", *parts, *others)
    _replica_counts(new["status"], *parts)
    _collisions(new, old)


def _replica_set_status(new: Field, _: Field) -> None:
    parts = ("fullyLabeledReplicas", "readyReplicas", "availableReplicas")
    new["status"].non_negative("replicas", *parts, "observedGeneration", "terminatingReplicas")
    _replica_counts(new["status"], *parts)


def _stateful_set_status(new: Field, old: Field) -> None:
    parts = ("readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas")
    new["status"].non_negative("replicas", *parts, "observedGeneration", "collisionCount")
    _replica_counts(new["status"], *parts, ready="status.readyReplicas")
    _collisions(new, old)


def _daemon_set_status(new: Field, old: Field) -> None:
    new["status"].non_negative(
        *("currentNumberScheduled", "numberMisscheduled", "desiredNumberScheduled", "numberReady"),
        *("observedGeneration", "updatedNumberScheduled", "numberAvailable", "numberUnavailable"),
        "collisionCount",
    )
    _collisions(new, old)


WRITE_CHECKS = {
    ("apps", "ControllerRevision"): checker(_revision),
    ("apps", "DaemonSet"): checker(_daemon_set),
    ("apps", "Deployment"): checker(_deployment),
    ("apps", "ReplicaSet"): checker(_replica_set),
    ("apps", "StatefulSet"): checker(_stateful_set),
}
STATUS_CHECKS = {
    ("apps", "DaemonSet"): checker(_daemon_set_status),
    ("apps", "Deployment"): checker(_deployment_status),
    ("apps", "ReplicaSet"): checker(_replica_set_status),
    ("apps", "StatefulSet"): checker(_stateful_set_status),
}
