"""Matches PersistentVolumes to claims and nodes. Pure.

The volume binding controller and the scheduler share this code, so that they agree.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from kvstore_kube.kube_api.accessors import is_deleting, labels_of, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.node_selection import matches_selector
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.quantity import Quantity, parse_quantity
from kvstore_kube.kube_api.selectors import label_selector
from kvstore_kube.kube_api.volume_claims import class_of

BOUND_BY_US = "pv.kubernetes.io/bound-by-controller"


def is_for(volume: JsonObject, claim: JsonObject) -> bool:
    """Whether a volume is reserved for a claim: by name, and by uid once they are bound."""
    reference = object_at(volume, "spec", "claimRef")
    uid = string_at(reference, "uid")
    return (
        string_at(reference, "namespace") == namespace_of(claim)
        and string_at(reference, "name") == name_of(claim)
        and uid in ("", uid_of(claim))
    )


def is_reached(volume: JsonObject, labels: Mapping[str, Any], node_name: str) -> bool:
    """Whether a volume can be used on a node."""
    required = object_at(volume, "spec", "nodeAffinity", "required")
    return not required or matches_selector(required, labels, node_name)


def chosen(
    volumes: Iterable[JsonObject],
    claim: JsonObject,
    is_possible: Callable[[JsonObject], bool] = lambda _: True,
) -> JsonObject | None:
    """Return the volume that is reserved for a claim, or the smallest free one that fits."""
    selector = label_selector(member(claim, "spec", "selector"))
    fitting = []
    for volume in volumes:
        is_going = is_deleting(volume)
        if is_going or not _is_enough(volume, claim):
            continue
        if is_for(volume, claim):
            return volume if is_possible(volume) else None
        labels = labels_of(volume)
        is_meant = "selector" not in object_at(claim, "spec") or selector.matches(labels)
        is_free = not object_at(volume, "spec", "claimRef")
        has_class = class_of(volume) == class_of(claim)
        if is_free and is_meant and has_class and is_possible(volume):
            fitting.append(volume)
    return min(fitting, key=lambda volume: (_size(volume).nano, name_of(volume)), default=None)


def requested(claim: JsonObject) -> Quantity:
    """Return a claim's storage request."""
    requests = object_at(claim, "spec", "resources", "requests")
    return parse_quantity(str(requests.get("storage", "0")))


def _is_enough(volume: JsonObject, claim: JsonObject) -> bool:
    return (
        _size(volume) >= requested(claim)
        and set(list_at(claim, "spec", "accessModes"))
        <= set(list_at(volume, "spec", "accessModes"))
        and _mode(volume) == _mode(claim)
    )


def _mode(value: JsonObject) -> str:
    return string_at(value, "spec", "volumeMode") or "Filesystem"


def _size(volume: JsonObject) -> Quantity:
    return parse_quantity(str(object_at(volume, "spec", "capacity").get("storage", "0")))


def reserved(volume: JsonObject, claim: JsonObject) -> JsonObject:
    """Return the volume with its `claimRef` set to the claim."""
    metadata = object_at(claim, "metadata")
    reference: JsonObject = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        **{name: metadata[name] for name in ("namespace", "name", "uid") if name in metadata},
    }
    spec = object_at(volume, "spec")
    if object_at(spec, "claimRef"):
        return {**volume, "spec": {**spec, "claimRef": {**spec["claimRef"], **reference}}}
    return annotated({**volume, "spec": {**spec, "claimRef": reference}}, {BOUND_BY_US: "yes"})


def is_reserved(volume: JsonObject) -> bool:
    """Whether the volume's `claimRef` was set by `reserved`, rather than by a user."""
    return BOUND_BY_US in object_at(volume, "metadata", "annotations")


def freed(volume: JsonObject) -> JsonObject:
    """Return a volume as it was before it was reserved."""
    metadata, spec = object_at(volume, "metadata"), object_at(volume, "spec")
    marks = object_at(metadata, "annotations")
    kept = {name: mark for name, mark in marks.items() if name != BOUND_BY_US}
    return {
        **volume,
        "metadata": {**metadata, "annotations": kept},
        "spec": {name: value for name, value in spec.items() if name != "claimRef"},
    }


def annotated(value: JsonObject, marks: Mapping[str, str]) -> JsonObject:
    """Return a copy of an object with additional annotations."""
    metadata = object_at(value, "metadata")
    annotations = {**object_at(metadata, "annotations"), **marks}
    return {**value, "metadata": {**metadata, "annotations": annotations}}
