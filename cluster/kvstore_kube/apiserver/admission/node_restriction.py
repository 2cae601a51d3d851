"""The NodeRestriction plugin: a kubelet writes only its own Node, and what belongs to its pods.

Each check yields its objections, and the first one rejects the request.
"""

from collections.abc import Callable, Iterator

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.authorization.nodes import LEASE_NAMESPACE
from kvstore_kube.apiserver.authorization.rbac import Action, Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry.strategies.certificates import common_names
from kvstore_kube.apiserver.request.user import node_of
from kvstore_kube.kube_api.accessors import owners_of, uid_of
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import forbidden, not_found
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, quoted, string_at
from kvstore_kube.kube_api.pod_references import projections_of, references
from kvstore_kube.kube_api.validation.pods.spec import MIRROR
from kvstore_kube.kube_api.validation.pods.updates import is_mirror
from kvstore_kube.kube_api.volume_claims import claims_of

_OWN_PODS = "pods with spec.nodeName set to itself"
_KUBELET_LABELS = frozenset({
    "kubernetes.io/hostname", "kubernetes.io/os", "kubernetes.io/arch",
    "beta.kubernetes.io/os", "beta.kubernetes.io/arch", "beta.kubernetes.io/instance-type",
    "topology.kubernetes.io/zone", "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/region",
})  # fmt: skip
_KUBELET_SIGNERS = ("kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet")
_RESOURCE_CLAIM_FIELDS = {
    "resourceClaimStatuses": "resource claim statuses",
    "extendedResourceClaimStatus": "extended resource claim status",
    "nodeAllocatableResourceClaimStatuses": "node allocatable resource claim statuses",
}
_VOLUME_CLAIM_FIELDS = {
    "metadata": {"resourceVersion", "managedFields"},
    "status": {"capacity", "conditions", "allocatedResources", "allocatedResourceStatuses"},
}
"""What a node that resizes a volume changes in its claim."""
_SOURCES_OF_OBJECTS = {
    "clusterTrustBundle": "clustertrustbundles",
    "podCertificate": "podcertificates",
    "csi": "csidrivers",
    "glusterfs": "endpoints",
}


