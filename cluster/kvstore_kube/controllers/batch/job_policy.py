"""Applies a Job's podFailurePolicy, successPolicy and backoffLimitPerIndex. Pure."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from kvstore_kube.controllers.common.pod_state import phase
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)

FAILURES = "batch.kubernetes.io/job-index-failure-count"
"""The annotation with the number of failures of the pod's index before it."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a rule for a failed pod."""

    action: str
    """FailJob, FailIndex, Ignore or Count."""
    message: str = ""


_COUNTS = Verdict("Count")


def verdict(job: JsonObject, pod: JsonObject) -> Verdict:
    """Return the result of the first rule that matches a failed pod; without one, it counts."""
    for number, rule in enumerate(list_at(job, "spec", "podFailurePolicy", "rules")):
        action = string_at(rule, "action")
        why = _exit_code(rule, pod) or _condition(rule, pod)
        if why:
            return Verdict(action, f"{why} matching {action} rule at index {number}")
    return _COUNTS


def _name(pod: JsonObject) -> str:
    return f"{string_at(pod, 'metadata', 'namespace')}/{string_at(pod, 'metadata', 'name')}"


def _exit_code(rule: JsonObject, pod: JsonObject) -> str:
    """Describe the container whose exit code matches the rule; empty if there is none."""
    wanted = object_at(rule, "onExitCodes")
    if not wanted:
        return ""
    name, values = string_at(wanted, "containerName"), list_at(wanted, "values")
    statuses = list_at(pod, "status", "initContainerStatuses")
    for one in [*statuses, *list_at(pod, "status", "containerStatuses")]:
        code = integer_at(one, "state", "terminated", "exitCode")
        is_meant = not name or string_at(one, "name") == name
        if code and is_meant and (code in values) == (string_at(wanted, "operator") == "In"):
            return f"Container {one['name']} for pod {_name(pod)} failed with exit code {code}"
    return ""


def _condition(rule: JsonObject, pod: JsonObject) -> str:
    """Describe the pod's condition that matches the rule; empty if there is none."""
    said = {
        (string_at(one, "type"), string_at(one, "status"))
        for one in list_at(pod, "status", "conditions")
    }
    for wanted in list_at(rule, "onPodConditions"):
        kind = string_at(wanted, "type")
        if (kind, string_at(wanted, "status") or "True") in said:
            return f"Pod {_name(pod)} has condition {kind}"
    return ""


def fatal(job: JsonObject, pods: Iterable[JsonObject]) -> str:
    """Return why the failure of one pod ends the whole Job; empty if none does."""
    found = (verdict(job, pod) for pod in pods if phase(pod) == "Failed")
    return next((one.message for one in found if one.action == "FailJob"), "")


def is_ignored(job: JsonObject, pod: JsonObject) -> bool:
    """Whether a pod's failure is ignored: the pod is only replaced."""
    return phase(pod) == "Failed" and verdict(job, pod).action == "Ignore"


def has_own_limits(job: JsonObject) -> bool:
    """Whether each index has its own limit of failures."""
    return member(job, "spec", "backoffLimitPerIndex") is not None


def failures_with(job: JsonObject, pod: JsonObject) -> int:
    """Return how often a pod's index has failed, its own failure included."""
    before = object_at(pod, "metadata", "annotations").get(FAILURES, "0")
    counts = phase(pod) == "Failed" and not is_ignored(job, pod)
    return (int(before) if str(before).isdecimal() else 0) + counts


def ends_index(job: JsonObject, pod: JsonObject) -> bool:
    """Whether the failure of a pod is final for its index."""
    if not has_own_limits(job):
        return False
    is_over = failures_with(job, pod) > integer_at(job, "spec", "backoffLimitPerIndex")
    return is_over or verdict(job, pod).action == "FailIndex"


def success(
    job: JsonObject, completed: frozenset[int], indexes: Callable[[str], frozenset[int]]
) -> str:
    """Describe the fulfilled rule of the success policy; empty if there is none."""
    for number, rule in enumerate(list_at(job, "spec", "successPolicy", "rules")):
        named = member(rule, "succeededIndexes")
        meant = completed if named is None else indexes(named)
        wanted = integer_at(rule, "succeededCount", default=len(meant) if named is not None else 1)
        if len(completed & meant) >= wanted:
            return f"Matched rules at index {number}"
    return ""
