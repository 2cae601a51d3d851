"""Validates a new pod, an update of a pod, and the addition of ephemeral containers."""

from kvstore_kube.kube_api.apparmor import ANNOTATION as APPARMOR
from kvstore_kube.kube_api.defaults import defaulted
from kvstore_kube.kube_api.field_errors import FieldError, forbidden, invalid
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, quoted, string_at
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.validation.placement import HARD
from kvstore_kube.kube_api.validation.pods.spec import MIRROR, new_pod_errors, pod_errors
from kvstore_kube.kube_api.validation.rules import (
    INT32_MAX,
    NO_PATH,
    Errors,
    added,
    each,
    equivalent,
    in_range,
    listed,
    shown,
)

RUNNING_LISTS = ("containers", "initContainers")
_POD = Kind("", "v1", "Pod")
_DEADLINE = "activeDeadlineSeconds"
_CHANGEABLE = (
    "pod updates may not change fields other than `spec.containers[*].image`,"
    "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions"
    " to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it"
    " was previously negative)"
)


def former_spec(old: JsonObject) -> JsonObject:
    """Return the spec of a stored pod with today's defaults, which are no change by a client."""
    return object_at(defaulted(_POD, old), "spec")


def is_mirror(pod: JsonObject) -> bool:
    """Whether a pod mirrors a kubelet's static pod."""
    return MIRROR in object_at(pod, "metadata", "annotations")


@listed
def write_errors(new: JsonObject, old: JsonObject | None) -> Errors:
    """Validate a new pod, or an update, in which few fields may change."""
    if old is None:
        yield from new_pod_errors(new)
        return
    after = object_at(new, "spec")
    is_same = after == object_at(old, "spec")
    if not is_same or _annotations(new) != _annotations(old):
        yield from added(pod_errors(new), pod_errors(old))
    yield from annotation_update_errors(new, old)
    if not is_same:
        yield from _spec_update(after, former_spec(old))


def _annotations(pod: JsonObject) -> JsonObject:
    return object_at(pod, "metadata", "annotations")


def annotation_update_errors(new: JsonObject, old: JsonObject) -> Errors:
    """Refuse changes of the annotations that are fixed when a pod is created."""
    after, before = _annotations(new), _annotations(old)
    for key in before | after:
        if after.get(key) != before.get(key) and (key == MIRROR or key.startswith(APPARMOR)):
            what = "mirror pod annotation" if key == MIRROR else "AppArmor annotations"
            deed = "remove or update" if key in before else "add"
            yield forbidden(f"metadata.annotations[{key}]", f"may not {deed} {what}")


def _spec_update(after: JsonObject, before: JsonObject) -> Errors:
    for name in RUNNING_LISTS:
        if len(list_at(after, name)) != len(list_at(before, name)):
            yield forbidden(f"spec.{name}", "pod updates may not add or remove containers")
            return
    deadline, former, where = after.get(_DEADLINE), before.get(_DEADLINE), f"spec.{_DEADLINE}"
    if deadline is None and former is not None:
        yield invalid(where, None, "must not update from a positive integer to nil value")
    elif errors := in_range(where, deadline, 0, INT32_MAX) or in_range(
        where, deadline, 0, former or INT32_MAX, "must be less than or equal to previous value"
    ):
        yield from errors
        return
    yield from _lists_update(after, before)
    is_gated = bool(before.get("schedulingGates"))
    if is_gated:
        yield from _narrowing(after, before)
    if not equivalent(_fixed(after, is_gated=is_gated), _fixed(before, is_gated=is_gated)):
        yield forbidden("spec", _CHANGEABLE)


def _lists_update(after: JsonObject, before: JsonObject) -> Errors:
    """Tolerations can only be added, and scheduling gates only removed."""
    kept, had = (
        {
            tuple(toleration.get(name) for name in ("key", "operator", "value", "effect"))
            for toleration in list_at(spec, "tolerations")
        }
        for spec in (after, before)
    )
    if not had <= kept:
        why = "existing toleration can not be modified except its tolerationSeconds"
        yield forbidden("spec.tolerations", why)
    gates = {string_at(gate, "name") for gate in list_at(before, "schedulingGates")}
    for gate, where in each(after, "spec", "schedulingGates"):
        if (name := string_at(gate, "name")) not in gates:
            why = f"only deletion is allowed, but found new scheduling gate '{name}'"
            yield forbidden(f"{where}.name", why)


def _narrowing(after: JsonObject, before: JsonObject) -> Errors:
    """While a pod is gated, the nodes that it may run on can only become fewer."""
    selector = object_at(after, "nodeSelector")
    if not object_at(before, "nodeSelector").items() <= selector.items():
        why = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
        yield invalid("spec.nodeSelector", shown(selector), why)
    field = ("affinity", "nodeAffinity", HARD, "nodeSelectorTerms")
    terms, former, path = (
        list_at(after, *field),
        list_at(before, *field),
        ".".join(("spec", *field)),
    )
    if former and len(terms) != len(former):
        why = "no additions/deletions to non-empty NodeSelectorTerms list are allowed"
        yield invalid(path, member(after, *field), why)
        return
    for index, (term, old_term) in enumerate(zip(terms, former, strict=False)):
        is_extended = all(
            list_at(term, name)[: len(requirements)] == requirements
            for name, requirements in old_term.items()
        )
        if not is_extended or (term and not old_term):  # an empty term matches no node
            why = "only additions are allowed (no mutations or deletions)"
            yield invalid(f"{path}[{index}]", term, why)


def _fixed(spec: JsonObject, *, is_gated: bool) -> JsonObject:
    """Return the part of a spec that must not change."""
    fixed = spec | dict.fromkeys((_DEADLINE, "tolerations", "schedulingGates"))
    for name in RUNNING_LISTS:
        fixed[name] = [container | {"image": None} for container in list_at(spec, name)]
    if is_gated:
        fixed |= {
            "nodeSelector": None,
            "affinity": object_at(spec, "affinity") | {"nodeAffinity": None},
        }
    return fixed


def ephemeral_errors(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate an update through `/ephemeralcontainers`, which can only add containers."""
    if is_mirror(old):
        return [forbidden(NO_PATH, "static pods do not support ephemeral containers")]
    errors = added(pod_errors(new), pod_errors(old))
    containers = list_at(new, "spec", "ephemeralContainers")
    kept = {string_at(container, "name"): container for container in containers}
    for container in list_at(former_spec(old), "ephemeralContainers"):
        name = string_at(container, "name")
        if not equivalent(kept.get(name), container):
            deed = "changed" if name in kept else "removed\n"
            why = f"existing ephemeral containers {quoted(name)} may not be {deed}"
            errors.append(forbidden("spec.ephemeralContainers", why))
    return errors
