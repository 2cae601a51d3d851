"""Computes a Job's next actions. Pure.

Each finished pod is counted exactly once, in three steps: its UID is added to
`status.uncountedTerminatedPods`; its finalizer is removed; the counter is incremented and the UID
leaves the list. A pod that has the finalizer and is not in the list has not been counted yet.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from kvstore_kube.controllers.batch import job_policy
from kvstore_kube.controllers.common.pod_state import is_active, is_ready, phase, restarts
from kvstore_kube.kube_api.accessors import (
    condition,
    created_at,
    finalizers_of,
    has_condition,
    is_deleting,
    labels_of,
    name_of,
    namespace_of,
    uid_of,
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

FINALIZER = "batch.kubernetes.io/job-tracking"
INDEX = "batch.kubernetes.io/job-completion-index"
BURST_MAX = 500
_BACKOFF_FIRST_S = 10.0
_BACKOFF_MAX_S = 600.0


@dataclass(frozen=True, slots=True)
class JobFailure:
    """The reason and message of a Job's failure."""

    reason: str
    message: str


@dataclass(slots=True)
class Plan:
    """Pods to create and to delete now."""

    create: list[int | None] = field(default_factory=list)
    """The index of each new pod; None if the Job is not indexed."""
    delete: list[JsonObject] = field(default_factory=list)
    requeue_at: float | None = None


@dataclass(frozen=True, slots=True)
class Counts:
    """Totals of terminated pods, including those in `uncountedTerminatedPods`."""

    succeeded: int
    failed: int
    completed: frozenset[int] = frozenset()
    """The indexes that have succeeded."""
    failed_indexes: frozenset[int] = frozenset()
    """The indexes that have failed permanently."""


def is_over(job: JsonObject) -> bool:
    """Whether the Job has the Complete or Failed condition."""
    return has_condition(job, "Complete") or has_condition(job, "Failed")


def is_indexed(job: JsonObject) -> bool:
    """Whether the Job's completion mode is Indexed."""
    return string_at(job, "spec", "completionMode") == "Indexed"


def index_of(pod: JsonObject) -> int | None:
    """Return a pod's completion index, if it has one."""
    text = string_at(object_at(pod, "metadata", "annotations"), INDEX)
    return int(text) if text.isdecimal() else None


def is_tracked(pod: JsonObject) -> bool:
    """Whether the pod still has the tracking finalizer."""
    return FINALIZER in finalizers_of(pod)


def is_ended(job: JsonObject, pod: JsonObject) -> bool:
    """Whether a pod counts as terminated.

    A deleted pod counts immediately, because it may never reach a terminal phase. With
    `podReplacementPolicy: Failed`, it counts only once it has finished, or if it has no node.
    """
    if is_finished(pod):
        return True
    waits = string_at(job, "spec", "podReplacementPolicy") == "Failed"
    return is_deleting(pod) and not (waits and string_at(pod, "spec", "nodeName"))


def has_succeeded(pod: JsonObject) -> bool:
    """Whether the pod's phase is Succeeded."""
    return phase(pod) == "Succeeded"


def indexes_of(text: str) -> frozenset[int]:
    """Parse an index list such as `1,3-5`."""
    indexes: set[int] = set()
    for part in text.split(","):
        first, _, last = part.partition("-")
        if first.isdecimal():
            indexes.update(range(int(first), int(last or first) + 1))
    return frozenset(indexes)


def text_of(indexes: Iterable[int]) -> str:
    """Format indexes as a list such as `1,3-5`."""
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
    """Return the UIDs in `status.uncountedTerminatedPods`, keyed by `succeeded` and `failed`."""
    listed = object_at(job, "status", "uncountedTerminatedPods")
    return {kind: list(list_at(listed, kind)) for kind in ("succeeded", "failed")}


