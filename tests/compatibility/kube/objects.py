"""Creates the objects of `objects.yaml`, and checks what a later version makes of them.

The checks return their findings, so that one run shows all of them.
"""

import json
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from kvstore.testing import wait_until
from kvstore_kube.kube_api.objects import JsonObject, member
from tests.support.kube.process import KubeClient

NAMESPACE = "shop"
Objects = Mapping[str, JsonObject]
"""Objects by their URL path."""
_TRANSIENT = ("events", "componentstatuses")
_MEASURED = ("NodeMetrics", "PodMetrics")
_RENEWED = ("Lease", "Endpoints", "EndpointSlice")
"""Kinds whose contents change when a cluster restarts."""
_MERGE = {"Content-Type": "application/merge-patch+json"}
_APPLY = {"Content-Type": "application/apply-patch+yaml"}
_CORRECTED = (("100u", "1m"), ("", None), ("pruned", None))
"""Values that kube-apiserver rounds, omits, or prunes because the schema lacks them."""


class Stored(NamedTuple):
    """The cluster that a release of kvstore creates."""

    minor: int
    """Its Kubernetes release."""
    sections: tuple[str, ...]
    """The sections of `objects.yaml` that it holds."""
    running_pods: int
    other_pods: int
    """Those that have completed, or cannot be scheduled."""


STORED = {
    "785a8b63": Stored(33, ("created", "applied", "invalid", "outdated"), 9, 3),
    "dab65a95": Stored(37, ("created", "applied", "validated"), 7, 2),
    "2f216672": Stored(37, ("created", "applied", "validated"), 7, 2),
}


@cache
def manifests() -> Mapping[str, list[JsonObject]]:
    """Return the sections of `objects.yaml`."""
    found = yaml.load(Path(__file__).with_name("objects.yaml").read_text(), yaml.CSafeLoader)
    return json.loads(json.dumps(found))


def _root(api_version: str) -> str:
    return f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"


def collection_of(kube: KubeClient, manifest: JsonObject) -> str:
    """Return the path to which a manifest is posted, once its kind is served."""
    root = _root(manifest["apiVersion"])

    def served() -> list[JsonObject]:
        response = kube.request("GET", root)
        resources = response.json["resources"] if response.code == 200 else []
        return [resource for resource in resources if resource["kind"] == manifest["kind"]]

    wait_until(served, what=f"{manifest['kind']} is served")
    resource = min(served(), key=lambda candidate: candidate["name"])  # not a subresource
    return f"{root}{f'/namespaces/{NAMESPACE}' * resource['namespaced']}/{resource['name']}"


def path_of(kube: KubeClient, manifest: JsonObject) -> str:
    """Return the path of a manifest's object."""
    return f"{collection_of(kube, manifest)}/{manifest['metadata']['name']}"


def create(kube: KubeClient, stored: Stored) -> None:
    """Create all objects."""
    for section in stored.sections:
        for manifest in manifests()[section]:
            if section == "applied":
                path = path_of(kube, manifest)
                kube.patch(path, manifest, kind="apply-patch+yaml", fieldManager="ci")
            else:
                kube.create(collection_of(kube, manifest), manifest)


def everything(kube: KubeClient) -> Objects:
    """List all objects but Events and metrics, in the preferred versions of their groups."""
    groups = kube.get("/apis")["groups"]
    found = {}
    for version in ("v1", *(group["preferredVersion"]["groupVersion"] for group in groups)):
        root = _root(version)
        for resource in kube.get(root)["resources"]:
            if "list" not in resource["verbs"] or resource["name"] in _TRANSIENT:
                continue
            if resource["kind"] in _MEASURED:
                continue
            for obj in kube.get(f"{root}/{resource['name']}")["items"]:
                metadata = obj["metadata"]
                scope = f"/namespaces/{metadata['namespace']}" if resource["namespaced"] else ""
                head = {"apiVersion": version, "kind": resource["kind"]}
                found[f"{root}{scope}/{resource['name']}/{metadata['name']}"] = head | obj
    return found


def losses(kube: KubeClient, before: Objects) -> Iterator[str]:
    """Yield the objects and fields that are gone or changed, and the additions to `shop`."""
    now = everything(kube)
    for path, old in before.items():
        if path not in now or kube.request("GET", path).code != 200:
            yield f"{path} is gone"
        elif old["kind"] not in _RENEWED:
            yield from _differences(_lasting(old), now[path], path)
    yield from (f"{path} is new" for path in now.keys() - before.keys() if f"/{NAMESPACE}/" in path)


