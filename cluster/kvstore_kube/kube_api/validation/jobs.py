"""Validates Jobs and CronJobs; `job_status` has the rules of a Job's status."""

import re
from collections.abc import Sequence
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.cron_schedule import BadSchedule, read_schedule
from kvstore_kube.kube_api.go_syntax import go_list, go_map, go_selector
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.objects import JsonObject, copied, object_at, quoted, same
from kvstore_kube.kube_api.selectors import selects
from kvstore_kube.kube_api.validation.embedded import check_pod_template
from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.formats import CONDITION_STATUSES, check_domain_path
from kvstore_kube.kube_api.validation.job_status import conditions_of, count_indexes
from kvstore_kube.kube_api.validation.workloads import check_selected

_PREFIX = "batch.kubernetes.io/"
_CRON_NAME_CHARS_MAX = 52
_MANAGER_BYTES_MAX = 63
_RULES_MAX = _PATTERNS_MAX = 20
_EXIT_CODES_MAX = 255
_INDEXES_BYTES_MAX = 64 << 10
_INDEXED_MAX = 100_000
_LARGE_JOB_MAX = 10_000
"""The limit of parallelism and of failed indexes, above `_INDEXED_MAX` completions."""
_NOT_INDEXED = "requires indexed completion mode"
_ZONE_PART = re.compile(r"(?!-|\.\.?$)[-A-Za-z._0-9+]{1,14}")


def _job(new: Field, old: Field) -> None:
    spec, before = new["spec"], old["spec"]
    if not old.is_set or not release.since(37):
        _generated_selector(new, old)
    _job_spec(spec)
    spec["selector"].require_set()
    if spec["selector"].selector():
        check_selected(spec)
    if not release.since(37):
        _hostnames(new)
    if old.is_set:
        _completions_update(spec, before)
        spec["selector"].keeps(before["selector"], go_selector)
        _template_update(spec["template"], old)
        for name in (
            *("completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy"),
            "successPolicy",
        ):
            spec[name].keeps(before[name])
    if release.since(37):
        _hostnames(new)


def _generated_selector(job: Field, old: Field) -> None:
    spec, metadata = job["spec"], job["metadata"]
    if spec["manualSelector"] or not spec["selector"].is_set:
        return
    expected = {"controller-uid": metadata["uid"].text, "job-name": metadata["name"].text}
    prefixed = {f"{_PREFIX}{key}": value for key, value in expected.items()}
    had = old["spec"]["template"]["metadata"]["labels"]
    if not old.is_set or all(had[key].is_set for key in prefixed):
        expected |= prefixed
    labels = spec["template"]["metadata"]["labels"]
    for key, value in expected.items():
        label = labels[key].at(f"{labels.path}[{key}]")
        if label.require_set(f"must be '{value}'") and label.text != value:
            label.invalid(f"must be '{value}'", go_map(labels.value))
    selector = spec["selector"].value
    if Field(selector).selector() and not selects(selector, expected):
        spec["selector"].invalid("`selector` not auto-generated", go_selector(selector))


def _hostnames(job: Field) -> None:
    name, completions = job["metadata"]["name"], job["spec"]["completions"].number
    longest = f"{name.text}-{completions - 1}"
    if _is_indexed(job["spec"]) and completions > 0 and names.dns_label(longest):
        name.invalid(f"will not able to create pod with invalid DNS label: {longest}", name.text)


def _is_indexed(spec: Field) -> bool:
    return spec["completionMode"].text == "Indexed"


def _job_spec(spec: Field) -> None:
    """Check what a Job shares with the template of a CronJob."""
    spec.non_negative("parallelism", "completions", "activeDeadlineSeconds", "backoffLimit")
    spec.non_negative("ttlSecondsAfterFinished", "backoffLimitPerIndex", "maxFailedIndexes")
    if spec["maxFailedIndexes"].is_set:
        spec["backoffLimitPerIndex"].require_set("when maxFailedIndexes is specified")
    if spec["managedBy"].is_set:
        check_domain_path(spec["managedBy"])
        spec["managedBy"].bytes_max(_MANAGER_BYTES_MAX)
    mode = spec["completionMode"]
    mode.one_of_if_set(("NonIndexed", "Indexed"))
    if _is_indexed(spec):
        _indexed(spec)
    for name in ("backoffLimitPerIndex", "maxFailedIndexes"):
        if spec[name].is_set and mode.value in (None, "NonIndexed"):
            spec[name].invalid(_NOT_INDEXED)
    _failure_policy(spec)
    _success_policy(spec)
    has_policy = spec["podFailurePolicy"].is_set
    replacements = ("Failed",) if has_policy else ("Failed", "TerminatingOrFailed")
    spec["podReplacementPolicy"].one_of_if_set(replacements)
    gang_size = spec["scheduling"]["schedulingPolicy"]["gang"]["minCount"]
    parallelism = spec["parallelism"].number if spec["parallelism"].is_set else 1
    if gang_size.is_set and gang_size.number > parallelism:
        gang_size.invalid(f"must not be greater than parallelism ({parallelism})")
    check_pod_template(spec["template"])
    restart = spec["template"]["spec"]["restartPolicy"]
    if restart.text in ("", "Always"):
        restart.missing('valid values: "OnFailure", "Never"')
    elif restart.one_of(("OnFailure", "Never")) and has_policy and restart.text != "Never":
        restart.invalid('only "Never" is supported when podFailurePolicy is specified')


