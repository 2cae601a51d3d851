"""Validates PersistentVolumes, their claims and StorageClasses."""

from collections.abc import Callable, Mapping

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    Printed,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, same, string_at
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.validation.checks import immutable_errors

_NO_SOURCE = frozenset(
    {
        *("accessModes", "capacity", "claimRef", "mountOptions", "nodeAffinity", "volumeMode"),
        *("persistentVolumeReclaimPolicy", "storageClassName", "volumeAttributesClassName"),
    }
)
"""The fields in the spec of a volume that are not its source."""
_MODES = ("ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod")


def _mode_errors(spec: JsonObject, why: str = "") -> list[FieldError]:
    modes = list_at(spec, "accessModes")
    if not modes:
        return [required("spec.accessModes", why)]
    return [not_supported("spec.accessModes", mode, _MODES) for mode in modes if mode not in _MODES]


def _claim(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = _mode_errors(spec, "at least 1 access mode is required")
    if not object_at(spec, "resources", "requests").get("storage"):
        errors.append(required("spec.resources[storage]"))
    name = string_at(spec, "storageClassName")
    problems = names.dns_subdomain(name) if name else []
    return errors + [invalid("spec.storageClassName", name, one) for one in problems]


_CLAIM_FIXED = (
    "spec is immutable after creation except resources.requests and volumeAttributesClassName for"
    " bound claims"
)


def _claim_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    after, before = object_at(new, "spec"), object_at(old, "spec")
    if not same(_fixed(after, before), _fixed(before, before)):
        return [forbidden("spec", _CLAIM_FIXED)]
    wanted, had = (
        one.get("resources", {}).get("requests", {}).get("storage", "0") for one in (after, before)
    )
    status = object_at(old, "status", "capacity").get("storage", had)
    if parse_quantity(wanted) < parse_quantity(status):
        why = "field can not be less than status.capacity"
        return [forbidden("spec.resources.requests.storage", why)]
    return []


def _fixed(spec: JsonObject, before: JsonObject) -> JsonObject:
    """Return the fields that must not change; an unbound claim may still be given its volume."""
    free = {"resources", "volumeAttributesClassName"}
    if not string_at(before, "volumeName"):
        free.add("volumeName")
    return {name: value for name, value in spec.items() if name not in free}


def _volume(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = _mode_errors(spec)
    capacity = member(spec, "capacity")
    if not capacity:
        errors.append(required("spec.capacity"))
    if "storage" not in (capacity or {}):
        shown = Printed(f"core.ResourceList{'(nil)' if capacity is None else '{}'}")
        errors.append(not_supported("spec.capacity", shown, ("storage",)))
    if not any(name not in _NO_SOURCE and one is not None for name, one in spec.items()):
        errors.append(required("spec", "must specify a volume type"))
    elif "hostPath" in spec and not string_at(spec, "hostPath", "path"):
        errors.append(required("spec.hostPath.path"))
    return errors


def _storage_class(obj: JsonObject) -> list[FieldError]:
    provisioner = string_at(obj, "provisioner").lower()
    if not provisioner:
        return [required("provisioner")]
    return [invalid("provisioner", provisioner, one) for one in names.qualified_name(provisioner)]


def _class_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    errors = [
        forbidden(name, f"updates to {name} are forbidden.")
        for name in ("parameters", "provisioner", "reclaimPolicy")
        if member(new, name) != member(old, name)
    ]
    return errors + immutable_errors(new, old, "", "volumeBindingMode")


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    ("", "PersistentVolumeClaim"): _claim,
    ("", "PersistentVolume"): _volume,
    ("storage.k8s.io", "StorageClass"): _storage_class,
}
UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {
    ("", "PersistentVolumeClaim"): _claim_update,
    ("storage.k8s.io", "StorageClass"): _class_update,
}
