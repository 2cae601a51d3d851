"""Builds the discovery documents: legacy, and aggregated (v2 and v2beta1)."""

import base64
import hashlib
from collections.abc import Iterable

from kvstore_kube.apiserver.request.negotiation import media_types
from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.kube_api import catalogue
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.go_fields import zero_metadata
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Kind, Resource, Subresource

AGGREGATED_GROUP = "apidiscovery.k8s.io"
AGGREGATED_VERSIONS = ("v2", "v2beta1")
_CORE = ""
_WRITING = frozenset({"create", "patch", "update"})


def aggregated_version(accept: str) -> str | None:
    """Return the client's preferred version of aggregated discovery; None for legacy discovery."""
    for media_type in media_types(accept):
        parameters = media_type.parameters
        if media_type.name in {"application/json", "*/*"} and "as" not in parameters:
            return None
        if (
            parameters.get("as") == "APIGroupDiscoveryList"
            and parameters.get("g") == AGGREGATED_GROUP
            and parameters.get("v") in AGGREGATED_VERSIONS
        ):
            return parameters["v"]
    return None


def aggregated(resources: Iterable[Resource], version: str, *, is_core: bool) -> JsonObject:
    """Return the APIGroupDiscoveryList of `/api` (the core group) or `/apis` (all others)."""
    items = []
    for group, versions in _by_group(resources).items():
        if (group == _CORE) != is_core:
            continue
        items.append(
            {
                "metadata": ({"name": group} if group else {}) | zero_metadata(),
                "versions": [
                    {
                        "version": name,
                        "resources": [
                            _aggregated_resource(resource)
                            for resource in members
                            if resource.plural
                        ],
                        "freshness": "Current",
                    }
                    for name, members in versions.items()
                ],
            }
        )
    return {
        "kind": "APIGroupDiscoveryList",
        "apiVersion": f"{AGGREGATED_GROUP}/{version}",
        "metadata": {},
        "items": items,
    }


def aggregated_content_type(version: str) -> str:
    """Return the Content-Type that identifies aggregated discovery to clients."""
    return f"application/json;g={AGGREGATED_GROUP};v={version};as=APIGroupDiscoveryList"


def _aggregated_resource(resource: Resource) -> JsonObject:
    entry: JsonObject = {
        "resource": resource.plural,
        "responseKind": _response_kind(resource, resource.gvk),
        "scope": "Namespaced" if resource.is_namespaced else "Cluster",
        "singularResource": resource.singular,
        "verbs": _verbs(resource),
    }
    if not resource.kind:  # only its subresources exist
        del entry["responseKind"]
    if resource.short_names:
        entry["shortNames"] = list(resource.short_names)
    if resource.categories:
        entry["categories"] = list(resource.categories)
    if resource.subresources:
        entry["subresources"] = [
            {
                "subresource": sub.name,
                "responseKind": _response_kind(resource, sub.kind),
                "verbs": list(sub.verbs),
            }
            for sub in resource.subresources
        ]
    return entry


def _response_kind(resource: Resource, kind: Kind) -> JsonObject:
    """Return the responseKind; for a built-in resource, its own group and version are omitted."""
    is_own = (kind.group, kind.version) == (resource.group, resource.version)
    if is_own and not resource.is_custom:
        return {"group": "", "version": "", "kind": kind.kind}
    return {"group": kind.group, "version": kind.version, "kind": kind.kind}


def _verbs(resource: Resource) -> list[str]:
    """Return the supported verbs; a terminating CRD supports no create, update or patch."""
    is_terminating = isinstance(resource, CustomResource) and resource.is_terminating
    return [verb for verb in resource.verbs if not is_terminating or verb not in _WRITING]


def core_versions(address: str) -> JsonObject:
    """Return the APIVersions of `/api`."""
    return {
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}],
    }


def groups(resources: Iterable[Resource]) -> JsonObject:
    """Return the APIGroupList of `/apis`."""
    found = [
        _group(name, list(versions)) for name, versions in _by_group(resources).items() if name
    ]
    return {"kind": "APIGroupList", "apiVersion": "v1", "groups": found}


def group(resources: Iterable[Resource], name: str) -> JsonObject | None:
    """Return the APIGroup of `/apis/NAME`; None if there is no such group."""
    versions = _by_group(resources).get(name)
    if versions is None:
        return None
    return {"kind": "APIGroup", "apiVersion": "v1"} | _group(name, list(versions))


def _group(name: str, versions: list[str]) -> JsonObject:
    entries = [{"groupVersion": f"{name}/{version}", "version": version} for version in versions]
    return {"name": name, "versions": entries, "preferredVersion": entries[0]}


def resource_list(
    resources: Iterable[Resource], group_name: str, version: str
) -> JsonObject | None:
    """Return the APIResourceList of a group version; None if it is not served."""
    members = _by_group(resources).get(group_name, {}).get(version)
    if members is None:
        return None
    entries = []
    for resource in members:
        entries += [_resource(resource)] if resource.kind else []
        entries += [_subresource(resource, sub) for sub in resource.subresources]
    if not group_name:  # the core group omits apiVersion, for the oldest clients
        return {"kind": "APIResourceList", "groupVersion": version, "resources": entries}
    return {
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": f"{group_name}/{version}",
        "resources": entries,
    }


def _resource(resource: Resource) -> JsonObject:
    entry: JsonObject = {
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.is_namespaced,
        "kind": resource.kind,
        "verbs": _verbs(resource),
    }
    if resource.short_names:
        entry["shortNames"] = list(resource.short_names)
    if resource.categories:
        entry["categories"] = list(resource.categories)
    if "list" in resource.verbs and (digest := _storage_version_hash(resource)):
        entry["storageVersionHash"] = digest
    return entry


def _subresource(resource: Resource, sub: Subresource) -> JsonObject:
    entry: JsonObject = {
        "name": f"{resource.plural}/{sub.name}",
        "singularName": "",
        "namespaced": resource.is_namespaced,
    }
    if _is_foreign(resource, sub):
        entry |= {"group": sub.kind.group, "version": sub.kind.version}
    return entry | {"kind": sub.kind.kind, "verbs": list(sub.verbs)}


def _is_foreign(resource: Resource, sub: Subresource) -> bool:
    return (sub.kind.group, sub.kind.version) != (resource.group, resource.version)


def _storage_version_hash(resource: Resource) -> str:
    """Return the storageVersionHash, which changes with the resource's storage version."""
    if not resource.is_custom:
        return catalogue.storage_version_hash(resource)
    # An aggregated resource has no definition of ours either, and no known versions.
    versions = resource.versions.values() if isinstance(resource, CustomResource) else ()
    stored = next((version for version in versions if version.is_stored), resource)
    text = f"{stored.api_version}/{resource.kind}"
    return base64.b64encode(hashlib.sha256(text.encode()).digest()[:8]).decode()


def _by_group(resources: Iterable[Resource]) -> dict[str, dict[str, list[Resource]]]:
    found: dict[str, dict[str, list[Resource]]] = {}
    for resource in resources:
        found.setdefault(resource.group, {}).setdefault(resource.version, []).append(resource)
    return found


def etag(body: bytes) -> str:
    """Return the ETag of a body."""
    return f'"{hashlib.sha256(body).hexdigest().upper()}"'


def document(value: JsonObject) -> bytes:
    """Encode a discovery document."""
    return encode(value) + b"\n"
