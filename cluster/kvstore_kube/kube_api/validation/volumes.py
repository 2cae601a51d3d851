"""Validates a pod's volumes, and the references that volumes and environment variables share."""

import re
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.validation.checks import named_errors

_LABELLED = re.compile(r"metadata\.(labels|annotations)\['([^']*)'\]")
IN_FILES = (
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
)
_FIELDS = frozenset(
    [
        *IN_FILES,
        *("spec.nodeName", "spec.restartPolicy", "spec.schedulerName", "spec.serviceAccountName"),
        *("status.hostIP", "status.hostIPs", "status.phase", "status.podIP", "status.podIPs"),
    ]
)
"""The fields of a pod that references may name; each use allows some of them."""
_RESOURCES = tuple(
    f"{part}.{name}"
    for part in ("limits", "requests")
    for name in ("cpu", "ephemeral-storage", "memory")
)


def volumes_errors(volumes: list[Any], path: str) -> tuple[list[FieldError], set[str]]:
    """Validate a pod's volumes; return the errors, and the names of the valid volumes."""
    errors, sound = named_errors(volumes, path, names.dns_label), set()
    for index, volume in enumerate(volumes):
        found = _volume_errors(volume, f"{path}[{index}]")
        errors += found
        if not found:
            sound.add(string_at(volume, "name"))
    return errors, sound


def _volume_errors(volume: JsonObject, path: str) -> list[FieldError]:
    sources = [name for name in volume if name != "name" and volume[name] is not None]
    errors = [
        forbidden(f"{path}.{name}", "may not specify more than 1 volume type")
        for name in sources[1:]
    ]
    for source in sources[:1]:
        check = _SOURCES.get(source)
        if check is not None:
            errors += check(object_at(volume, source), f"{path}.{source}")
    return errors


def _needs(field: str) -> Any:
    def check(source: JsonObject, path: str) -> list[FieldError]:
        return [] if string_at(source, field) else [required(f"{path}.{field}")]

    return check


def _config_map(source: JsonObject, path: str) -> list[FieldError]:
    return [*_needs("name")(source, path), *_items_errors(source, path)]


def _secret(source: JsonObject, path: str) -> list[FieldError]:
    return [*_needs("secretName")(source, path), *_items_errors(source, path)]


def _items_errors(source: JsonObject, path: str) -> list[FieldError]:
    errors = []
    for index, item in enumerate(list_at(source, "items")):
        where = f"{path}.items[{index}]"
        errors += _needs("key")(item, where)
        errors += _path_errors(string_at(item, "path"), f"{where}.path")
    return errors


def _path_errors(text: str, path: str) -> list[FieldError]:
    """Validate the path of a file in a volume."""
    if not text:
        return [required(path)]
    errors = []
    if text.startswith("/"):
        errors.append(invalid(path, text, "must be a relative path"))
    if ".." in text.split("/"):
        errors.append(invalid(path, text, "must not contain '..'"))
    elif text.startswith(".."):
        errors.append(invalid(path, text, "must not start with '..'"))
    return errors


def _downward(source: JsonObject, path: str) -> list[FieldError]:
    errors = []
    for item in list_at(source, "items"):  # as in Kubernetes, errors omit the index
        errors += _path_errors(string_at(item, "path"), f"{path}.path")
        fields, resources = member(item, "fieldRef"), member(item, "resourceFieldRef")
        if fields is not None and resources is not None:
            why = "fieldRef and resourceFieldRef can not be specified simultaneously"
            errors.append(invalid(path, "resource", why))
        elif fields is not None:
            errors += field_reference_errors(fields, f"{path}.fieldRef", IN_FILES)
        elif resources is not None:
            errors += resource_reference_errors(resources, f"{path}.resourceFieldRef")
        else:
            errors.append(required(path, "one of fieldRef and resourceFieldRef is required"))
    return errors


def _projected(source: JsonObject, path: str) -> list[FieldError]:
    errors = []
    for index, one in enumerate(list_at(source, "sources")):
        where = f"{path}.sources[{index}]"
        for name in ("configMap", "secret"):
            if member(one, name) is not None:
                errors += _config_map(object_at(one, name), f"{where}.{name}")
        if member(one, "downwardAPI") is not None:
            errors += _downward(object_at(one, "downwardAPI"), f"{where}.downwardAPI")
        token = member(one, "serviceAccountToken")
        if token is not None:
            errors += _path_errors(string_at(token, "path"), f"{path}.path")
    return errors


_SOURCES = {
    "configMap": _config_map,
    "secret": _secret,
    "downwardAPI": _downward,
    "projected": _projected,
    "hostPath": _needs("path"),
    "persistentVolumeClaim": _needs("claimName"),
}


def field_reference_errors(
    reference: JsonObject, path: str, allowed: tuple[str, ...]
) -> list[FieldError]:
    """Validate a `fieldRef`; it may also name a single label or annotation."""
    text, where = string_at(reference, "fieldPath"), f"{path}.fieldPath"
    if not text:
        return [required(where)]
    labelled = _LABELLED.fullmatch(text)
    if labelled is not None:
        key = labelled[2] if labelled[1] == "labels" else labelled[2].lower()
        return [invalid(where, key, why) for why in names.qualified_name(key)]
    if text not in _FIELDS:
        why = f"error converting fieldPath: field label not supported: {text}"
        return [invalid(where, text, why)]
    return [] if text in allowed else [not_supported(where, text, sorted(allowed))]


def resource_reference_errors(reference: JsonObject, path: str) -> list[FieldError]:
    """Validate a `resourceFieldRef`."""
    name, where = string_at(reference, "resource"), f"{path}.resource"
    if not name:
        return [required(where)]
    if name in _RESOURCES or name.partition(".")[2].startswith("hugepages-"):
        return []
    return [not_supported(where, name, _RESOURCES)]


def key_reference_errors(reference: JsonObject, path: str) -> list[FieldError]:
    """Validate a reference to a key of a ConfigMap or Secret."""
    name, key = string_at(reference, "name"), string_at(reference, "key")
    errors = [invalid(f"{path}.name", name, one) for one in names.dns_subdomain(name)]
    if not key:
        return [*errors, required(f"{path}.key")]
    return errors + [invalid(f"{path}.key", key, one) for one in names.config_key(key)]
