"""Validates the status of Jobs, whichever controller writes it."""

import re
from contextlib import suppress

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.go_syntax import go_struct, go_time
from kvstore_kube.kube_api.objects import quoted, same
from kvstore_kube.kube_api.validation.fields import Field, checker, reworded

_COMPLETE, _FAILED = "Complete", "Failed"
_SUCCEEDING, _FAILING = "SuccessCriteriaMet", "FailureTarget"
_FINISHED = "finished"
"""Stands for either of Complete and Failed."""


class BadIndexes(ValueError):
    """A list of completion indexes, such as `1,3-5`, is malformed."""


def _interval(text: str, completions: int) -> range:
    limits = text.split("-")
    if len(limits) > 2:  # noqa: PLR2004 - first and last
        raise BadIndexes(
            f"the fragment {quoted(text)} violates the requirement that an index interval can have"
            " at most two parts separated by '-'"
        )
    numbers = []
    for limit in limits:
        if (digits := re.fullmatch(r"\+?0*([0-9]{1,18})", limit)) is None:
            raise BadIndexes(f"cannot convert string to integer for index: {quoted(limit)}")
        numbers.append(int(digits[1]))
        if numbers[-1] >= completions:
            raise BadIndexes(f"too large index: {quoted(limit)}")
    if len(numbers) > 1:
        _check_order(*numbers)
    return range(numbers[0], numbers[-1] + 1)


def _check_order(previous: int, current: int) -> None:
    if previous >= current:
        raise BadIndexes(f"non-increasing order, previous: {previous}, current: {current}")


def count_indexes(indexes: Field, completions: int) -> int:
    """Check a list of completion indexes, and return how many it has; 0 if it is malformed."""
    count, last = 0, -1
    try:
        for text in indexes.text.split(",") if indexes else ():
            interval = _interval(text, completions)
            _check_order(last, interval.start)
            count, last = count + len(interval), interval[-1]
    except BadIndexes as error:
        indexes.invalid(f"error parsing {indexes.path.rpartition('.')[2]}: {error}")
        return 0
    return count


def _first_shared_index(completed: str, failed: str, completions: int) -> int | None:
    lists: tuple[list[range], list[range]] = [], []
    for intervals, text in zip(lists, (completed, failed), strict=True):
        for part in reversed(text.split(",")):
            with suppress(BadIndexes):  # `count_indexes` reports it
                intervals.append(_interval(part, completions))
    while all(lists):
        earlier, later = sorted(lists, key=lambda intervals: intervals[-1].start)
        if later[-1].start in earlier.pop():
            return later[-1].start
    return None


def conditions_of(job: Field, status: str = "True") -> set[str]:
    """Return the types of a Job's conditions that have a status."""
    return {
        condition["type"].text
        for condition in job["status"]["conditions"]
        if condition["status"].text == status
    }


class _Update:
    """An update of a Job's status.

    Most rules apply only if one of their inputs changes, so that an old status stays writable.
    """

    def __init__(self, new: Field, old: Field) -> None:
        self.spec, self.status, self.before = new["spec"], new["status"], old["status"]
        self.holds, self.held = conditions_of(new), conditions_of(old)
        for conditions in (self.holds, self.held):
            if conditions & {_COMPLETE, _FAILED}:
                conditions.add(_FINISHED)
        self.is_resuming = "Suspended" in self.held & conditions_of(new, "False")

    def changes(self, *inputs: str) -> bool:
        """Whether any of these conditions or fields changes."""
        return any(
            name in self.holds ^ self.held
            or not same(self.status[name].value, self.before[name].value)
            for name in inputs
        )

    def refuse_conditions(self, detail: str) -> None:
        self.status["conditions"].inconsistent(detail)


def _status(new: Field, old: Field) -> None:
    update = _Update(new, old)
    status = update.status
    status.non_negative("active", "succeeded", "failed", "ready", "terminating")
    seen: set[str] = set()
    uncounted = status["uncountedTerminatedPods"]
    for uid in (*uncounted["succeeded"], *uncounted["failed"]):
        if uid:
            uid.unique(seen)
        else:
            uid.invalid("must not be empty")
    is_strict = release.enabled("JobManagedBy")
    if is_strict:
        _outcome(update)
        _finished(update)
        _indexes(update)
        _pod_counts(update)
    _success_criteria(update)
    if is_strict:
        _progress(update)
    if _SUCCEEDING in update.held - update.holds:
        update.refuse_conditions("cannot disable the SuccessCriteriaMet=True condition")
    if _COMPLETE in update.held and _SUCCEEDING in update.holds - update.held:
        update.refuse_conditions(
            "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions"
        )


