"""Validates an update through `/resize`, which may change only a pod's cpu and memory."""

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.field_errors import FieldError, forbidden, invalid
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import (
    COMPUTE,
    amounts,
    has_pod_level,
    is_sidecar,
    qos_class,
)
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.validation.pods.spec import pod_errors
from kvstore_kube.kube_api.validation.pods.updates import RUNNING_LISTS, former_spec, is_mirror
from kvstore_kube.kube_api.validation.rules import NO_PATH, Errors, added, each, equivalent, listed

_PARTS = ("requests", "limits")
_ONLY = "only cpu and memory resources"


def resize_errors(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a resize."""
    after, before = object_at(new, "spec"), former_spec(old)
    is_pod_level = has_pod_level(after) or has_pod_level(before)
    for applies, why in (
        (is_mirror(old), "static pods cannot be resized"),
        (string_at(before, "os", "name") == "windows", "windows pods cannot be resized"),
        (is_pod_level and not release.since(35), "pods with pod-level resources cannot be resized"),
    ):
        if applies:
            return [forbidden(NO_PATH, why)]
    errors = added(pod_errors(new), pod_errors(old)) + _status_errors(after, old)
    if is_pod_level:
        gate = "InPlacePodLevelResourcesVerticalScaling"
        if not release.enabled(gate):
            why = f"resize of pods with pod-level resources is forbidden when {gate} feature gate"
            return [*errors, forbidden(NO_PATH, f"{why} is disabled")]
        errors += _pod_level(after, before)
    moved = [error for name in RUNNING_LISTS for error in _order(after, before, name)]
    return errors + (moved or [*_containers(after, before), *_volumes(after, before)])


@listed
def _status_errors(after: JsonObject, old: JsonObject) -> Errors:
    status = object_at(old, "status")
    former = status.get("qosClass") or qos_class(object_at(old, "spec"))
    if qos_class(after) != former:
        yield invalid("spec", former, "Pod QOS Class may not change as a result of resizing")
    statuses = list_at(status, "containerStatuses")
    running = next(
        (status for status in statuses if member(status, "state", "running") is not None), None
    )
    if running is not None and running.get("resources") is None:
        yield forbidden("spec", "Pod running on node without support for resize")
    if status.get("nodeAllocatableResourceClaimStatuses") and not release.since(37):
        yield forbidden("spec", "pods with node allocatable resource claims cannot be resized")


def _removals(after: JsonObject, before: JsonObject, path: str, whose: str = "") -> Errors:
    for part in _PARTS:
        if not amounts(before, part).keys() <= amounts(after, part).keys():
            yield forbidden(f"{path}.resources.{part}", f"{whose}resource {part} cannot be removed")


def _fixed(owner: JsonObject) -> JsonObject:
    """Return the resources of a pod or a container that a resize may not change."""
    resources = object_at(owner, "resources")
    return resources | {
        part: {
            name: amount
            for name, amount in object_at(resources, part).items()
            if name not in COMPUTE
        }
        for part in _PARTS
    }


def _pod_level(after: JsonObject, before: JsonObject) -> Errors:
    if "resources" not in after:
        yield forbidden("spec.resources", "pod-level resources cannot be removed")
        return
    yield from _removals(after, before, "spec", "pod-level ")
    if not equivalent(_fixed(after), _fixed(before)):
        yield forbidden("spec", f"{_ONLY} are mutable at pod-level")


def _order(after: JsonObject, before: JsonObject, name: str) -> Errors:
    former = list_at(before, name)
    if len(list_at(after, name)) != len(former):
        yield forbidden(f"spec.{name}", f"{name} may not be added or removed on resize")
        return
    for (item, where), old_item in zip(each(after, "spec", name), former, strict=True):
        if item.get("name") != old_item.get("name"):
            yield forbidden(f"{where}.name", f"{name} may not be renamed or reordered on resize")


def _containers(after: JsonObject, before: JsonObject) -> Errors:
    for name in reversed(RUNNING_LISTS):
        for (new, path), old in zip(each(after, "spec", name), list_at(before, name), strict=True):
            is_init, is_changed = name == "initContainers", not equivalent(new, old)
            runs_once = is_init and not is_sidecar(new)
            if runs_once and not release.enabled("InPlacePodVerticalScalingInitContainers"):
                if is_changed:
                    yield forbidden(
                        "spec", "resources for non-sidecar init containers are immutable"
                    )
                continue
            yield from _removals(new, old, path)
            if not release.since(34):
                yield from _memory_limit(new, old, path)
            if not equivalent(new | {"resources": _fixed(new)}, old | {"resources": _fixed(old)}):
                yield _immutable(path, is_init=is_init)
            if runs_once and is_changed and _restarts_for(new):
                why = (
                    "non-sidecar init containers with a resize policy of RestartContainer cannot"
                    " be resized"
                )
                yield forbidden(path, why)


def _immutable(path: str, *, is_init: bool) -> FieldError:
    if is_init and release.since(36):
        return forbidden(path, f"{_ONLY} for init or sidecar containers are mutable")
    return forbidden("spec", f"{_ONLY}{' for sidecar containers' if is_init else ''} are mutable")


def _restarts_for(container: JsonObject) -> list[str]:
    """Return the resources whose change restarts a container."""
    policies = list_at(container, "resizePolicy")
    return [
        policy["resourceName"]
        for policy in policies
        if policy["restartPolicy"] == "RestartContainer"
    ]


def _memory_limit(new: JsonObject, old: JsonObject, path: str) -> Errors:
    limit, former = (amounts(container, "limits").get("memory") for container in (new, old))
    if limit is None or "memory" in _restarts_for(new) or (former is not None and former <= limit):
        return
    deed = "added" if former is None else "decreased"
    why = f"memory limits cannot be {deed} unless resizePolicy is RestartContainer"
    yield forbidden(f"{path}.resources.limits[memory]", why)


def _volumes(after: JsonObject, before: JsonObject) -> Errors:
    """Of volumes, only a memory-backed one's size may change; without its gate, not even that."""
    if moved := list(_order(after, before, "volumes")):
        yield from moved
        return
    for (new, path), old in zip(
        each(after, "spec", "volumes"), list_at(before, "volumes"), strict=True
    ):
        size, former = (
            parse_quantity(string_at(volume, "emptyDir", "sizeLimit") or "0")
            for volume in (new, old)
        )
        where = f"{path}.emptyDir.sizeLimit"
        if not equivalent(_unsized(new), _unsized(old)):
            why = "only sizeLimit of memory-backed emptyDir volumes is mutable on resize"
            yield forbidden(path, why)
        elif bool(size.nano) != bool(former.nano):
            why = "adding or removing sizeLimit on an existing volume is not allowed"
            yield forbidden(where, why)
        elif size != former and new["emptyDir"].get("medium") != "Memory":
            yield forbidden(where, "sizeLimit is only mutable for memory-backed emptyDir volumes")


def _unsized(volume: JsonObject) -> JsonObject:
    if "emptyDir" not in volume:
        return volume
    return volume | {"emptyDir": volume["emptyDir"] | {"sizeLimit": None}}
