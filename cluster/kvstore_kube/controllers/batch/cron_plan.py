"""Computes when a CronJob is due, and its status. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo

from kvstore_kube.controllers.batch.job_plan import is_over
from kvstore_kube.kube_api.accessors import (
    condition,
    has_condition,
    labels_of,
    name_of,
    namespace_of,
    uid_of,
)
from kvstore_kube.kube_api.cron_schedule import BadSchedule, Schedule, read_schedule
from kvstore_kube.kube_api.objects import JsonObject, integer_at, object_at, string_at
from kvstore_kube.kube_api.times import unix_of

SCHEDULED_AT = "batch.kubernetes.io/cronjob-scheduled-timestamp"
MISSED_MAX = 100
"""Missing more start times than this emits a warning event: the clock may be skewed."""


def schedule_of(cron_job: JsonObject) -> Schedule:
    """Parse a CronJob's schedule and time zone.

    Raises:
        BadSchedule: the schedule or the time zone is invalid.
    """
    text, zone = string_at(cron_job, "spec", "schedule"), string_at(cron_job, "spec", "timeZone")
    try:
        return read_schedule(text, zone)
    except BadSchedule as error:
        raise BadSchedule(f'unparseable schedule "{text}": {error}') from error


@dataclass(frozen=True, slots=True)
class Due:
    """The run that is due now, if any, and the time of the next one."""

    at: float | None
    """The scheduled time of the Job to create; None if no run is due."""
    next_at: float | None
    """The next scheduled time; None if there is none."""
    missed: int = 0
    is_too_late: bool = False


def due(cron_job: JsonObject, schedule: Schedule, *, now: float) -> Due:
    """Find the latest unmet start time, ignoring those older than `startingDeadlineSeconds`."""
    last = string_at(cron_job, "status", "lastScheduleTime")
    since = unix_of(last or string_at(cron_job, "metadata", "creationTimestamp"))
    deadline_s = integer_at(cron_job, "spec", "startingDeadlineSeconds", default=-1)
    if deadline_s >= 0:
        since = max(since, now - deadline_s)
    at, missed = schedule.latest(since, now, MISSED_MAX + 1)
    is_too_late = at is not None and deadline_s >= 0 and at + deadline_s < now
    return Due(at, schedule.after(now), missed, is_too_late)


def job_name(cron_job: JsonObject, at: float) -> str:
    """Return a Job name derived from the scheduled time, which makes creation idempotent."""
    return f"{name_of(cron_job)}-{int(at) // 60}"


def job_of(cron_job: JsonObject, at: float, zone: tzinfo) -> JsonObject:
    """Build the Job for a scheduled time."""
    template = object_at(cron_job, "spec", "jobTemplate")
    stamp = datetime.fromtimestamp(at, UTC).astimezone(zone).isoformat().replace("+00:00", "Z")
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": job_name(cron_job, at),
            "namespace": namespace_of(cron_job),
            "labels": labels_of(template),
            "annotations": {**object_at(template, "metadata", "annotations"), SCHEDULED_AT: stamp},
        },
        "spec": object_at(template, "spec"),
    }


def reference(job: JsonObject) -> JsonObject:
    """Return a job's entry in `status.active`."""
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "namespace": namespace_of(job),
        "name": name_of(job),
        "uid": uid_of(job),
    }


def status(
    cron_job: JsonObject, jobs: Sequence[JsonObject], last: float | None, stamp: str
) -> JsonObject:
    """Compute `status.active`, `lastScheduleTime` and `lastSuccessfulTime`.

    `stamp` is `last` formatted as a timestamp.
    """
    result = dict(object_at(cron_job, "status"))
    active = [reference(job) for job in jobs if not is_over(job)]
    result.pop("active", None)
    if active:
        result["active"] = active
    if last is not None and last > unix_of(string_at(result, "lastScheduleTime")):
        result["lastScheduleTime"] = stamp
    ends = [
        string_at(job, "status", "completionTime") for job in jobs if has_condition(job, "Complete")
    ]
    newest = max([*ends, string_at(result, "lastSuccessfulTime")], key=unix_of)
    if newest:
        result["lastSuccessfulTime"] = newest
    return result


def surplus(cron_job: JsonObject, jobs: Sequence[JsonObject]) -> list[JsonObject]:
    """Return the finished Jobs that exceed the history limits, oldest first."""
    expired: list[JsonObject] = []
    for kind, limit, default in (
        ("Complete", "successfulJobsHistoryLimit", 3),
        ("Failed", "failedJobsHistoryLimit", 1),
    ):
        ended = sorted((job for job in jobs if has_condition(job, kind)), key=_started)
        kept = integer_at(cron_job, "spec", limit, default=default)
        expired += ended[: max(len(ended) - kept, 0)]
    return expired


def _started(job: JsonObject) -> tuple[float, str]:
    began = string_at(job, "status", "startTime") or string_at(job, "metadata", "creationTimestamp")
    return unix_of(began), name_of(job)


def finished_at(job: JsonObject) -> float | None:
    """Return the Unix time at which a Job finished, or None if it has not finished."""
    for kind in ("Complete", "Failed"):
        if has_condition(job, kind):
            return unix_of(string_at(condition(job, kind), "lastTransitionTime"))
    return None