class NodeRestriction(Plugin):
    """Applies to nodes whatever their roles. `node_certificates` has the part that is always on."""

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        self._context = context
        self._rbac = rbac
        self._checks: dict[tuple[str, str], Callable[[Attributes, str], Iterator[str]]] = {
            ("", "pods"): self._pod,
            ("", "nodes"): _node,
            ("", "persistentvolumeclaims"): _claim,
            ("", "serviceaccounts"): self._token,
            ("coordination.k8s.io", "leases"): _lease,
            ("storage.k8s.io", "csinodes"): _csi_node,
            ("resource.k8s.io", "resourceslices"): _slice,
            ("certificates.k8s.io", "certificatesigningrequests"): _signing_request,
        }

    async def mutate(self, attributes: Attributes) -> None:
        """Judge the request in this phase, so that a node is not blamed for a webhook's changes."""
        node, resource = node_of(attributes.user), attributes.resource
        if node is None or attributes.is_reinvocation or attributes.operation is Operation.CONNECT:
            return
        why = "" if node else f"could not determine node from user {quoted(attributes.user.name)}"
        if node and (check := self._checks.get((resource.group, resource.plural))):
            why = next(check(attributes, node), "")
        if why:
            raise forbidden(resource.plural, resource.group, attributes.name, why)

    def _pod(self, request: Attributes, node: str) -> Iterator[str]:
        who = f"node {quoted(node)}"
        match request.subresource, request.operation:
            case "", Operation.CREATE:
                yield from self._mirror(request.obj or {}, node)
            case "", Operation.DELETE:
                if not _is_on(request.old, node):
                    yield f"{who} can only delete {_OWN_PODS}"
            case "", _:
                yield f'unexpected operation "UPDATE", {who} can only create and delete mirror pods'
            case "status", _:
                yield from _pod_status(request, node)
            case "eviction", _:
                if not _is_on(self._existing("pods", request.namespace, request.name), node):
                    yield f"node {node} can only evict {_OWN_PODS}"
            case other, _:
                allowed = "only 'status' and 'eviction' are allowed"
                yield f"unexpected pod subresource {quoted(other)}, {allowed}"

    def _mirror(self, pod: JsonObject, node: str) -> Iterator[str]:
        who = f"node {quoted(node)}"
        if not is_mirror(pod):
            yield f'pod does not have "{MIRROR}" annotation, {who} can only create mirror pods'
        if not _is_on(pod, node):
            yield f"{who} can only create {_OWN_PODS}"
        owners = owners_of(pod)
        itself = {"apiVersion": "v1", "kind": "Node", "name": node, "controller": True}
        if len(owners) != 1 or not object_at(owners[0]).items() >= itself.items():
            yield f"{who} can only create pods with a controller owner reference set to itself"
            return
        if owners[0].get("blockOwnerDeletion"):
            yield f"{who} must not set blockOwnerDeletion on an owner reference"
        uid = string_at(self._existing("nodes", "", node), "metadata", "uid")
        if (given := string_at(owners[0], "uid")) != uid:
            yield f"node {node} UID mismatch: expected {given} got {uid}"
        for resource in _referenced(pod):
            yield f"{who} can not create pods that reference {resource}"

    def _token(self, request: Attributes, node: str) -> Iterator[str]:
        if request.subresource != "token":
            return
        bound = object_at(request.obj, "spec", "boundObjectRef")
        if (bound.get("apiVersion"), bound.get("kind")) != ("v1", "Pod") or not bound.get("name"):
            yield "node requested token not bound to a pod"
        if not (uid := string_at(bound, "uid")):
            yield "node requested token with a pod binding without a uid"
        pod = self._existing("pods", request.namespace, string_at(bound, "name"))
        if uid != uid_of(pod):
            yield f"the UID in the bound object reference ({uid}) does not match the UID in record"
        if not _is_on(pod, node):
            yield "node requested token bound to a pod scheduled on a different node"
        audience, *more = list_at(request.obj, "spec", "audiences") or [""]
        if more:
            yield "node may only request 0 or 1 audiences"
        exception = Action(
            verb="request-serviceaccounts-token-audience",
            resource=audience,
            namespace=request.namespace,
            name=request.name,
        )
        if audience not in self._audiences(pod) and not self._rbac.allows(request.user, exception):
            who = request.user.name
            yield f"{who} is not authorized to request tokens for audience {quoted(audience)}"

    def _audiences(self, pod: JsonObject) -> Iterator[str]:
        """Yield the audiences of the tokens that a pod mounts, and that its CSI drivers want."""
        for source in projections_of(object_at(pod, "spec")):
            if "serviceAccountToken" in source:
                yield string_at(source, "serviceAccountToken", "audience")
        volumes = list(list_at(pod, "spec", "volumes"))
        for name in claims_of(pod):
            claim = self._find("persistentvolumeclaims", pod["metadata"]["namespace"], name)
            bound = self._find("persistentvolumes", "", string_at(claim, "spec", "volumeName"))
            volumes.append(object_at(bound, "spec"))
        for volume in volumes:
            name = string_at(volume, "csi", "driver")
            driver = self._find("csidrivers", "", name, "storage.k8s.io")
            for wanted in list_at(driver, "spec", "tokenRequests"):
                yield string_at(wanted, "audience")

    def _find(self, plural: str, namespace: str, name: str, group: str = "") -> JsonObject:
        entry = self._context.find(BY_PLURAL[group, "v1", plural], namespace, name)
        return {} if entry is None else entry.decoded()

    def _existing(self, plural: str, namespace: str, name: str) -> JsonObject:
        if found := self._find(plural, namespace, name):
            return found
        raise not_found(plural, "", name)