def _at_most(field: Field, limit: int, circumstance: str = "") -> None:
    if field.is_set and field.number > limit:
        field.invalid(f"must be less than or equal to {limit}{circumstance}")


def _indexed(spec: Field) -> None:
    completions, failures = spec["completions"], spec["maxFailedIndexes"]
    completions.require_set("when completion mode is Indexed")
    _at_most(spec["parallelism"], _INDEXED_MAX, " when completion mode is Indexed")
    if completions.is_set and failures.is_set and failures.number > completions.number:
        failures.invalid("must be less than or equal to completions")
    _at_most(failures, _INDEXED_MAX)
    if completions.number > _INDEXED_MAX and spec["backoffLimitPerIndex"].is_set:
        failures.require_set(f"must be specified when completions is above {_INDEXED_MAX}")
        when = f" when completions are above {_INDEXED_MAX} and used with backoff limit per index"
        _at_most(spec["parallelism"], _LARGE_JOB_MAX, when)
        _at_most(failures, _LARGE_JOB_MAX, when)


def _choice(field: Field, allowed: Sequence[str]) -> None:
    if field.require(f"valid values: [{' '.join(map(quoted, allowed))}]"):
        field.one_of(allowed)


def _failure_policy(spec: Field) -> None:
    rules, pod = spec["podFailurePolicy"]["rules"], spec["template"]["spec"]
    rules.items_max(_RULES_MAX)
    for rule in rules:
        action, codes, patterns = rule["action"], rule["onExitCodes"], rule["onPodConditions"]
        _choice(action, ("Count", "FailIndex", "FailJob", "Ignore"))
        if action.text == "FailIndex" and not spec["backoffLimitPerIndex"].is_set:
            action.invalid("requires the backoffLimitPerIndex to be set")
        if codes.is_set:
            _exit_codes(codes, pod)
        patterns.items_max(_PATTERNS_MAX)
        for pattern in patterns:
            pattern["type"].follows(names.qualified_name)
            _choice(pattern["status"], CONDITION_STATUSES)
        if codes.is_set and patterns:
            rule.inconsistent("specifying both OnExitCodes and OnPodConditions is not supported")
        elif not codes.is_set and not patterns:
            rule.inconsistent("specifying one of OnExitCodes and OnPodConditions is required")


def _exit_codes(codes: Field, pod: Field) -> None:
    _choice(codes["operator"], ("In", "NotIn"))
    name, values = codes["containerName"], codes["values"]
    containers = (*pod["containers"], *pod["initContainers"])
    if name.is_set and all(container["name"].text != name.text for container in containers):
        name.invalid("must be one of the container or initContainer names in the pod template")
    if not values:
        values.invalid("at least one value is required", go_list(values.value, "int32"))
    values.items_max(_EXIT_CODES_MAX)
    seen: set[int] = set()
    for value in values:
        if codes["operator"].text == "In" and not value:
            value.invalid("must not be 0 for the In operator")
        value.unique(seen, value.number)
    if values.items != sorted(values.items):
        values.invalid("must be ordered", go_list(values.items, "int32"))


def _success_policy(spec: Field) -> None:
    policy, completions = spec["successPolicy"], spec["completions"].number
    if not policy.is_set:
        return
    if not _is_indexed(spec):
        policy.invalid(_NOT_INDEXED)
        return
    rules = policy["rules"]
    rules.require("at least one rules must be specified when the successPolicy is specified")
    rules.items_max(_RULES_MAX)
    for rule in rules:
        count, indexes = rule["succeededCount"], rule["succeededIndexes"]
        if not count.is_set and not indexes.is_set:
            rule.missing("at least one of succeededCount or succeededIndexes must be specified")
        indexes.bytes_max(_INDEXES_BYTES_MAX)
        total = count_indexes(indexes, completions)
        rule.non_negative("succeededCount")
        _at_most(count, completions, " (the number of specified completions)")
        if indexes.is_set:
            _at_most(
                count, total, " (the number of indexes in the specified succeededIndexes field)"
            )


