"""The gated features of a pod's spec that are more than one field to drop."""

from collections.abc import Callable, Iterator

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at
from kvstore_kube.kube_api.pod_resources import containers_of, is_sidecar
from kvstore_kube.kube_api.resource import Kind

_SPECS = {
    "Pod": ("spec",),
    "PodTemplate": ("template", "spec"),
    "CronJob": ("spec", "jobTemplate", "spec", "template", "spec"),
}
_OF_CONTROLLERS = ("spec", "template", "spec")


def drop_disabled_features(kind: Kind, new: JsonObject, old: JsonObject | None) -> None:
    """Remove them from the pod spec in `new`, if it has one, unless that in `old` uses them."""
    path = _SPECS.get(kind.kind, _OF_CONTROLLERS)
    spec, before = object_at(new, *path), object_at(old, *path)

    def is_dropped(gate: str, uses: Callable[[JsonObject], Iterator[JsonObject]]) -> bool:
        return (
            bool(spec) and not release.enabled(gate) and any(uses(spec)) and not any(uses(before))
        )

    if is_dropped("ImageVolume", _image_volumes):
        names = {volume["name"] for volume in _image_volumes(spec)}
        _remove_named(spec, "volumes", names)
        for container, _ in containers_of(spec):
            _remove_named(container, "volumeMounts", names)
    if release.since(34) and is_dropped("ContainerRestartRules", _with_own_policy):
        for container in list(_with_own_policy(spec)):
            del container["restartPolicy"]
    if is_dropped("ContainerStopSignals", _with_stop_signal):
        for container in _with_stop_signal(spec):
            if len(container["lifecycle"]) == 1:
                del container["lifecycle"]


def _image_volumes(spec: JsonObject) -> Iterator[JsonObject]:
    return (volume for volume in list_at(spec, "volumes") if "image" in volume)


def _with_own_policy(spec: JsonObject) -> Iterator[JsonObject]:
    for container, path in containers_of(spec):
        if "restartPolicy" in container and not (
            "initContainers" in path and is_sidecar(container)
        ):
            yield container


def _with_stop_signal(spec: JsonObject) -> Iterator[JsonObject]:
    return (
        container
        for container, _ in containers_of(spec)
        if "stopSignal" in (container.get("lifecycle") or ())
    )


def _remove_named(owner: JsonObject, field: str, names: set[str]) -> None:
    if kept := [element for element in list_at(owner, field) if element["name"] not in names]:
        owner[field] = kept
    else:
        owner.pop(field, None)
