"""Computes a Job's status: pod counts and conditions. Pure."""

from collections.abc import Sequence

from kvstore_kube.controllers.batch import job_policy
from kvstore_kube.controllers.batch.job_plan import (
    JobFailure,
    counts,
    has_succeeded,
    index_of,
    indexes_of,
    is_done,
    is_ended,
    is_indexed,
    is_tracked,
    text_of,
    uncounted,
)
from kvstore_kube.controllers.common.pod_state import is_active, is_ready
from kvstore_kube.informer.conditions import with_conditions
from kvstore_kube.kube_api.accessors import condition, conditions_of, is_deleting, uid_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished
from kvstore_kube.kube_api.times import timestamp


def with_uncounted(job: JsonObject, pods: Sequence[JsonObject]) -> JsonObject:
    """Return the status with newly terminated pods added to `uncountedTerminatedPods`.

    Listed pods that are gone or have lost the finalizer move from the list to the counters.
    """
    status = dict(object_at(job, "status"))
    listed = uncounted(job)
    waiting = {uid_of(pod) for pod in pods if is_tracked(pod)}
    completed = set(indexes_of(string_at(status, "completedIndexes")))
    failed_indexes = set(indexes_of(string_at(status, "failedIndexes")))
    for kind, uids in listed.items():
        done = [uid for uid in uids if uid not in waiting]
        if done:
            status[kind] = integer_at(status, kind) + len(done)
        listed[kind] = [uid for uid in uids if uid in waiting]
    known = {uid for uids in listed.values() for uid in uids}
    for pod in sorted(pods, key=uid_of):
        is_new = is_tracked(pod) and is_ended(job, pod) and uid_of(pod) not in known
        if is_new and _is_countable(job, pod):
            listed[_kind(job, pod, completed, failed_indexes)].append(uid_of(pod))
    completions = integer_at(job, "spec", "completions")  # an elastic Job may have shrunk
    if is_indexed(job):
        completed = {index for index in completed if index < completions}
        status["completedIndexes"] = text_of(completed)
        if not completed:
            del status["completedIndexes"]
    if failed_indexes:
        status["failedIndexes"] = text_of(
            index for index in failed_indexes - completed if index < completions
        )
    status["uncountedTerminatedPods"] = {kind: uids for kind, uids in listed.items() if uids}
    return status


def _is_countable(job: JsonObject, pod: JsonObject) -> bool:
    """Whether a terminated pod counts. Ignored failures and out-of-range indexes do not."""
    if is_indexed(job) and has_succeeded(pod):
        index = index_of(pod)
        return index is not None and index < integer_at(job, "spec", "completions")
    return not job_policy.is_ignored(job, pod)


def _kind(job: JsonObject, pod: JsonObject, completed: set[int], failed_indexes: set[int]) -> str:
    """Classify a terminated pod as `succeeded` or `failed`, and record its index's outcome."""
    index = index_of(pod)
    if not has_succeeded(pod):
        if index is not None and job_policy.ends_index(job, pod):
            failed_indexes.add(index)
        return "failed"
    if is_indexed(job) and index is not None:
        completed.add(index)
    return "succeeded"


def status(
    job: JsonObject, pods: Sequence[JsonObject], failing: JobFailure | None, *, now: float
) -> JsonObject:
    """Compute the new status. A Job finishes only after all its pods are counted."""
    result = with_uncounted(job, pods)
    counted = counts({**job, "status": result})
    active = [pod for pod in pods if is_active(pod)]
    terminating = [pod for pod in pods if is_deleting(pod) and not is_finished(pod)]
    result |= {"ready": sum(map(is_ready, active)), "terminating": len(terminating)}
    _put(result, "active", len(active))
    is_suspended = member(job, "spec", "suspend") is True
    if is_suspended and failing is None:  # a finished Job must have a start time
        result.pop("startTime", None)
    elif not string_at(result, "startTime"):
        result["startTime"] = timestamp(now)
    updates = []
    if is_suspended or condition(job, "Suspended"):
        updates.append(_suspension(is_suspended=is_suspended))
    is_settled = not result["uncountedTerminatedPods"] and not active and not terminating
    if failing is not None:
        updates.append(_true_condition("FailureTarget", failing.reason, failing.message))
        if is_settled:
            updates.append(_true_condition("Failed", failing.reason, failing.message))
    elif not is_suspended and is_done(job, counted, len(active)):
        present = condition(job, "SuccessCriteriaMet")
        rule = job_policy.success(job, counted.completed, indexes_of)
        reason = string_at(present, "reason") or ("SuccessPolicy" if rule else "CompletionsReached")
        text = string_at(present, "message") or rule or "Reached expected number of succeeded pods"
        updates.append(_true_condition("SuccessCriteriaMet", reason, text))
        if is_settled:
            updates.append(_true_condition("Complete", reason, text))
            result["completionTime"] = timestamp(now)
    before = conditions_of(job)
    conditions = with_conditions(before, [_probed(update, now) for update in updates], now)
    if conditions:
        result["conditions"] = _unchanged(conditions, before)
    return result


def _put(status: JsonObject, name: str, number: int) -> None:
    if number:
        status[name] = number
    else:
        status.pop(name, None)


def _true_condition(kind: str, reason: str, message: str) -> JsonObject:
    return {"type": kind, "status": "True", "reason": reason, "message": message}


def _suspension(*, is_suspended: bool) -> JsonObject:
    if is_suspended:
        return _true_condition("Suspended", "JobSuspended", "Job suspended")
    return {**_true_condition("Suspended", "JobResumed", "Job resumed"), "status": "False"}


def _probed(update: JsonObject, now: float) -> JsonObject:
    return {**update, "lastProbeTime": timestamp(now)}


def _unchanged(conditions: list[JsonObject], before: list[JsonObject]) -> list[JsonObject]:
    """Keep the old `lastProbeTime` of unchanged conditions, to avoid needless status updates."""
    olds = {string_at(old, "type"): old for old in before}

    def kept(new: JsonObject) -> JsonObject:
        old = olds.get(string_at(new, "type"), {})
        names = ("status", "reason", "message")
        return old if all(old.get(name) == new.get(name) for name in names) else new

    return [kept(new) for new in conditions]
