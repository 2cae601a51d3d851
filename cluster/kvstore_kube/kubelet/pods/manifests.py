"""Parses static pod manifests, and builds their mirror pods. Pure.

A static pod's UID is a hash of its file. An unchanged file is therefore the same pod after a
kubelet restart, and a changed file is a new pod with the same name.
"""

import json
from collections.abc import Iterable, Mapping
from hashlib import sha256
from typing import Any, NamedTuple

import yaml

from kvstore.base.saved_text import NotText, text_of
from kvstore_kube.informer.resources import PODS
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import is_deleting, name_of, uid_of
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.defaults import defaulted
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.schema import schema_of
from kvstore_kube.kube_api.validation import create_errors
from kvstore_kube.kube_api.yaml_text import load_yaml

HASH = "kubernetes.io/config.hash"
MIRROR = "kubernetes.io/config.mirror"
SOURCE = "kubernetes.io/config.source"
_UID_DIGITS = 32


class BadManifest(Exception):
    """A manifest does not contain a valid pod."""


def static_pod(text: bytes, path: str, node_name: str) -> JsonObject:
    """Parse a YAML or JSON manifest into a static pod.

    The pod is named NAME-NODE. It tolerates all NoExecute taints, so it is never evicted.

    Raises:
        BadManifest: the text is not a valid pod.
    """
    body = _parsed(text)
    if (body.get("apiVersion"), body.get("kind")) != ("v1", "Pod"):
        raise BadManifest("it is not a Pod of v1")
    schema = schema_of(PODS.gvk)
    assert schema is not None, "pods are built in"
    try:
        pod = defaulted(PODS.gvk, decoded(body, schema, PODS.gvk)[0])
    except ApiError as error:
        raise BadManifest(str(error)) from error
    if not name_of(pod):
        raise BadManifest("its metadata has no name")
    uid = sha256(f"{node_name}\0{path}\0".encode() + text).hexdigest()[:_UID_DIGITS]
    metadata = object_at(pod, "metadata")
    annotations = {**object_at(metadata, "annotations"), HASH: uid, SOURCE: "file"}
    pod["metadata"] = {
        **metadata,
        "name": f"{string_at(metadata, 'name')}-{node_name}",
        "namespace": string_at(metadata, "namespace") or "default",
        "uid": uid,
        "annotations": annotations,
    }
    stays = {"operator": "Exists", "effect": "NoExecute"}
    pod["spec"] = {
        **object_at(pod, "spec"),
        "nodeName": node_name,
        "tolerations": [*list_at(pod, "spec", "tolerations"), stays],
    }
    if errors := create_errors(PODS.gvk, pod):
        raise BadManifest("; ".join(map(str, errors)))
    return pod


def _parsed(text: bytes) -> dict[str, Any]:
    try:
        body = json.loads(json.dumps(load_yaml(text_of(text))))
    except (NotText, yaml.YAMLError, TypeError, RecursionError) as error:
        raise BadManifest(str(error)) from error
    if not isinstance(body, dict):
        raise BadManifest("it is not an object")
    return body


def is_mirror(pod: JsonObject) -> bool:
    """Whether a pod in the API is a mirror pod."""
    return MIRROR in object_at(pod, "metadata", "annotations")


def mirror_of(pod: JsonObject, node: JsonObject) -> JsonObject:
    """Build the mirror pod of a static pod, owned by the Node."""
    metadata = object_at(pod, "metadata")
    owner = {
        "apiVersion": "v1",
        "kind": "Node",
        "name": name_of(node),
        "uid": uid_of(node),
        "controller": True,
    }
    kept = {name: value for name, value in metadata.items() if name != "uid"}
    annotations = {**object_at(metadata, "annotations"), MIRROR: string_at(metadata, "uid")}
    shown = {**kept, "annotations": annotations, "ownerReferences": [owner]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": shown, "spec": pod["spec"]}


class MirrorPlan(NamedTuple):
    """The changes that bring the mirrors up to date."""

    create: list[JsonObject]
    """Static pods without a mirror."""
    delete: list[JsonObject]
    """Mirror pods that are orphaned, outdated or being deleted."""


def plan_mirrors(pods: Mapping[str, JsonObject], mirrors: Iterable[JsonObject]) -> MirrorPlan:
    """Decide which mirror pods to create and delete. `pods` maps keys to static pods."""
    by_key = {key_of(mirror): mirror for mirror in mirrors}
    return MirrorPlan(
        [pod for key, pod in pods.items() if key not in by_key and not is_deleting(pod)],
        [
            mirror
            for key, mirror in by_key.items()
            if is_deleting(mirror) or not shows(mirror, pods.get(key))
        ],
    )


def shows(mirror: JsonObject, pod: JsonObject | None) -> bool:
    """Whether a pod in the API is the mirror of this static pod, and not of an earlier one."""
    if pod is None:
        return False
    shown = string_at(mirror, "metadata", "annotations", MIRROR)
    return shown == uid_of(pod)