def _outcome(update: _Update) -> None:
    holds, start, end = update.holds, update.status["startTime"], update.status["completionTime"]
    for other in (_FAILED, _FAILING):
        if {_COMPLETE, other} <= holds and update.changes(_COMPLETE, other):
            update.refuse_conditions(f"cannot set Complete=True and {other}=true conditions")
    if bool(end) != (_COMPLETE in holds) and update.changes(_COMPLETE, "completionTime"):
        if end:
            why = "cannot set completionTime when there is no Complete=True condition"
            end.invalid(why, go_time(end.text))
        else:
            end.missing("completionTime is required for Complete jobs")
    if end and end.text < start.text and update.changes("startTime", "completionTime"):
        why = reworded(
            34,
            "completionTime cannot be set before startTime",
            "must be equal to or after `startTime`",
        )
        end.invalid(why, go_time(end.text))
    for final, interim, trigger in (
        (_FAILED, _FAILING, "failedIndexes"),
        (_COMPLETE, _SUCCEEDING, _SUCCEEDING),
    ):
        if final in holds and interim not in holds and update.changes(final, trigger):
            update.refuse_conditions(
                f"cannot set {final}=True condition without the {interim}=true condition"
            )


def _finished(update: _Update) -> None:
    if _FINISHED not in update.holds:
        return
    status, spec = update.status, update.spec
    if status["active"].number > 0 and update.changes(_FINISHED, "active"):
        status["active"].invalid("active>0 is invalid for finished job")
    never_starts = spec["suspend"] and spec["completions"].value == 0
    if not never_starts and update.changes(_FINISHED, "startTime"):
        status["startTime"].require("startTime is required for finished job")
    uncounted = status["uncountedTerminatedPods"]
    succeeded, failed = uncounted["succeeded"].value, uncounted["failed"].value
    if (succeeded or failed) and update.changes(_FINISHED, "uncountedTerminatedPods"):
        must = reworded(34, "uncountedTerminatedPods needs to", "must")
        shown = go_struct("batch.UncountedTerminatedPods", Succeeded=succeeded, Failed=failed)
        uncounted.invalid(f"{must} be empty for finished job", shown)


def _indexes(update: _Update) -> None:
    spec = update.spec
    completed, failed = update.status["completedIndexes"], update.status["failedIndexes"]
    completions, counts_by_index = spec["completions"], spec["backoffLimitPerIndex"].is_set
    has_new_completed, has_new_failed = map(update.changes, ("completedIndexes", "failedIndexes"))
    if has_new_completed and completions.is_set:
        count_indexes(completed, completions.number)
    if has_new_failed and completions.is_set and counts_by_index:
        count_indexes(failed, completions.number)
    if has_new_completed and completed and spec["completionMode"].text != "Indexed":
        completed.invalid("cannot set non-empty completedIndexes when non-indexed completion mode")
    if has_new_failed and failed.is_set and not counts_by_index:
        failed.invalid("cannot set non-null failedIndexes when backoffLimitPerIndex is null")
    if (has_new_completed or has_new_failed) and failed:
        shared = _first_shared_index(completed.text, failed.text, completions.number)
        if shared is not None:
            failed.invalid(f"failedIndexes and completedIndexes overlap at index: {shared}")


def _pod_counts(update: _Update) -> None:
    terminating, ready = update.status["terminating"], update.status["ready"]
    is_finished = _FINISHED in update.holds
    if is_finished and terminating.number > 0 and update.changes(_FINISHED, "terminating"):
        terminating.invalid("terminating>0 is invalid for finished job")
    active = update.status["active"].number
    if ready.is_set and ready.number > active and update.changes("ready", "active"):
        ready.invalid("cannot set more ready pods than active")


def _success_criteria(update: _Update) -> None:
    holds = update.holds
    was_undecided = {_SUCCEEDING, _FAILING} <= update.held  # such a stored Job may still finish
    for other in (_FAILED, _FAILING):
        if {_SUCCEEDING, other} <= holds and not was_undecided:
            update.refuse_conditions(f"cannot set {_SUCCEEDING}=True and {other}=true conditions")
    if update.spec["successPolicy"].is_set and _COMPLETE in holds and _SUCCEEDING not in holds:
        update.refuse_conditions(
            "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True"
        )


def _progress(update: _Update) -> None:
    """Check that nothing is undone."""
    spec, status, before = update.spec, update.status, update.before
    for final in (_FAILED, _COMPLETE, _FAILING):
        if final in update.held - update.holds:
            update.refuse_conditions(f"cannot disable the terminal {final}=True condition")
    is_elastic = spec["completionMode"].text == "Indexed" and (
        spec["completions"].value == spec["parallelism"].value
    )
    for name in ("failed",) if is_elastic else ("failed", "succeeded"):
        if status[name].number < before[name].number:
            status[name].invalid(f"cannot decrease the {name} counter", status[name].number)
    start, end = status["startTime"], status["completionTime"]
    if end and before["completionTime"] and update.changes("completionTime"):
        why = reworded(34, "completionTime cannot be mutated", "field is immutable")
        end.invalid(why, go_time(end.text))
    is_fixed = before["startTime"] and not spec["suspend"] and not update.is_resuming
    if is_fixed and update.changes("startTime"):
        if release.since(36):
            start.invalid("field is immutable for unsuspended job once set")
        else:
            start.missing("startTime cannot be removed for unsuspended job")


STATUS_CHECKS = {("batch", "Job"): checker(_status)}
