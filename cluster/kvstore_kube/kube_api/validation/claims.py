"""Validates the spec of a PersistentVolumeClaim, which pods and StatefulSets also embed."""

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import forbidden, invalid, not_supported, required
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.validation.rules import (
    Errors,
    among,
    if_set,
    listed,
    needed,
    selector_errors,
)

VOLUME_MODES = ("Block", "Filesystem")
NOT_POSITIVE = "must be greater than zero"
_EXCLUSIVE = "ReadWriteOncePod"
_ACCESS_MODES = ("ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", _EXCLUSIVE)


def access_mode_errors(spec: JsonObject, path: str) -> Errors:
    """Validate the access modes that a claim or a volume has."""
    modes, path = list_at(spec, "accessModes"), f"{path}.accessModes"
    yield from (
        not_supported(path, mode, _ACCESS_MODES) for mode in modes if mode not in _ACCESS_MODES
    )
    if _EXCLUSIVE in modes and any(mode in _ACCESS_MODES[:-1] for mode in modes):
        yield forbidden(path, "may not use ReadWriteOncePod with other access modes")


@listed
def claim_spec_errors(spec: JsonObject, path: str) -> Errors:
    """Validate a PersistentVolumeClaimSpec."""
    yield from needed(spec, path, "accessModes", why="at least 1 access mode is required")
    yield from selector_errors(spec.get("selector"), f"{path}.selector")
    yield from access_mode_errors(spec, path)
    size = member(spec, "resources", "requests", "storage")
    if size is None:
        yield required(f"{path}.resources[storage]")
    elif parse_quantity(size).nano <= 0:
        yield invalid(f"{path}.resources[storage]", size, NOT_POSITIVE)
    if spec.get("storageClassName"):
        yield from if_set(spec, path, "storageClassName", names.dns_subdomain)
    yield from among(spec, path, "volumeMode", VOLUME_MODES)
    yield from _data_sources(spec, path)
    if spec.get("volumeAttributesClassName") and release.enabled("VolumeAttributesClass"):
        yield from if_set(spec, path, "volumeAttributesClassName", names.dns_subdomain)


def _data_sources(spec: JsonObject, path: str) -> Errors:
    for name in ("dataSource", "dataSourceRef"):
        if spec.get(name) is not None:
            yield from _data_source(spec[name], f"{path}.{name}")
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    if source is None or reference is None:
        return
    if reference.get("namespace"):
        why = "may not be specified when dataSourceRef.namespace is specified"
        yield invalid(path, f"{path}.dataSource", why)
    elif any(source.get(name) != reference.get(name) for name in ("apiGroup", "kind", "name")):
        yield invalid(path, f"{path}.dataSource", "must match dataSourceRef")


def _data_source(source: JsonObject, path: str) -> Errors:
    yield from needed(source, path, "name", "kind")
    if source.get("apiGroup"):
        yield from if_set(source, path, "apiGroup", names.dns_subdomain)
    elif (kind := string_at(source, "kind")) != "PersistentVolumeClaim":
        why = "must be 'PersistentVolumeClaim' when referencing the default apiGroup"
        yield invalid(path, kind, why)
    if source.get("namespace"):
        yield from if_set(source, path, "namespace", names.dns_label)
