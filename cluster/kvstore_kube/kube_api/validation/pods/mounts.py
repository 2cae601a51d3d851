"""Validates how a container mounts volumes and block devices."""

from collections.abc import Mapping

from kvstore_kube.kube_api.field_errors import (
    forbidden,
    invalid,
    not_found,
    not_supported,
)
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at
from kvstore_kube.kube_api.validation.rules import Errors, among, descending, each, needed, unique

_PROPAGATIONS = ("Bidirectional", "HostToContainer", "None")
_BIND_OPTIONS = ("nodev", "noexec", "nosuid")
_UNIQUE = "must be unique"


def mount_errors(container: JsonObject, path: str, volumes: Mapping[str, JsonObject]) -> Errors:
    """Validate `volumeMounts`; `volumes` are the pod's valid volumes, by name."""
    devices = _places(container, "volumeDevices", "devicePath")
    device_paths, seen = set(devices.values()), set()
    for mount, where in each(container, path, "volumeMounts"):
        name, place = string_at(mount, "name"), string_at(mount, "mountPath")
        yield from needed(mount, where, "name")
        if name not in volumes:
            yield not_found(f"{where}.name", name)
        yield from needed(mount, where, "mountPath")
        if place in seen:
            yield invalid(f"{where}.mountPath", place, _UNIQUE)
        seen.add(place)
        if name in devices:
            yield invalid(f"{where}.name", name, "must not already exist in volumeDevices")
        if place in device_paths:
            why = "must not already exist as a path in volumeDevices"
            yield invalid(f"{where}.mountPath", place, why)
        if "subPath" in mount and "subPathExpr" in mount:
            why = "subPathExpr and subPath are mutually exclusive"
            yield invalid(f"{where}.subPathExpr", mount["subPathExpr"], why)
        yield from _options(mount, f"{path}.volumeMounts", container)
        if "bindMountOptions" in mount:
            yield from _bind_options(mount, where, volumes.get(name, {}))


def _places(container: JsonObject, field: str, place: str) -> dict[str, str]:
    return {string_at(use, "name"): string_at(use, place) for use in list_at(container, field)}


def _options(mount: JsonObject, path: str, container: JsonObject) -> Errors:
    """Validate a mount's options. As in Kubernetes, errors omit the mount's index."""
    for name in ("subPath", "subPathExpr"):
        if name in mount:
            yield from descending(f"{path}.{name}", mount[name])
    yield from among(mount, path, "mountPropagation", _PROPAGATIONS)
    propagation = mount.get("mountPropagation", "None")
    if propagation == "Bidirectional" and not member(container, "securityContext", "privileged"):
        why = "Bidirectional mount propagation is available only to privileged containers"
        yield forbidden(f"{path}.mountPropagation", why)
    yield from among(mount, path, "recursiveReadOnly", ("Disabled", "Enabled", "IfPossible"))
    if mount.get("recursiveReadOnly") in ("Enabled", "IfPossible"):
        where, only = f"{path}.recursiveReadOnly", "may only be specified when"
        if not mount.get("readOnly"):
            yield forbidden(where, f"{only} readOnly is true")
        if propagation != "None":
            yield forbidden(where, f"{only} mountPropagation is None or not specified")


def _bind_options(mount: JsonObject, path: str, volume: JsonObject) -> Errors:
    seen: set[str] = set()
    for option, where in each(mount, path, "bindMountOptions"):
        if option not in _BIND_OPTIONS:
            yield not_supported(where, option, _BIND_OPTIONS)
        yield from unique(seen, where, option)
    if "image" in volume:
        why = "bindMountOptions may not be used with image volumes"
        yield invalid(f"{path}.bindMountOptions", mount["bindMountOptions"], why)


def device_errors(container: JsonObject, path: str, volumes: Mapping[str, JsonObject]) -> Errors:
    """Validate `volumeDevices`; `volumes` are the pod's valid volumes, by name."""
    mounts = _places(container, "volumeMounts", "mountPath")
    mount_paths, seen_names, seen_paths = set(mounts.values()), set(), set()
    for device, where in each(container, path, "volumeDevices"):
        name, place = string_at(device, "name"), string_at(device, "devicePath")
        yield from needed(device, where, "name")
        if name and name in seen_names:
            yield invalid(f"{where}.name", name, _UNIQUE)
        seen_names.add(name)
        if name not in volumes:
            yield not_found(f"{where}.name", name)
        elif not volumes[name].keys() & {"persistentVolumeClaim", "ephemeral"}:
            why = (
                "can only use volume source type of PersistentVolumeClaim or Ephemeral for block"
                " mode"
            )
            yield invalid(f"{where}.name", name, why)
        yield from needed(device, where, "devicePath")
        if ".." in place.split("/"):
            yield invalid(f"{where}.devicePath", place, "can not contain backsteps ('..')")
        elif place in seen_paths:
            yield invalid(f"{where}.devicePath", place, _UNIQUE)
        seen_paths.add(place)
        if name in mounts:
            yield invalid(f"{where}.name", name, "must not already exist in volumeMounts")
        if place in mount_paths:
            why = "must not already exist as a path in volumeMounts"
            yield invalid(f"{where}.devicePath", place, why)
