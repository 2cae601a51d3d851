"""Validates the workload kinds."""

from collections.abc import Callable, Mapping
from typing import Any
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.cron_schedule import BadSchedule, names_a_zone, read_schedule
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.go_syntax import go_map, go_selector
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.objects import JsonObject, member, object_at, same, string_at
from kvstore_kube.kube_api.validation.checks import (
    count_errors,
    immutable_errors,
    selector_errors,
    selects,
    share_errors,
)
from kvstore_kube.kube_api.validation.pods import metadata_errors, template_errors

_CRON_NAME_CHARS_MAX = 52


def _template(spec: JsonObject) -> list[FieldError]:
    """Validate the template of a controller whose pods always restart."""
    template = object_at(spec, "template")
    return template_errors(template, "spec.template") + _policy_errors(template)


def _policy_errors(template: JsonObject) -> list[FieldError]:
    policy = string_at(template, "spec", "restartPolicy")
    if policy in ("", "Always"):
        return []
    return [not_supported("spec.template.spec.restartPolicy", policy, ("Always",))]


def _selector(
    spec: JsonObject, *, kind: str = "deployment", bad: str = "invalid label selector"
) -> list[FieldError]:
    """Validate a selector: it is required, and must match the template.

    `kind` is the controller's name in messages, `bad` the message for a malformed selector.
    """
    selector = member(spec, "selector")
    if selector is None:
        return [required("spec.selector"), *_match_errors(spec, selector)]
    errors = selector_errors(selector, "spec.selector")
    if errors:
        return [*errors, invalid("spec.selector", go_selector(selector), bad)]
    return _empty_errors(selector, kind) + _match_errors(spec, selector)


def _empty_errors(selector: JsonObject, kind: str) -> list[FieldError]:
    if selector.get("matchLabels") or selector.get("matchExpressions"):
        return []
    why = f"empty selector is invalid for {kind}"
    return [invalid("spec.selector", go_selector(selector), why)]


def _match_errors(spec: JsonObject, selector: JsonObject | None) -> list[FieldError]:
    """Return an error if the selector is missing or does not match the template's labels."""
    labels = member(spec, "template", "metadata", "labels")
    if selector is not None and selects(selector, labels or {}):
        return []
    why = "`selector` does not match template `labels`"
    return [invalid("spec.template.metadata.labels", go_map(labels), why)]