def counts(job: JsonObject) -> Counts:
    """Return the totals of terminated pods, counted and uncounted."""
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
) -> JobFailure | None:
    """Return why the Job is failing, or None. A reason already in the status takes precedence."""
    present = condition(job, "FailureTarget")
    if present:
        return JobFailure(string_at(present, "reason"), string_at(present, "message"))
    if has_condition(job, "SuccessCriteriaMet"):
        return None  # the outcome is decided, whatever happens to the remaining pods
    if why := job_policy.fatal(job, pods):
        return JobFailure("PodFailurePolicy", why)
    limit = integer_at(job, "spec", "backoffLimit", default=6)
    again = sum(map(restarts, filter(is_active, pods)))
    if ended.failed > limit or (again and again >= limit):
        return JobFailure("BackoffLimitExceeded", "Job has reached the specified backoff limit")
    due = deadline(job)
    if due is not None and due <= now:
        return JobFailure("DeadlineExceeded", "Job was active longer than specified deadline")
    return _failed_indexes_failure(job, ended)


def _failed_indexes_failure(job: JsonObject, ended: Counts) -> JobFailure | None:
    """Return the Job's failure if its failed indexes cause one."""
    if len(ended.failed_indexes) > integer_at(
        job, "spec", "maxFailedIndexes", default=len(ended.failed_indexes)
    ):
        text = "Job has exceeded the specified maximal number of failed indexes"
        return JobFailure("MaxFailedIndexesExceeded", text)
    all_ended = len(ended.completed | ended.failed_indexes) >= integer_at(
        job, "spec", "completions"
    )
    return (
        JobFailure("FailedIndexes", "Job has failed indexes")
        if ended.failed_indexes and all_ended
        else None
    )


def deadline(job: JsonObject) -> float | None:
    """Return the Unix time at which `activeDeadlineSeconds` expires, if it is set."""
    seconds = integer_at(job, "spec", "activeDeadlineSeconds", default=-1)
    started = string_at(job, "status", "startTime")
    return unix_of(started) + seconds if seconds >= 0 and started else None


def is_done(job: JsonObject, ended: Counts, active: int) -> bool:
    """Whether the Job meets its success criteria.

    A work queue Job (no `completions`) needs one successful pod and no active pods.
    """
    if has_condition(job, "SuccessCriteriaMet") or job_policy.success(
        job, ended.completed, indexes_of
    ):
        return True
    wanted = member(job, "spec", "completions")
    if is_indexed(job):
        return len(ended.completed) >= integer_at(job, "spec", "completions")
    if isinstance(wanted, int):
        return ended.succeeded >= wanted
    return ended.succeeded > 0 and active == 0


def plan(job: JsonObject, pods: Sequence[JsonObject], ended: Counts, *, now: float) -> Plan:
    """Decide which pods to create and delete for an unfinished Job."""
    active = [pod for pod in pods if is_active(pod)]
    if member(job, "spec", "suspend") is True:
        return Plan(delete=active)
    result = Plan()
    parallelism = integer_at(job, "spec", "parallelism", default=1)
    wanted = member(job, "spec", "completions")
    if is_indexed(job):
        missing = _missing_indexes(job, active, ended)
        duplicates = _duplicates(active, ended)
        capacity = max(parallelism - (len(active) - len(duplicates)), 0)
        result.delete = duplicates
        if job_policy.has_per_index_limit(job):
            missing, result.requeue_at = _per_index_backoffs(job, pods, missing, now)
        result.create = list[int | None](missing[:capacity])
    else:
        most = parallelism
        if isinstance(wanted, int):
            most = min(parallelism, max(wanted - ended.succeeded, 0))
        elif ended.succeeded:
            most = min(parallelism, len(active))  # the queue is empty: no more workers
        result.create = [None] * max(most - len(active), 0)
        result.delete = sorted(active, key=_deletion_rank)[: max(len(active) - most, 0)]
    if result.create and not job_policy.has_per_index_limit(job):
        due = _backoff_until(pods, ended)
        if due > now:
            result.create, result.requeue_at = [], due
    result.create = result.create[:BURST_MAX]
    if is_indexed(job) and not result.delete and len(active) > parallelism:
        result.delete = sorted(active, key=_deletion_rank)[: len(active) - parallelism]
    return result


def _per_index_backoffs(
    job: JsonObject, pods: Sequence[JsonObject], missing: Sequence[int], now: float
) -> tuple[list[int], float | None]:
    """Return the indexes whose backoff has expired, and the time when the next one expires."""
    due = {index: _index_due(job, pods, index) for index in missing}
    later = [at for at in due.values() if at > now]
    return [index for index in missing if due[index] <= now], min(later, default=None)


