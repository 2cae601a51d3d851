"""Decides a Job's next step. Pure.

Each finished pod is counted exactly once, in three steps: its uid is written into
`status.uncountedTerminatedPods`; its finalizer is removed; it is counted, and its uid leaves the
list. So a pod with the finalizer that is not in the list is not counted yet.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from kvstore_kube.controllers.batch import job_policy
from kvstore_kube.controllers.common.ownership import uid_of
from kvstore_kube.controllers.common.pod_state import (
    condition,
    is_active,
    is_deleting,
    is_finished,
    is_ready,
    phase,
    restarts,
)
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.times import unix_of

FINALIZER = "batch.kubernetes.io/job-tracking"
INDEX = "batch.kubernetes.io/job-completion-index"
BURST_MAX = 500
_BACKOFF_FIRST_S = 10.0
_BACKOFF_MAX_S = 600.0


@dataclass(frozen=True, slots=True)
class Failing:
    """Why a Job fails."""

    reason: str
    message: str


@dataclass(slots=True)
class Plan:
    """Pods to create and to delete now."""

    create: list[int | None] = field(default_factory=list)
    """The index of each new pod; None if the Job is not indexed."""
    delete: list[JsonObject] = field(default_factory=list)
    look_again_at: float | None = None


@dataclass(frozen=True, slots=True)
class Counts:
    """All ended pods: those counted in the status, and those about to be."""

    succeeded: int
    failed: int
    completed: frozenset[int] = frozenset()
    """The indexes that have succeeded."""
    lost: frozenset[int] = frozenset()
    """The indexes that have failed for good."""


def is_over(job: JsonObject) -> bool:
    """Whether it is complete or has failed."""
    return is_said(job, "Complete") or is_said(job, "Failed")


def is_said(job: JsonObject, kind: str) -> bool:
    """Whether a condition holds."""
    return string_at(condition(job, kind), "status") == "True"


def is_indexed(job: JsonObject) -> bool:
    """Whether each pod has an index."""
    return string_at(job, "spec", "completionMode") == "Indexed"


def index_of(pod: JsonObject) -> int | None:
    """Return a pod's index."""
    text = string_at(object_at(pod, "metadata", "annotations"), INDEX)
    return int(text) if text.isdecimal() else None


def is_tracked(pod: JsonObject) -> bool:
    """Whether the pod has the finalizer, and so is not counted yet."""
    return FINALIZER in list_at(pod, "metadata", "finalizers")


def is_ended(job: JsonObject, pod: JsonObject) -> bool:
    """Whether a pod counts as ended. A deleted one does at once: it may never finish visibly.

    With the replacement policy Failed, it counts only when it has finished, or has no node.
    """
    if is_finished(pod):
        return True
    waits = string_at(job, "spec", "podReplacementPolicy") == "Failed"
    return is_deleting(pod) and not (waits and string_at(pod, "spec", "nodeName"))


def has_succeeded(pod: JsonObject) -> bool:
    """Whether it counts as a success."""
    return phase(pod) == "Succeeded"


def indexes_of(text: str) -> frozenset[int]:
    """Read `1,3-5`."""
    found: set[int] = set()
    for part in text.split(","):
        first, _, last = part.partition("-")
        if first.isdecimal():
            found.update(range(int(first), int(last or first) + 1))
    return frozenset(found)


def text_of(indexes: Iterable[int]) -> str:
    """Write `1,3-5`."""
    parts: list[list[int]] = []
    for index in sorted(indexes):
        if parts and parts[-1][-1] == index - 1:
            parts[-1] = [parts[-1][0], index]
        else:
            parts.append([index])
    return ",".join(map(_part, parts))


def _part(part: list[int]) -> str:
    first, last = part[0], part[-1]
    if first == last:
        return str(first)
    return f"{first},{last}" if last == first + 1 else f"{first}-{last}"


def uncounted(job: JsonObject) -> dict[str, list[str]]:
    """Return the uids of pods that are being counted, as succeeded and failed."""
    listed = object_at(job, "status", "uncountedTerminatedPods")
    return {kind: list(list_at(listed, kind)) for kind in ("succeeded", "failed")}


def counts(job: JsonObject) -> Counts:
    """Return all pods that have ended: those counted, and those whose uids are listed."""
    listed = uncounted(job)
    status = object_at(job, "status")
    return Counts(
        integer_at(status, "succeeded") + len(listed["succeeded"]),
        integer_at(status, "failed") + len(listed["failed"]),
        indexes_of(string_at(status, "completedIndexes")),
        indexes_of(string_at(status, "failedIndexes")),
    )