def _completions_update(spec: Field, before: Field) -> None:
    completions = spec["completions"]
    if not _is_indexed(spec):
        completions.keeps(before["completions"])
    elif completions.value not in (None, before["completions"].value, spec["parallelism"].value):
        completions.invalid("can only be modified in tandem with spec.parallelism")


def _template_update(template: Field, old: Field) -> None:
    """Check that a template changes only where that of a suspended Job may."""
    before, status = old["spec"]["template"], old["status"]
    if same(template.value, before.value):
        return
    is_suspended = bool(old["spec"]["suspend"])
    is_new = is_suspended and not status["startTime"]
    is_paused = "Suspended" in conditions_of(old) or (is_new and release.since(36))
    is_idle = is_suspended and is_paused and not status["active"]
    may_move = is_idle if release.enabled("MutableSchedulingDirectivesForSuspendedJobs") else is_new
    may_resize = is_idle and release.enabled("MutablePodResourcesForSuspendedJobs")
    wanted, had = (
        _fixed_part(pod_template.value, may_move=may_move, may_resize=may_resize)
        for pod_template in (template, before)
    )
    if not same(wanted, had):
        (template["spec"] if may_resize else template).invalid(IMMUTABLE)


def _fixed_part(template: JsonObject, *, may_move: bool, may_resize: bool) -> JsonObject:
    fixed: JsonObject = copied(template)
    pod, metadata = fixed["spec"], fixed.setdefault("metadata", {})
    if may_move:
        object_at(pod, "affinity").pop("nodeAffinity", None)
        pod["affinity"] = object_at(pod, "affinity")
        pod.update(nodeSelector=None, tolerations=None, schedulingGates=None)
        metadata.update(annotations=None, labels=None)
    if may_resize:
        metadata.clear()
        for container in (*(pod.get("containers") or ()), *pod.get("initContainers", ())):
            container["resources"] = None
    return fixed


def _cron_job(new: Field, old: Field) -> None:
    spec, before = new["spec"], old["spec"]
    if spec["schedule"].require():
        _schedule(spec, before)
    spec.non_negative("startingDeadlineSeconds")
    if spec["timeZone"].is_set and spec["timeZone"].value != before["timeZone"].value:
        _zone(spec["timeZone"])
    spec["concurrencyPolicy"].one_of(("Allow", "Forbid", "Replace"))
    job = spec["jobTemplate"]["spec"]
    _job_spec(job)
    if job["selector"].is_set:
        job["selector"].invalid(
            "`selector` will be auto-generated", go_selector(job["selector"].value)
        )
    if job["manualSelector"]:
        job["manualSelector"].unsupported(("nil", "false"))
    spec.non_negative("successfulJobsHistoryLimit", "failedJobsHistoryLimit")
    name = new["metadata"]["name"]
    if not old.is_set and len(name.text) > _CRON_NAME_CHARS_MAX:
        name.invalid(f"must be no more than {_CRON_NAME_CHARS_MAX} characters")


def _schedule(spec: Field, before: Field) -> None:
    schedule = spec["schedule"]
    try:
        read_schedule(schedule.text)
    except BadSchedule as error:
        schedule.invalid(str(error))
    if "TZ" not in schedule.text:
        return
    if "TZ" not in before["schedule"].text:
        schedule.invalid("cannot use TZ or CRON_TZ in schedule, use timeZone field instead")
    elif spec["timeZone"].is_set:
        schedule.invalid("cannot use both timeZone field and TZ or CRON_TZ in schedule")


def _zone(zone: Field) -> None:
    if not zone:
        zone.invalid("timeZone must be nil or non-empty string")
        return
    if zone.text.lower() == "local":
        zone.invalid(
            "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
        )
    if zone.text != "Local" and not _is_zone(zone.text):
        zone.invalid(f"unknown time zone {zone.text}")


def _is_zone(name: str) -> bool:
    if not all(map(_ZONE_PART.fullmatch, name.split("/"))):
        return False
    try:
        ZoneInfo(name)
    except (ValueError, OSError, ZoneInfoNotFoundError):
        return False
    return True


WRITE_CHECKS = {("batch", "Job"): checker(_job), ("batch", "CronJob"): checker(_cron_job)}