def _index_due(job: JsonObject, pods: Sequence[JsonObject], index: int) -> float:
    """Return the time at which an index may be retried."""
    failures = failures_of(job, pods, index)
    ends = [_ended_at(pod) for pod in pods if index_of(pod) == index and phase(pod) == "Failed"]
    if not failures or not ends:
        return 0.0
    return max(ends) + min(_BACKOFF_FIRST_S * 2.0 ** min(failures - 1, 10), _BACKOFF_MAX_S)


def failures_of(job: JsonObject, pods: Iterable[JsonObject], index: int | None) -> int:
    """Return the failure count of an index, from the annotations of its pods."""
    known = (job_policy.failures_with(job, pod) for pod in pods if index_of(pod) == index)
    return max(known, default=0)


def holds_failure_count(
    job: JsonObject, pods: Sequence[JsonObject], pod: JsonObject, ended: Counts
) -> bool:
    """Whether a terminated pod must be kept as the only record of its index's failure count."""
    index = index_of(pod)
    if not job_policy.has_per_index_limit(job) or index in ended.completed | ended.failed_indexes:
        return False
    failures = job_policy.failures_with(job, pod)
    others = [other for other in pods if uid_of(other) != uid_of(pod)]
    return failures_of(job, others, index) < failures


def _missing_indexes(job: JsonObject, active: Sequence[JsonObject], ended: Counts) -> list[int]:
    present = {index_of(pod) for pod in active} | ended.completed | ended.failed_indexes
    return [
        index for index in range(integer_at(job, "spec", "completions")) if index not in present
    ]


def _duplicates(active: Sequence[JsonObject], ended: Counts) -> list[JsonObject]:
    """Return the active pods whose index is missing, completed or held by another active pod."""
    seen = set(ended.completed)
    duplicates = []
    for pod in sorted(active, key=_deletion_rank, reverse=True):
        index = index_of(pod)
        if index is None or index in seen:
            duplicates.append(pod)
        else:
            seen.add(index)
    return duplicates


def _deletion_rank(pod: JsonObject) -> tuple[bool, bool, float, str]:
    """Sort key for deletion: unbound pods first, then unready ones, then the youngest."""
    created = created_at(pod)
    node = bool(string_at(pod, "spec", "nodeName"))
    return (node, is_ready(pod), -created, name_of(pod))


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
    """Return when the pod's last container terminated, according to its status."""
    times = [
        unix_of(string_at(container, "state", "terminated", "finishedAt"))
        for container in list_at(pod, "status", "containerStatuses")
    ]
    known = max(times, default=0.0)
    return known or unix_of(string_at(condition(pod, "Ready"), "lastTransitionTime"))


def pod_of(job: JsonObject, index: int | None, failures: int = 0) -> JsonObject:
    """Build a pod for the Job. `failures` is the failure count of its index."""
    template = object_at(job, "spec", "template")
    name = name_of(job)
    metadata: JsonObject = {
        "namespace": namespace_of(job),
        "labels": dict(labels_of(template)),
        "annotations": dict(object_at(template, "metadata", "annotations")),
        "finalizers": [*finalizers_of(template), FINALIZER],
        "generateName": f"{name}-" if index is None else f"{name}-{index}-",
    }
    spec = dict(object_at(template, "spec"))
    if index is not None:
        metadata["annotations"][INDEX] = metadata["labels"][INDEX] = str(index)
        if job_policy.has_per_index_limit(job):
            metadata["annotations"][job_policy.FAILURES] = str(failures)
        spec["hostname"] = f"{name}-{index}"
        value = {"fieldRef": {"fieldPath": f"metadata.annotations['{INDEX}']"}}
        variable = {"name": "JOB_COMPLETION_INDEX", "valueFrom": value}
        for kind in ("containers", "initContainers"):
            if kind in spec:
                spec[kind] = [
                    {**container, "env": [*list_at(container, "env"), variable]}
                    for container in spec[kind]
                ]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