def _deployment(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = count_errors(spec, "spec", "replicas", "minReadySeconds", "revisionHistoryLimit")
    errors += _selector(spec) + _template(spec)
    errors += _strategy(object_at(spec, "strategy"))
    deadline, ready = member(spec, "progressDeadlineSeconds"), member(spec, "minReadySeconds") or 0
    if isinstance(deadline, int) and deadline <= ready:
        why = "must be greater than minReadySeconds"
        errors.append(invalid("spec.progressDeadlineSeconds", deadline, why))
    return errors


def _strategy(strategy: JsonObject) -> list[FieldError]:
    kind, path = string_at(strategy, "type"), "spec.strategy"
    rolling = member(strategy, "rollingUpdate")
    if kind == "Recreate":
        why = "may not be specified when strategy `type` is 'Recreate'"
        return [forbidden(f"{path}.rollingUpdate", why)] if rolling is not None else []
    if kind != "RollingUpdate":
        return [not_supported(f"{path}.type", kind, ("Recreate", "RollingUpdate"))]
    errors = share_errors(rolling, f"{path}.rollingUpdate", "maxUnavailable", "maxSurge")
    if _is_zero(member(rolling, "maxUnavailable")) and _is_zero(member(rolling, "maxSurge")):
        where = f"{path}.rollingUpdate.maxUnavailable"
        value = member(rolling, "maxUnavailable")
        errors.append(invalid(where, value, "may not be 0 when `maxSurge` is 0"))
    return errors


def _is_zero(share: Any) -> bool:
    return share in (0, "0%")


def _replica_set(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = count_errors(spec, "spec", "replicas", "minReadySeconds")
    return errors + _selector(spec) + _template(spec)


def _stateful_set(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = count_errors(spec, "spec", "replicas", "minReadySeconds")
    policy = string_at(spec, "podManagementPolicy")
    if policy not in ("OrderedReady", "Parallel"):
        why = "must be 'OrderedReady' or 'Parallel'"
        errors.append(invalid("spec.podManagementPolicy", policy, why))
    service = string_at(spec, "serviceName")
    if service:
        errors += [invalid("spec.serviceName", service, one) for one in names.dns_label(service)]
    errors += _selector(spec, kind="statefulset", bad="")
    template = object_at(spec, "template")  # its containers are validated at pod creation
    errors += metadata_errors(object_at(template, "metadata"), "spec.template")
    return errors + _policy_errors(template)


def _daemon_set(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    selector = member(spec, "selector")
    errors = selector_errors(selector, "spec.selector")
    errors = errors or _match_errors(spec, selector)
    errors += [] if selector is None else _empty_errors(selector, "daemonset")
    errors += _template(spec)
    errors += count_errors(spec, "spec", "minReadySeconds", "revisionHistoryLimit")
    return errors + _daemon_strategy(object_at(spec, "updateStrategy"), "spec.updateStrategy")


def _daemon_strategy(strategy: JsonObject, path: str) -> list[FieldError]:
    kind, rolling = string_at(strategy, "type"), member(strategy, "rollingUpdate")
    if kind not in ("OnDelete", "RollingUpdate"):
        return [not_supported(f"{path}.type", kind, ("RollingUpdate", "OnDelete"))]
    if kind == "OnDelete":
        return []
    where = f"{path}.rollingUpdate"
    errors = share_errors(rolling, where, "maxUnavailable", "maxSurge")
    if not _pods(member(rolling, "maxUnavailable")) and not _pods(member(rolling, "maxSurge")):
        errors.append(required(f"{where}.maxUnavailable", "cannot be 0 when maxSurge is 0"))
    return errors


def _pods(share: Any) -> int:
    """Return a number or percentage of pods as a number; 0 for other values."""
    if isinstance(share, str):
        number = share.removesuffix("%")
        return int(number) if number.isdigit() else 0
    return share if isinstance(share, int) else 0


def _job(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = job_spec_errors(spec, "spec")
    selector = member(spec, "selector")
    labels = object_at(spec, "template", "metadata", "labels")
    if selector is None:
        errors.append(required("spec.selector"))
    elif not selects(selector, labels):
        why = "`selector` does not match template `labels`"
        errors.append(invalid("spec.template.metadata.labels", go_map(labels), why))
    return errors


def job_spec_errors(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate the spec of a Job, or of a template of Jobs."""
    fields = ("parallelism", "completions", "activeDeadlineSeconds", "backoffLimit")
    errors = count_errors(spec, path, *fields, "ttlSecondsAfterFinished")
    errors += template_errors(object_at(spec, "template"), f"{path}.template")
    policy = string_at(spec, "template", "spec", "restartPolicy")
    where = f"{path}.template.spec.restartPolicy"
    if policy in ("", "Always"):
        errors.append(required(where, 'valid values: "OnFailure", "Never"'))
    elif policy not in ("Never", "OnFailure"):
        errors.append(not_supported(where, policy, ("OnFailure", "Never")))
    if string_at(spec, "completionMode") == "Indexed" and member(spec, "completions") is None:
        why = "when completion mode is Indexed"
        errors.append(required(f"{path}.completions", why))
    return errors


def _zone_errors(zone: str | None, path: str) -> list[FieldError]:
    if zone is None:
        return []
    if not zone:
        return [invalid(path, zone, "timeZone must be nil or non-empty string")]
    try:
        ZoneInfo(zone)
    except (ValueError, OSError, ZoneInfoNotFoundError):
        return [invalid(path, zone, f"unknown time zone {zone}")]
    return []


def _schedule_errors(schedule: str, path: str) -> list[FieldError]:
    if not schedule:
        return [required(path)]
    if names_a_zone(schedule):
        why = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"
        return [invalid(path, schedule, why)]
    try:
        read_schedule(schedule)
    except BadSchedule as error:
        return [invalid(path, schedule, str(error))]
    return []


def _cron_job(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    name, schedule = string_at(obj, "metadata", "name"), string_at(spec, "schedule")
    errors = []
    if len(name) > _CRON_NAME_CHARS_MAX:
        why = f"must be no more than {_CRON_NAME_CHARS_MAX} characters"
        errors.append(invalid("metadata.name", name, why))
    errors += _schedule_errors(schedule, "spec.schedule")
    errors += _zone_errors(member(spec, "timeZone"), "spec.timeZone")
    policy = string_at(spec, "concurrencyPolicy")
    policies = ("Allow", "Forbid", "Replace")
    if policy not in policies:
        errors.append(not_supported("spec.concurrencyPolicy", policy, policies))
    counts = ("startingDeadlineSeconds", "successfulJobsHistoryLimit", "failedJobsHistoryLimit")
    errors += count_errors(spec, "spec", *counts)
    return errors + job_spec_errors(object_at(spec, "jobTemplate", "spec"), "spec.jobTemplate.spec")


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    ("apps", "Deployment"): _deployment,
    ("apps", "ReplicaSet"): _replica_set,
    ("apps", "StatefulSet"): _stateful_set,
    ("apps", "DaemonSet"): _daemon_set,
    ("batch", "Job"): _job,
    ("batch", "CronJob"): _cron_job,
}


def _same_selector(new: JsonObject, old: JsonObject) -> list[FieldError]:
    spec = object_at(new, "spec")
    selector = member(spec, "selector")
    if same(selector, member(old, "spec", "selector")):
        return []
    errors = _match_errors(spec, selector)
    return [*errors, invalid("spec.selector", go_selector(selector), IMMUTABLE)]


_STATEFUL_CHANGEABLE = (
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
)


def _stateful_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    def fixed(obj: JsonObject) -> JsonObject:
        spec = object_at(obj, "spec")
        return {name: one for name, one in spec.items() if name not in _STATEFUL_CHANGEABLE}

    if same(fixed(new), fixed(old)):
        return []
    others = "', '".join(_STATEFUL_CHANGEABLE[:-1])
    why = (
        f"updates to statefulset spec for fields other than '{others}' and 'minReadySeconds'"
        " are forbidden"
    )
    return [forbidden("spec", why)]


def _job_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    after, before = object_at(new, "spec"), object_at(old, "spec")
    errors = immutable_errors(after, before, "spec", "selector", "completionMode")
    is_suspended = member(before, "suspend") is True
    if not is_suspended and not same(member(after, "template"), member(before, "template")):
        errors.append(invalid("spec.template", member(after, "template"), IMMUTABLE))
    completions = member(after, "completions")
    if completions != member(before, "completions"):
        is_elastic = string_at(after, "completionMode") == "Indexed" and completions == member(
            after, "parallelism"
        )
        if not is_elastic:
            errors.append(invalid("spec.completions", completions, IMMUTABLE))
    return errors


UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {
    ("apps", "Deployment"): _same_selector,
    ("apps", "ReplicaSet"): _same_selector,
    ("apps", "DaemonSet"): _same_selector,
    ("apps", "StatefulSet"): _stateful_update,
    ("batch", "Job"): _job_update,
}