def why_failing(
    job: JsonObject, pods: Sequence[JsonObject], ended: Counts, *, now: float
) -> Failing | None:
    """Return why the Job fails, if it does; a reason in the status stays."""
    said = condition(job, "FailureTarget")
    if said:
        return Failing(string_at(said, "reason"), string_at(said, "message"))
    if why := job_policy.fatal(job, pods):
        return Failing("PodFailurePolicy", why)
    limit = integer_at(job, "spec", "backoffLimit", default=6)
    again = sum(map(restarts, filter(is_active, pods)))
    if ended.failed > limit or (again and again >= limit):
        return Failing("BackoffLimitExceeded", "Job has reached the specified backoff limit")
    due = deadline(job)
    if due is not None and due <= now:
        return Failing("DeadlineExceeded", "Job was active longer than specified deadline")
    return _too_many_lost(job, ended)


def _too_many_lost(job: JsonObject, ended: Counts) -> Failing | None:
    """Return whether failed indexes end the Job, with the reason."""
    if len(ended.lost) > integer_at(job, "spec", "maxFailedIndexes", default=len(ended.lost)):
        text = "Job has exceeded the specified maximal number of failed indexes"
        return Failing("MaxFailedIndexesExceeded", text)
    all_ended = len(ended.completed | ended.lost) >= integer_at(job, "spec", "completions")
    return Failing("FailedIndexes", "Job has failed indexes") if ended.lost and all_ended else None


def deadline(job: JsonObject) -> float | None:
    """Return the Job's deadline, in seconds since 1970."""
    seconds = integer_at(job, "spec", "activeDeadlineSeconds", default=-1)
    started = string_at(job, "status", "startTime")
    return unix_of(started) + seconds if seconds >= 0 and started else None


def is_done(job: JsonObject, ended: Counts, active: int) -> bool:
    """Whether enough pods have succeeded: all, or for a work queue one, with none running."""
    if is_said(job, "SuccessCriteriaMet") or job_policy.success(job, ended.completed, indexes_of):
        return True
    wanted = member(job, "spec", "completions")
    if is_indexed(job):
        return len(ended.completed) >= integer_at(job, "spec", "completions")
    if isinstance(wanted, int):
        return ended.succeeded >= wanted
    return ended.succeeded > 0 and active == 0


def plan(job: JsonObject, pods: Sequence[JsonObject], ended: Counts, *, now: float) -> Plan:
    """Decide which pods to create and to delete, for a Job that has not ended."""
    active = [pod for pod in pods if is_active(pod)]
    if member(job, "spec", "suspend") is True:
        return Plan(delete=active)
    result = Plan()
    parallelism = integer_at(job, "spec", "parallelism", default=1)
    wanted = member(job, "spec", "completions")
    if is_indexed(job):
        missing = _missing_indexes(job, active, ended)
        doubles = _doubles(active, ended)
        room = max(parallelism - (len(active) - len(doubles)), 0)
        result.delete = doubles
        if job_policy.has_own_limits(job):
            missing, result.look_again_at = _own_backoffs(job, pods, missing, now)
        result.create = list[int | None](missing[:room])
    else:
        most = parallelism
        if isinstance(wanted, int):
            most = min(parallelism, max(wanted - ended.succeeded, 0))
        elif ended.succeeded:
            most = min(parallelism, len(active))  # the queue is empty: no more workers
        result.create = [None] * max(most - len(active), 0)
        result.delete = sorted(active, key=_worth)[: max(len(active) - most, 0)]
    if result.create and not job_policy.has_own_limits(job):
        due = _backoff_until(pods, ended)
        if due > now:
            result.create, result.look_again_at = [], due
    result.create = result.create[:BURST_MAX]
    if is_indexed(job) and not result.delete and len(active) > parallelism:
        result.delete = sorted(active, key=_worth)[: len(active) - parallelism]
    return result


def _own_backoffs(
    job: JsonObject, pods: Sequence[JsonObject], missing: Sequence[int], now: float
) -> tuple[list[int], float | None]:
    """Return the indexes whose own backoff is over, and when the next one's will be."""
    due = {index: _index_due(job, pods, index) for index in missing}
    later = [at for at in due.values() if at > now]
    return [index for index in missing if due[index] <= now], min(later, default=None)