def _referenced(pod: JsonObject) -> Iterator[str]:
    yield from (resource for resource, names in references(pod).items() if names)
    spec = object_at(pod, "spec")
    if list_at(spec, "resourceClaims"):
        yield "resourceclaims"
    for source in (*list_at(spec, "volumes"), *projections_of(spec)):
        yield from (resource for kind, resource in _SOURCES_OF_OBJECTS.items() if kind in source)


def _pod_status(request: Attributes, node: str) -> Iterator[str]:
    who = f"node {quoted(node)}"
    if not _is_on(request.old, node):
        yield f"{who} can only update pod status for {_OWN_PODS}"
    if _changed(request, "metadata", "labels"):
        yield f"{who} cannot update labels through pod status"
    for field in sorted(_changed(request, "status") & _RESOURCE_CLAIM_FIELDS.keys()):
        yield f"{who} cannot update {_RESOURCE_CLAIM_FIELDS[field]}"


def _node(request: Attributes, node: str) -> Iterator[str]:
    cannot = f"node {quoted(node)} is not allowed to"
    if not _is_named(request, node):
        yield f"{cannot} modify node {quoted(request.name)}"
    if request.operation is Operation.DELETE:
        return
    changed = _changed(request, "spec") | _changed(request, "metadata")
    if "configSource" in changed and member(request.obj, "spec", "configSource"):
        yield f"{cannot} update configSource to a new non-nil configSource"
    for field in ("taints", "ownerReferences") if request.old else ():
        if field in changed:
            yield f"{cannot} modify {field}"
    if labels := sorted(filter(_is_reserved, _changed(request, "metadata", "labels"))):
        verb = "modify" if request.old else "set the following"
        yield f"{cannot} {verb} labels: {', '.join(labels)}"


def _is_reserved(label: str) -> bool:
    """Whether administrators rely on a node not giving itself the label, to attract pods."""
    domain = f".{label.rpartition('/')[0]}"
    return (
        domain.endswith((".kubernetes.io", ".k8s.io"))
        and not domain.endswith((".kubelet.kubernetes.io", ".node.kubernetes.io"))
        and label not in _KUBELET_LABELS
    )


def _claim(request: Attributes, node: str) -> Iterator[str]:
    if request.subresource != "status":
        yield "may only update PVC status"
    for part, allowed in _VOLUME_CLAIM_FIELDS.items():
        for field in sorted(_changed(request, part) - allowed):
            yield f"node {quoted(node)} is not allowed to update {part}.{field}"


def _lease(request: Attributes, node: str) -> Iterator[str]:
    if request.namespace != LEASE_NAMESPACE:
        yield f'can only access leases in the "{LEASE_NAMESPACE}" system namespace'
    if not _is_named(request, node):
        yield "can only access node lease with the same name as the requesting node"


def _csi_node(request: Attributes, node: str) -> Iterator[str]:
    if not _is_named(request, node):
        yield "can only access CSINode with the same name as the requesting node"


def _slice(request: Attributes, node: str) -> Iterator[str]:
    if not _is_on(request.old or request.obj, node):
        verb = request.operation.value.lower()
        yield f"can only {verb} ResourceSlice with the same NodeName as the requesting node"


def _signing_request(request: Attributes, _: str) -> Iterator[str]:
    spec = object_at(request.obj, "spec")
    if request.old is not None or spec.get("signerName") not in _KUBELET_SIGNERS:
        return
    try:
        if common_names(string_at(spec, "request")) != [request.user.name]:
            yield f"can only create a node CSR with CN={request.user.name}"
    except ValueError as error:
        yield f"unable to parse csr: {error}"


def _is_on(obj: JsonObject | None, node: str) -> bool:
    return string_at(obj, "spec", "nodeName") == node


def _is_named(request: Attributes, node: str) -> bool:
    return request.name == node and not request.is_unnamed


def _changed(request: Attributes, *path: str) -> set[str]:
    """Return the keys that the request adds, changes or removes in the map at `path`."""
    old, new = object_at(request.old, *path), object_at(request.obj, *path)
    return {key for key in old.keys() | new.keys() if old.get(key) != new.get(key)}
