"""Lets kubectl move between client-side and server-side apply, through its annotation."""

import json

from kvstore_kube.kube_api.apply.paths import PathSet, go_json
from kvstore_kube.kube_api.apply.shapes import Shape, check
from kvstore_kube.kube_api.apply.structure import difference, field_set
from kvstore_kube.kube_api.decoding import check_depth
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.metadata import ANNOTATIONS_BYTES_MAX
from kvstore_kube.kube_api.objects import (
    JsonObject,
    object_at,
    string_at,
    with_member,
    without_member,
)

KUBECTL = "kubectl"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_ANNOTATIONS = ("metadata", "annotations")


def applied_by_client(live: JsonObject, shape: Shape) -> PathSet:
    """Return the fields that still have the values of the last client-side apply."""
    try:
        before = json.loads(string_at(live, *_ANNOTATIONS, LAST_APPLIED))
        check_depth(before, "")
        check(before, shape)
    except (ValueError, RecursionError, ApiError):
        return frozenset()  # anybody may write the annotation; a useless one excuses no conflict
    if string_at(before, "apiVersion") != live.get("apiVersion") or not string_at(before, "kind"):
        return frozenset()
    changes = difference(before, live, shape)
    return field_set(before, shape) - changes.taken - changes.removed


def with_last_applied(obj: JsonObject, config: JsonObject) -> JsonObject:
    """Update the annotation, if the object has it; drop it if it would be too large."""
    if not string_at(obj, *_ANNOTATIONS, LAST_APPLIED):
        return obj
    if LAST_APPLIED in object_at(config, *_ANNOTATIONS):
        config = with_member(config, _ANNOTATIONS, _other_annotations(config))
    annotations = object_at(obj, *_ANNOTATIONS) | {LAST_APPLIED: go_json(config) + "\n"}
    size = sum(len(f"{key}{value}".encode()) for key, value in annotations.items())
    kept = annotations if size <= ANNOTATIONS_BYTES_MAX else _other_annotations(obj)
    return with_member(obj, _ANNOTATIONS, kept)


def _other_annotations(obj: JsonObject) -> JsonObject:
    return without_member(object_at(obj, *_ANNOTATIONS), [LAST_APPLIED])