def _index_due(job: JsonObject, pods: Sequence[JsonObject], index: int) -> float:
    """Return when an index may be tried again."""
    failures = failures_of(job, pods, index)
    ends = [_ended_at(pod) for pod in pods if index_of(pod) == index and phase(pod) == "Failed"]
    if not failures or not ends:
        return 0.0
    return max(ends) + min(_BACKOFF_FIRST_S * 2.0 ** min(failures - 1, 10), _BACKOFF_MAX_S)


def failures_of(job: JsonObject, pods: Iterable[JsonObject], index: int | None) -> int:
    """Return how often an index has failed, by the annotations of its pods."""
    known = (job_policy.failures_with(job, pod) for pod in pods if index_of(pod) == index)
    return max(known, default=0)


def is_memory(job: JsonObject, pods: Sequence[JsonObject], pod: JsonObject, ended: Counts) -> bool:
    """Whether to keep an ended pod, because only it has the number of its index' failures."""
    index = index_of(pod)
    if not job_policy.has_own_limits(job) or index in ended.completed | ended.lost:
        return False
    failures = job_policy.failures_with(job, pod)
    others = [one for one in pods if uid_of(one) != uid_of(pod)]
    return failures_of(job, others, index) < failures


def _missing_indexes(job: JsonObject, active: Sequence[JsonObject], ended: Counts) -> list[int]:
    present = {index_of(pod) for pod in active} | ended.completed | ended.lost
    return [
        index for index in range(integer_at(job, "spec", "completions")) if index not in present
    ]


def _doubles(active: Sequence[JsonObject], ended: Counts) -> list[JsonObject]:
    """Return active pods whose index is done, or which another active pod has, too."""
    seen = set(ended.completed)
    found = []
    for pod in sorted(active, key=_worth, reverse=True):
        index = index_of(pod)
        if index is None or index in seen:
            found.append(pod)
        else:
            seen.add(index)
    return found


def _worth(pod: JsonObject) -> tuple[bool, bool, float, str]:
    """Sort key for deletion: unbound pods first, then unready ones, then the youngest."""
    created = unix_of(string_at(pod, "metadata", "creationTimestamp"))
    node = bool(string_at(pod, "spec", "nodeName"))
    return (node, is_ready(pod), -created, string_at(pod, "metadata", "name"))


def _backoff_until(pods: Sequence[JsonObject], ended: Counts) -> float:
    """Return the end of the backoff: 10 s after a failure, doubled with each, at most 10 min."""
    failed = [pod for pod in pods if phase(pod) == "Failed"]
    if not failed or not ended.failed:
        return 0.0
    last_success = max((_ended_at(pod) for pod in pods if has_succeeded(pod)), default=0.0)
    recent = [pod for pod in failed if _ended_at(pod) > last_success]
    if not recent:
        return 0.0
    wait_s = min(_BACKOFF_FIRST_S * 2.0 ** min(len(recent) - 1, 10), _BACKOFF_MAX_S)
    return max(map(_ended_at, recent)) + wait_s


def _ended_at(pod: JsonObject) -> float:
    """Return when the last container ended, as far as the status says."""
    times = [
        unix_of(string_at(one, "state", "terminated", "finishedAt"))
        for one in list_at(pod, "status", "containerStatuses")
    ]
    known = max(times, default=0.0)
    return known or unix_of(string_at(condition(pod, "Ready"), "lastTransitionTime"))


def pod_of(job: JsonObject, index: int | None, failures: int = 0) -> JsonObject:
    """Return a pod to create; `failures`: how often its index has failed."""
    template = object_at(job, "spec", "template")
    name = string_at(job, "metadata", "name")
    metadata: JsonObject = {
        "namespace": string_at(job, "metadata", "namespace"),
        "labels": dict(object_at(template, "metadata", "labels")),
        "annotations": dict(object_at(template, "metadata", "annotations")),
        "finalizers": [*list_at(template, "metadata", "finalizers"), FINALIZER],
        "generateName": f"{name}-" if index is None else f"{name}-{index}-",
    }
    spec = dict(object_at(template, "spec"))
    if index is not None:
        metadata["annotations"][INDEX] = metadata["labels"][INDEX] = str(index)
        if job_policy.has_own_limits(job):
            metadata["annotations"][job_policy.FAILURES] = str(failures)
        spec["hostname"] = f"{name}-{index}"
        value = {"fieldRef": {"fieldPath": f"metadata.annotations['{INDEX}']"}}
        variable = {"name": "JOB_COMPLETION_INDEX", "valueFrom": value}
        for kind in ("containers", "initContainers"):
            if kind in spec:
                spec[kind] = [
                    {**one, "env": [*list_at(one, "env"), variable]} for one in spec[kind]
                ]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
