"""Updates through /status, which change the status and, for most built-in kinds, the metadata.

Cloud providers set finalizers in this way.
"""

from collections.abc import Mapping

from kvstore_kube.kube_api.objects import JsonObject, without_member
from kvstore_kube.kube_api.resource import Resource

_ALL = frozenset({"annotations", "finalizers", "labels", "ownerReferences"})
_FIXED: Mapping[tuple[str, str], frozenset[str]] = {
    ("", "pods"): frozenset({"ownerReferences"}),
    ("apps", "deployments"): frozenset({"labels"}),
    ("admissionregistration.k8s.io", "validatingadmissionpolicies"): _ALL,
    ("apiregistration.k8s.io", "apiservices"): _ALL,
    ("flowcontrol.apiserver.k8s.io", "flowschemas"): _ALL,
    ("flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations"): _ALL,
    ("networking.k8s.io", "servicecidrs"): _ALL,
    ("certificates.k8s.io", "podcertificaterequests"): _ALL,
    ("resource.k8s.io", "devicetaintrules"): _ALL,
    ("resource.k8s.io", "resourceclaims"): _ALL,
    ("storagemigration.k8s.io", "storageversionmigrations"): _ALL,
    ("storage.k8s.io", "csinodes"): _ALL,
    ("storage.k8s.io", "volumeattachments"): _ALL,
}


def fixed_metadata(resource: Resource) -> frozenset[str]:
    """Return the metadata that cannot be changed through `status`."""
    if resource.is_custom:
        return _ALL
    return _FIXED.get((resource.group, resource.plural), frozenset())


def with_status_of(resource: Resource, new: JsonObject, old: JsonObject) -> JsonObject:
    """Return `old` with the parts of `new` that a write through `status` may change."""
    fixed = fixed_metadata(resource)
    metadata = {name: value for name, value in new["metadata"].items() if name not in fixed}
    metadata |= {name: value for name, value in old["metadata"].items() if name in fixed}
    result = without_member(old, ["status"]) | {"metadata": metadata}
    return result if new.get("status") is None else result | {"status": new["status"]}
