"""What the kinds of certificates.k8s.io share: permissions for signers, and PEM text."""

import base64
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from kvstore_kube.apiserver.authorization.rbac import Action, Rbac
from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.request.user import User

if TYPE_CHECKING:
    from cryptography import x509
else:
    x509 = LazyModule("cryptography.x509")


def may_use_signer(rbac: Rbac, user: User, verb: str, signer: str) -> bool:
    """Whether a user may approve, sign or attest for a signer, or for all of its domain."""
    return any(
        rbac.allows(
            user, Action(verb=verb, group="certificates.k8s.io", resource="signers", name=name)
        )
        for name in (signer, f"{signer.partition('/')[0]}/*")
    )


class PemBlock(NamedTuple):
    """One block of PEM text."""

    label: str
    has_headers: bool
    der: bytes

    def certificate(self) -> "x509.Certificate | None":
        """Parse the block and its extensions; None if it is not a certificate."""
        try:
            certificate = x509.load_der_x509_certificate(self.der)
            _ = certificate.extensions
        except (
            ValueError,
            x509.InvalidVersion,
            x509.DuplicateExtension,
            x509.UnsupportedGeneralNameType,
        ):
            return None
        return certificate


def pem_blocks(text: str) -> Iterator[PemBlock]:
    """Yield the well-formed blocks. Like Go, skip all other text."""
    for part in f"\n{text}".split("\n-----BEGIN ")[1:]:
        first, *lines = (line.strip() for line in part.split("\n"))
        if not first.endswith("-----") or f"-----END {first}" not in lines:
            continue
        body = lines[: lines.index(f"-----END {first}")]
        encoded = [line for line in body if ":" not in line]
        try:
            der = base64.b64decode("".join(encoded).replace(" ", ""), validate=True)
        except ValueError:
            continue
        yield PemBlock(first.removesuffix("-----"), len(encoded) < len(body), der)