def _lasting(obj: JsonObject) -> JsonObject:
    metadata = obj["metadata"] | {"resourceVersion": None, "managedFields": None}
    return obj | {"metadata": metadata, "status": None}


def _differences(old: Any, new: Any, path: str) -> Iterator[str]:
    """Yield where `new` lacks a value of `old`. It may have more, such as a new default."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name, value in old.items():
            yield from _differences(value, new.get(name), f"{path}.{name}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) <= len(new):
        for index, item in enumerate(old):
            yield from _differences(item, new[index], f"{path}[{index}]")
    elif old is not None and old != new and (old, new) not in _CORRECTED:
        yield f"{path} was {old!r}, and is {new!r}"


def failed_updates(kube: KubeClient, paths: Objects) -> Iterator[str]:
    """Yield the objects that cannot be written back, labelled or applied without side effects."""
    label = {"metadata": {"labels": {"upgraded": "true"}}}
    for path in paths:
        obj = kube.get(path)
        has_status = "status" in obj and kube.request("GET", f"{path}/status").code == 200
        for target in (path, f"{path}/status")[: 1 + has_status]:
            written = kube.request("PUT", target, obj, dryRun="All")
            if written.code == 409:  # a controller was faster
                continue
            if written.code != 200:
                yield f"PUT {target}: {written.json['message']}"
            elif _generation(written.json) != _generation(obj):
                yield f"PUT {target} begins a generation"
        labelled = kube.request("PATCH", path, label, headers=_MERGE, dryRun="All")
        if labelled.code != 200:
            yield f"PATCH {path}: {labelled.json['message']}"
    for manifest in manifests()["applied"]:
        path = path_of(kube, manifest)
        before = kube.get(path)
        applied = kube.request("PATCH", path, manifest, headers=_APPLY, fieldManager="ci")
        if applied.code != 200 or _generation(applied.json) != _generation(before):
            yield f"applying {path} again gives {applied.json}"


def _generation(obj: JsonObject) -> object:
    return member(obj, "metadata", "generation")


def lapsed_rules(kube: KubeClient, stored: Stored) -> Iterator[str]:
    """Yield the stored rules, policies and owners that no longer decide about a change."""
    widget = f"/apis/example.com/v1/namespaces/{NAMESPACE}/widgets/plain"
    gadget = f"/apis/shop.k8s.io/v1/namespaces/{NAMESPACE}/gadgets/a"
    deployment = f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments"
    changes: list[tuple[str, JsonObject, int]] = [
        (widget, {"size": 9}, 200),
        (widget, {"size": 10}, 422),
        (widget, {"color": "green"}, 422),
        (f"{deployment}/web", {"replicas": 6}, 422),
    ]
    if "invalid" in stored.sections:
        changes += [
            (gadget, {"count": 2}, 200),
            (gadget, {"names": ["a", "a"]}, 422),
            (f"{deployment}/odd", {"replicas": 5}, 200),
        ]
    for path, spec, code in changes:
        response = kube.request("PATCH", path, {"spec": spec}, headers=_MERGE, dryRun="All")
        if response.code != code:
            yield f"{spec} for {path} gives {response.json}"
    owned = next(manifest for manifest in manifests()["applied"] if manifest["kind"] == "ConfigMap")
    changed = owned | {"data": {"a": "2"}}
    path = path_of(kube, owned)
    if kube.request("PATCH", path, changed, headers=_APPLY, fieldManager="other").code != 409:
        yield f"{path} has lost its field manager"


def still_accepted(kube: KubeClient) -> Iterator[str]:
    """Yield the invalid manifests that can still be created: storing them would show nothing."""
    for manifest in manifests()["invalid"]:
        response = kube.request("POST", collection_of(kube, manifest), manifest, dryRun="All")
        if response.code != 422 and manifest["kind"] != "Gadget":  # only its CRD is invalid
            yield f"{path_of(kube, manifest)} gives {response.code} rather than 422"


def delete(kube: KubeClient, stored: Stored) -> list[str]:
    """Delete the objects of all manifests, in reverse order; return their paths."""
    paths = [
        path_of(kube, manifest) for section in stored.sections for manifest in manifests()[section]
    ]
    for path in reversed(paths):
        response = kube.request("DELETE", path)
        assert response.code in (200, 202), f"DELETE {path}: {response.json}"
    return paths
