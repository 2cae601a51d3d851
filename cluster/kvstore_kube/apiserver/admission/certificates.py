"""Admission for certificates.k8s.io: signer permissions and subject restrictions."""

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.registry.strategies.certificates import organizations
from kvstore_kube.apiserver.registry.strategies.signers import may_use_signer
from kvstore_kube.apiserver.request.user import MASTERS
from kvstore_kube.kube_api.errors import ApiError, forbidden
from kvstore_kube.kube_api.objects import member, object_at, quoted, string_at

GROUP = "certificates.k8s.io"
CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"


class CertificateRequests(Plugin):
    """Certificate{Approval,Signing,SubjectRestriction} and ClusterTrustBundleAttest in one."""

    def __init__(self, rbac: Rbac) -> None:
        self._rbac = rbac

    async def validate(self, attributes: Attributes) -> None:
        """Reject approval or signing without permission on the signer, and system:masters CSRs."""
        resource = attributes.resource
        if (resource.group, resource.plural) == (GROUP, "clustertrustbundles"):
            self._check_attestation(attributes)
        if (resource.group, resource.plural) != (GROUP, "certificatesigningrequests"):
            return
        if attributes.operation is Operation.CREATE:
            _check_subject(attributes)
        elif attributes.operation is Operation.UPDATE:
            if attributes.subresource == "approval":
                self._check_signer(attributes, "approve")
            elif _is_signed(attributes):
                self._check_signer(attributes, "sign")

    def _check_signer(self, attributes: Attributes, verb: str) -> None:
        signer = string_at(attributes.old, "spec", "signerName")
        if not may_use_signer(self._rbac, attributes.user, verb, signer):
            why = f"user not permitted to {verb} requests with signerName {quoted(signer)}"
            raise _forbidden(attributes, why)

    def _check_attestation(self, attributes: Attributes) -> None:
        signer = string_at(attributes.obj, "spec", "signerName")
        if not signer or _attested(attributes.obj) == _attested(attributes.old):
            return
        if not may_use_signer(self._rbac, attributes.user, "attest", signer):
            why = f"user not permitted to attest for signerName {quoted(signer)}"
            raise _forbidden(attributes, why)


def _attested(bundle: object) -> list[object]:
    """Return what a user can write in a bundle, except for what the garbage collector changes."""
    paths = (("spec",), ("metadata", "labels"), ("metadata", "annotations"))
    return [member(bundle, *path) for path in paths]


def _check_subject(attributes: Attributes) -> None:
    spec = object_at(attributes.obj, "spec")
    if string_at(spec, "signerName") != CLIENT_SIGNER:
        return
    if MASTERS in organizations(string_at(spec, "request")):
        why = f"use of {CLIENT_SIGNER} signer with {MASTERS} group is not allowed"
        raise _forbidden(attributes, why)


def _is_signed(attributes: Attributes) -> bool:
    """Whether the certificate or a condition changes; only /status allows that."""
    return any(
        member(attributes.obj, "status", part) != member(attributes.old, "status", part)
        for part in ("certificate", "conditions")
    )


def _forbidden(attributes: Attributes, why: str) -> ApiError:
    return forbidden(attributes.resource.plural, GROUP, attributes.name, why)
