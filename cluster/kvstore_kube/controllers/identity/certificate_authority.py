"""Signs certificate requests, as the built-in signers of Kubernetes do."""

from collections.abc import Collection
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

LIFETIME = timedelta(days=365)
"""The lifetime of a certificate, unless the CSR requests a shorter one."""
_BACKDATE = timedelta(minutes=5)
"""How far NotBefore is backdated, to tolerate clock skew."""
_SHORT = timedelta(hours=8)
"""Below this lifetime, backdating does not move NotAfter earlier."""
_KEY_USAGES = {
    "signing": "digital_signature",
    "digital signature": "digital_signature",
    "content commitment": "content_commitment",
    "key encipherment": "key_encipherment",
    "key agreement": "key_agreement",
    "data encipherment": "data_encipherment",
}
_EXTENDED_USAGES = {
    "server auth": ExtendedKeyUsageOID.SERVER_AUTH,
    "client auth": ExtendedKeyUsageOID.CLIENT_AUTH,
}
_NODES, _NODE = "system:nodes", "system:node:"


class InvalidCa(Exception):
    """The CA certificate or key is unusable."""


class CsrRejected(Exception):
    """The signer rejects a CSR; the message gives the reason."""


class CertificateAuthority:
    """A CA certificate and its private key."""

    def __init__(self, certificate: bytes, key: bytes) -> None:
        try:
            self._certificate = x509.load_pem_x509_certificate(certificate)
            private_key = serialization.load_pem_private_key(key, None)
        except (ValueError, TypeError) as error:
            raise InvalidCa(f"cannot be read: {error}") from error
        kinds = (ec.EllipticCurvePrivateKey, rsa.RSAPrivateKey, ed25519.Ed25519PrivateKey)
        if not isinstance(private_key, kinds):
            raise InvalidCa("the key type cannot sign certificates")
        if private_key.public_key() != self._certificate.public_key():
            raise InvalidCa("the key does not match the certificate")
        self._key = private_key

    def sign(
        self,
        request: x509.CertificateSigningRequest,
        usages: Collection[str],
        *,
        lifetime: timedelta,
        now: datetime,
    ) -> bytes:
        """Issue a PEM certificate. Only the subject, SANs and public key are taken from the CSR.

        Raises:
            CsrRejected: the CA certificate has expired.
        """
        end = self._certificate.not_valid_after_utc
        if now >= end:
            raise CsrRejected(f"the signer has expired: NotAfter={end}")
        until = now + lifetime - (timedelta() if lifetime < _SHORT else _BACKDATE)
        named = {_KEY_USAGES[usage] for usage in usages if usage in _KEY_USAGES}
        extended = [oid for usage, oid in _EXTENDED_USAGES.items() if usage in usages]
        builder = (
            x509.CertificateBuilder()
            .subject_name(request.subject)
            .issuer_name(self._certificate.subject)
            .public_key(request.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - _BACKDATE)
            .not_valid_after(min(until, end))
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()),
                critical=False,
            )
        )
        if named:
            flags = dict.fromkeys((*_KEY_USAGES.values(), "key_cert_sign", "crl_sign"), False)
            flags |= {"encipher_only": False, "decipher_only": False}
            usage = x509.KeyUsage(**(flags | dict.fromkeys(named, True)))
            builder = builder.add_extension(usage, critical=True)
        if extended:
            builder = builder.add_extension(x509.ExtendedKeyUsage(extended), critical=False)
        if names := _alternative_names(request):
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        algorithm = None if isinstance(self._key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
        return builder.sign(self._key, algorithm).public_bytes(serialization.Encoding.PEM)


def lifetime_of(seconds: int | None) -> timedelta:
    """Return a certificate's lifetime, given the CSR's `expirationSeconds`."""
    return LIFETIME if seconds is None else min(timedelta(seconds=seconds), LIFETIME)


def _alternative_names(request: x509.CertificateSigningRequest) -> list[x509.GeneralName]:
    try:
        extension = request.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return []
    return list(extension.value)


def check_client(_: x509.CertificateSigningRequest, usages: Collection[str]) -> None:
    """Validate a CSR for the `kube-apiserver-client` signer.

    Raises:
        CsrRejected: the usages are not those of a client certificate.
    """
    for usage in usages:
        if usage not in ("digital signature", "key encipherment", "client auth"):
            raise CsrRejected(f"invalid usage for client certificate: {usage}")
    if "client auth" not in usages:
        raise CsrRejected("missing required usage for client certificate: client auth")


def check_kubelet_client(request: x509.CertificateSigningRequest, usages: Collection[str]) -> None:
    """Validate a CSR for a kubelet's client certificate.

    Raises:
        CsrRejected: the subject, SANs or usages are not allowed.
    """
    _check_node(request)
    for kind, shown in (
        (x509.DNSName, "DNS"),
        (x509.RFC822Name, "Email"),
        (x509.IPAddress, "IP"),
        (x509.UniformResourceIdentifier, "URI"),
    ):
        if any(isinstance(name, kind) for name in _alternative_names(request)):
            raise CsrRejected(f"{shown} subjectAltNames are not allowed")
    _check_usages(usages, "client auth")


def check_kubelet_server(request: x509.CertificateSigningRequest, usages: Collection[str]) -> None:
    """Validate a CSR for a kubelet's serving certificate.

    Raises:
        CsrRejected: the subject, SANs or usages are not allowed.
    """
    _check_node(request)
    names = _alternative_names(request)
    if not any(isinstance(name, x509.DNSName | x509.IPAddress) for name in names):
        raise CsrRejected("DNS or IP subjectAltName is required")
    for kind, shown in ((x509.RFC822Name, "Email"), (x509.UniformResourceIdentifier, "URI")):
        if any(isinstance(name, kind) for name in names):
            raise CsrRejected(f"{shown} subjectAltNames are not allowed")
    _check_usages(usages, "server auth")


def _check_node(request: x509.CertificateSigningRequest) -> None:
    def values(oid: x509.ObjectIdentifier) -> list[str]:
        return [str(attribute.value) for attribute in request.subject.get_attributes_for_oid(oid)]

    if values(NameOID.ORGANIZATION_NAME) != [_NODES]:
        raise CsrRejected(f"subject organization is not {_NODES}")
    if not "".join(values(NameOID.COMMON_NAME)[-1:]).startswith(_NODE):
        raise CsrRejected(f"subject common name does not begin with {_NODE}")


def _check_usages(usages: Collection[str], purpose: str) -> None:
    """Require exactly the usages that a kubelet needs; `key encipherment` is for RSA keys."""
    needed = {purpose, "digital signature"}
    if set(usages) not in (needed, needed | {"key encipherment"}):
        raise CsrRejected(
            f"usages did not match [{' '.join(sorted({*needed, 'key encipherment'}))}]"
        )


CHECKS = {
    "kubernetes.io/kube-apiserver-client": check_client,
    "kubernetes.io/kube-apiserver-client-kubelet": check_kubelet_client,
    "kubernetes.io/kubelet-serving": check_kubelet_server,
}
"""The validation function of each built-in signer."""


def instant(unix_s: float) -> datetime:
    """Convert a Unix time to a UTC datetime."""
    return datetime.fromtimestamp(unix_s, UTC)
