"""What the kinds of certificates.k8s.io share: permissions for signers."""

from kvstore_kube.apiserver.authorization.rbac import Action, Rbac
from kvstore_kube.apiserver.request.user import User


def may_use_signer(rbac: Rbac, user: User, verb: str, signer: str) -> bool:
    """Whether a user may approve, sign or attest for a signer, or for all of its domain."""
    return any(
        rbac.allows(
            user, Action(verb=verb, group="certificates.k8s.io", resource="signers", name=name)
        )
        for name in (signer, f"{signer.partition('/')[0]}/*")
    )
