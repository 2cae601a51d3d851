"""Validates PersistentVolumes, their claims and StorageClasses."""

from collections.abc import Callable, Mapping

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    required,
)
from kvstore_kube.kube_api.objects import JsonObject, member, string_at
from kvstore_kube.kube_api.validation.checks import immutable_errors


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
    ("storage.k8s.io", "StorageClass"): _storage_class,
}
UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {
    ("storage.k8s.io", "StorageClass"): _class_update,
}
