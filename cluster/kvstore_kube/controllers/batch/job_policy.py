"""Applies a Job's podFailurePolicy, successPolicy and backoffLimitPerIndex. Pure."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from kvstore_kube.controllers.common.pod_state import phase
from kvstore_kube.kube_api.accessors import conditions_of, name_of, namespace_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)

FAILURES = "batch.kubernetes.io/job-index-failure-count"
"""The annotation that holds the number of earlier failures of the pod's index."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The action that the pod failure policy prescribes for a failed pod."""

    action: str
    """FailJob, FailIndex, Ignore or Count."""
    message: str = ""


_COUNTS = Verdict("Count")


def verdict(job: JsonObject, pod: JsonObject) -> Verdict:
    """Return the action of the first rule that matches a failed pod; the default is Count."""
    for number, rule in enumerate(list_at(job, "spec", "podFailurePolicy", "rules")):
        action = string_at(rule, "action")
        why = _exit_code(rule, pod) or _condition(rule, pod)
        if why:
            return Verdict(action, f"{why} matching {action} rule at index {number}")
    return _COUNTS


def _name(pod: JsonObject) -> str:
    return f"{namespace_of(pod)}/{name_of(pod)}"


def _exit_code(rule: JsonObject, pod: JsonObject) -> str:
    """Describe the container whose exit code matches the rule; empty if there is none."""
    wanted = object_at(rule, "onExitCodes")
    if not wanted:
        return ""
    name, values = string_at(wanted, "containerName"), list_at(wanted, "values")
    statuses = list_at(pod, "status", "initContainerStatuses")
    for container in [*statuses, *list_at(pod, "status", "containerStatuses")]:
        code = integer_at(container, "state", "terminated", "exitCode")
        applies = not name or string_at(container, "name") == name
        if code and applies and (code in values) == (string_at(wanted, "operator") == "In"):
            return (
                f"Container {container['name']} for pod {_name(pod)} failed with exit code {code}"
            )
    return ""


def _condition(rule: JsonObject, pod: JsonObject) -> str:
    """Describe the pod's condition that matches the rule; empty if there is none."""
    present = {
        (string_at(condition, "type"), string_at(condition, "status"))
        for condition in conditions_of(pod)
    }
    for wanted in list_at(rule, "onPodConditions"):
        kind = string_at(wanted, "type")
        if (kind, string_at(wanted, "status") or "True") in present:
            return f"Pod {_name(pod)} has condition {kind}"
    return ""


def fatal(job: JsonObject, pods: Iterable[JsonObject]) -> str:
    """Return the message of a matching FailJob rule, or "" if no failed pod matches one."""
    verdicts = (verdict(job, pod) for pod in pods if phase(pod) == "Failed")
    return next((judged.message for judged in verdicts if judged.action == "FailJob"), "")


def is_ignored(job: JsonObject, pod: JsonObject) -> bool:
    """Whether the pod failure policy ignores this pod's failure."""
    return phase(pod) == "Failed" and verdict(job, pod).action == "Ignore"


def has_per_index_limit(job: JsonObject) -> bool:
    """Whether the Job sets `backoffLimitPerIndex`."""
    return member(job, "spec", "backoffLimitPerIndex") is not None


def failures_with(job: JsonObject, pod: JsonObject) -> int:
    """Return the failure count of a pod's index, including the pod's own failure."""
    before = object_at(pod, "metadata", "annotations").get(FAILURES, "0")
    counts = phase(pod) == "Failed" and not is_ignored(job, pod)
    return (int(before) if str(before).isdecimal() else 0) + counts


def ends_index(job: JsonObject, pod: JsonObject) -> bool:
    """Whether this pod's failure fails its index permanently."""
    if not has_per_index_limit(job):
        return False
    is_over = failures_with(job, pod) > integer_at(job, "spec", "backoffLimitPerIndex")
    return is_over or verdict(job, pod).action == "FailIndex"


def success(
    job: JsonObject, completed: frozenset[int], indexes: Callable[[str], frozenset[int]]
) -> str:
    """Describe the first satisfied rule of the success policy; empty if there is none."""
    for number, rule in enumerate(list_at(job, "spec", "successPolicy", "rules")):
        named = member(rule, "succeededIndexes")
        meant = completed if named is None else indexes(named)
        wanted = integer_at(rule, "succeededCount", default=len(meant) if named is not None else 1)
        if len(completed & meant) >= wanted:
            return f"Matched rules at index {number}"
    return ""
