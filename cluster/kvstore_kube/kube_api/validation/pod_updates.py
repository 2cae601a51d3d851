"""Validates updates of a pod, directly and through its subresources."""

from kvstore_kube.kube_api.field_errors import FieldError, forbidden, not_found
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, same, string_at
from kvstore_kube.kube_api.validation.pods import containers_errors, pod_errors, shared_names
from kvstore_kube.kube_api.validation.volumes import volumes_errors

_CHANGEABLE = (
    "pod updates may not change fields other than `spec.containers[*].image`,"
    "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions"
    " to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it"
    " was previously negative)"
)
_WHILE_GATED = ("nodeSelector", "affinity")


def pod_update_errors(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Return an error for each change of a pod that is not allowed: few fields may change."""
    after, before = object_at(new, "spec"), object_at(old, "spec")
    if same(after, before):
        return []
    errors = _gate_errors(after, before)
    kept = [
        one for one in list_at(before, "tolerations") if one not in list_at(after, "tolerations")
    ]
    if kept:
        why = "existing toleration can not be modified except its tolerationSeconds"
        errors.append(forbidden("spec.tolerations", why))
    is_gated = bool(list_at(before, "schedulingGates"))
    if not same(_fixed(after, is_gated=is_gated), _fixed(before, is_gated=is_gated)):
        errors.append(forbidden("spec", _CHANGEABLE))
    return errors


def _gate_errors(after: JsonObject, before: JsonObject) -> list[FieldError]:
    gates = [string_at(one, "name") for one in list_at(before, "schedulingGates")]
    added = [
        string_at(one, "name")
        for one in list_at(after, "schedulingGates")
        if string_at(one, "name") not in gates
    ]
    if not added:
        return []
    why = "only deletion is allowed, but found new scheduling gate " + ", ".join(
        f"'{name}'" for name in added
    )
    return [forbidden("spec.schedulingGates", why)]


def _fixed(spec: JsonObject, *, is_gated: bool) -> JsonObject:
    """Return the part of a spec that must not change."""
    free = {"activeDeadlineSeconds", "tolerations", "terminationGracePeriodSeconds"}
    free |= {"schedulingGates", *(_WHILE_GATED if is_gated else ())}
    fixed = {name: value for name, value in spec.items() if name not in free}
    for name in ("containers", "initContainers"):
        fixed[name] = [
            {field: value for field, value in one.items() if field != "image"}
            for one in list_at(spec, name)
        ]
    return fixed


_RESIZED = frozenset({"cpu", "memory"})


def resize_errors(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a resize, which may change only cpu and memory."""
    after, before = object_at(new, "spec"), object_at(old, "spec")
    if same(after, before):
        return []
    if not same(_without_sizes(after), _without_sizes(before)):
        return [forbidden("spec", "only cpu and memory resources are mutable")]
    return pod_errors(new)


def _without_sizes(spec: JsonObject) -> JsonObject:
    lists = ("containers", "initContainers")
    return spec | {name: [_without_size(one) for one in list_at(spec, name)] for name in lists}


def _without_size(container: JsonObject) -> JsonObject:
    resources = object_at(container, "resources")
    kept: JsonObject = {"claims": list_at(resources, "claims")}
    for part in ("limits", "requests"):
        amounts = object_at(resources, part)
        kept[part] = {name: one for name, one in amounts.items() if name not in _RESIZED}
    rest = {name: one for name, one in container.items() if name != "resizePolicy"}
    return rest | {"resources": kept}


_NOT_EPHEMERAL = (
    *("ports", "livenessProbe", "readinessProbe", "startupProbe", "lifecycle", "resources"),
    *("resizePolicy", "restartPolicy"),
)


def ephemeral_errors(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate ephemeral containers, which can only be added."""
    path = "spec.ephemeralContainers"
    spec, containers = object_at(new, "spec"), list_at(new, "spec", "ephemeralContainers")
    by_name = {string_at(one, "name"): one for one in containers}
    errors = []
    for one in list_at(old, "spec", "ephemeralContainers"):
        left = by_name.get(string_at(one, "name"))
        if left is None or not same(left, one):
            deed = "removed" if left is None else "changed"
            why = f'existing ephemeral containers "{one["name"]}" may not be {deed}'
            errors.append(forbidden(path, why))
    _, volumes = volumes_errors(list_at(spec, "volumes"), "spec.volumes")
    errors += containers_errors(containers, path, volumes)
    others = [*list_at(spec, "containers"), *list_at(spec, "initContainers")]
    errors += shared_names(others, containers, path)
    names = {string_at(one, "name") for one in others}
    for index, one in enumerate(containers):
        why = "cannot be set for an Ephemeral Container"
        set_fields = [name for name in _NOT_EPHEMERAL if one.get(name)]
        errors += [forbidden(f"{path}[{index}].{name}", why) for name in set_fields]
        target = string_at(one, "targetContainerName")
        if target and target not in names:
            errors.append(not_found(f"{path}[{index}].targetContainerName", target))
    return errors
