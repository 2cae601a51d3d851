"""Admission for a node's PodCertificateRequests, whose signers trust the identity in them."""

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.authorization.rbac import Action, Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.request.user import node_of
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import forbidden
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, quoted, string_at
from kvstore_kube.kube_api.validation.pods.updates import is_mirror

_REQUESTS = ("certificates.k8s.io", "podcertificaterequests")
_HOLDERS = {"node": "nodes", "pod": "pods", "serviceAccount": "serviceaccounts"}


class NodeCertificateRequests(Plugin):
    """The part of NodeRestriction that lets a node request only what its own pods mount.

    It is always on, because every node may create these requests.
    """

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        self._context = context
        self._rbac = rbac

    async def validate(self, attributes: Attributes) -> None:
        """Reject a node's request for another node, pod, service account or signer."""
        resource, user = attributes.resource, attributes.user
        if (resource.group, resource.plural) != _REQUESTS:
            return
        if (node := node_of(user)) is None:
            return
        if why := self._why_forbidden(attributes, node):
            raise forbidden(resource.plural, resource.group, attributes.name, why)

    def _why_forbidden(self, attributes: Attributes, node: str) -> str:
        if attributes.operation is not Operation.CREATE:
            return f"unexpected operation {attributes.operation.value}"
        spec = object_at(attributes.obj, "spec")
        if (named := string_at(spec, "nodeName")) != node:
            return (
                f"PodCertificateRequest.Spec.NodeName={quoted(named)}, which is not the requesting"
                f" node {quoted(node)}"
            )
        found = {}
        for holder, plural in _HOLDERS.items():
            name, uid = string_at(spec, f"{holder}Name"), string_at(spec, f"{holder}UID")
            namespace = "" if holder == "node" else attributes.namespace
            entry = self._context.find(BY_PLURAL["", "v1", plural], namespace, name)
            found[holder] = {} if entry is None else entry.decoded()
            if entry is None or string_at(found[holder], "metadata", "uid") != uid:
                return f"there is no {holder} {quoted(name)} with the UID {quoted(uid)}"
        return self._why_not_for(found["pod"], attributes)

    def _why_not_for(self, pod: JsonObject, attributes: Attributes) -> str:
        spec = object_at(attributes.obj, "spec")
        node, account, signer = (
            string_at(spec, name) for name in ("nodeName", "serviceAccountName", "signerName")
        )
        name = quoted(f"{attributes.namespace}/{string_at(spec, 'podName')}")
        if string_at(pod, "spec", "nodeName") != node:
            return (
                f"pod {name} is not running on node {quoted(node)} named in the"
                " PodCertificateRequest"
            )
        if is_mirror(pod):
            return f"pod {name} is a mirror pod"
        if (own := string_at(pod, "spec", "serviceAccountName")) != account:
            return (
                f"PodCertificateRequest for pod {name} contains serviceAccountName"
                f" ({quoted(account)}) that differs from running pod ({quoted(own)})"
            )
        is_mounted = any(
            string_at(source, "podCertificate", "signerName") == signer
            for volume in list_at(pod, "spec", "volumes")
            for source in list_at(volume, "projected", "sources")
        )
        exception = Action(
            verb="request-serviceaccounts-podcertificate-signer",
            group=attributes.resource.group,
            resource=signer.replace("/", ":"),  # a slash would name a subresource
            namespace=attributes.namespace,
            name=account,
        )
        if is_mounted or self._rbac.allows(attributes.user, exception):
            return ""
        return (
            f"pod {name} does not mount a podCertificate projected volume for signer"
            f" {quoted(signer)}"
        )
