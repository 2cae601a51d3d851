"""Generates CA, server, client and self-signed certificates.

Keys are ECDSA P-256, which is as strong as RSA-3072 and much cheaper in a handshake. A server
certificate must list every host at which it is reached, because clients check only the SANs.
"""

import datetime
import ipaddress
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

_CLOCK_SKEW = datetime.timedelta(minutes=5)
"""Certificates are backdated by this much, to tolerate clock skew."""
_ORGANIZATION = "kvstore"

Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


class Names(NamedTuple):
    """A certificate's common name and subject alternative names."""

    common_name: str
    """Empty if the certificate has none."""
    hosts: list[str]


class KeyPair(NamedTuple):
    """A certificate and its key."""

    certificate: x509.Certificate
    key: Key

    @property
    def certificate_pem(self) -> bytes:
        """The certificate in PEM format."""
        return self.certificate.public_bytes(serialization.Encoding.PEM)

    @property
    def key_pem(self) -> bytes:
        """The key in PEM format, unencrypted."""
        return self.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )

    def write(self, certificate_file: Path, key_file: Path) -> None:
        """Write both as PEM files; the key is readable only by its owner."""
        certificate_file.write_bytes(self.certificate_pem)
        descriptor = os.open(key_file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(self.key_pem)

    @classmethod
    def read(cls, certificate_file: Path, key_file: Path) -> "KeyPair":
        """Read the files that `write` created.

        Raises:
            OSError, ValueError: a file is missing or invalid.
        """
        key = serialization.load_pem_private_key(key_file.read_bytes(), password=None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise TypeError(f"{key_file} does not contain an ECDSA key")
        return cls(x509.load_pem_x509_certificate(certificate_file.read_bytes()), key)


def authority(
    name: str | x509.Name,
    *,
    now: datetime.datetime,
    days: int,
    path_length: int | None = 0,
    key: Key | None = None,
) -> KeyPair:
    """Return a root CA; `path_length` limits the depth of intermediate CAs below it.

    A key is generated unless `key` is given.
    """
    key = key or ec.generate_private_key(ec.SECP256R1())
    usage = x509.KeyUsage(
        digital_signature=True, key_cert_sign=True, crl_sign=True,
        content_commitment=False, key_encipherment=False, data_encipherment=False,
        key_agreement=False, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    builder = (
        _builder(_name(name), key, now=now, days=days)
        .issuer_name(_name(name))
        .add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
        .add_extension(usage, critical=True)
    )
    return KeyPair(builder.sign(key, hashes.SHA256()), key)


def signed(  # noqa: PLR0913  # the fields of a certificate
    by: KeyPair,
    name: str | x509.Name,
    hosts: Sequence[str],
    *,
    now: datetime.datetime,
    days: int,
    is_client: bool = True,
    key: Key | None = None,
) -> KeyPair:
    """Issue a certificate for `name`, signed by the CA `by`.

    Without `hosts` it is a client certificate. With `hosts` it is a server certificate, and a
    client certificate too unless `is_client` is False. An empty `name` omits the common name, so
    the certificate identifies no user. A key is generated unless `key` is given.
    """
    key = key or ec.generate_private_key(ec.SECP256R1())
    builder = (
        _leaf(_name(name), key, hosts, now=now, days=days, is_client=is_client)
        .issuer_name(by.certificate.subject)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(by.key.public_key()), critical=False
        )
    )
    return KeyPair(builder.sign(by.key, hashes.SHA256()), key)


def self_signed(hosts: Sequence[str], *, now: datetime.datetime, days: int) -> KeyPair:
    """Return a self-signed certificate, which provides encryption but no authentication."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name(_ORGANIZATION)
    builder = _leaf(name, key, hosts, now=now, days=days).issuer_name(name)
    return KeyPair(builder.sign(key, hashes.SHA256()), key)


def revocations(
    by: KeyPair, serials: Sequence[int], *, now: datetime.datetime, days: int
) -> x509.CertificateRevocationList:
    """Return a CRL, signed by the CA `by`, that revokes these serial numbers."""
    builder = (
        x509.CertificateRevocationListBuilder()
        .issuer_name(by.certificate.subject)
        .last_update(now - _CLOCK_SKEW)
        .next_update(now + datetime.timedelta(days=days))
    )
    for serial in serials:
        revoked = x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(now)
        builder = builder.add_revoked_certificate(revoked.build())
    return builder.sign(by.key, hashes.SHA256())


def names_in(certificate: x509.Certificate) -> Names:
    """Return the names in a certificate; of several common names, the last."""
    common = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        hosts = []
    else:
        hosts = [str(name.value) for name in extension.value]
    return Names(str(common[-1].value) if common else "", hosts)


def is_ca(certificate: x509.Certificate) -> bool:
    """Whether a certificate may sign others."""
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return False


def is_client_certificate(file: Path, name: str) -> bool:
    """Whether `file` is readable, and holds a client's certificate for `name` or for no name."""
    try:
        certificate = x509.load_pem_x509_certificate(file.read_bytes())
        usage = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except (OSError, ValueError, x509.ExtensionNotFound):
        return False
    is_named = names_in(certificate).common_name in (name, "")
    return is_named and list(usage) == [ExtendedKeyUsageOID.CLIENT_AUTH]


def is_key_of(key_file: Path, certificate_file: Path) -> bool:
    """Whether both files are readable, and the first holds the private key of the second."""
    try:
        pair = KeyPair.read(certificate_file, key_file)
    except (OSError, ValueError, TypeError):
        return False
    return pair.key.public_key() == pair.certificate.public_key()


def _leaf(  # noqa: PLR0913  # the fields of a certificate
    name: x509.Name,
    key: Key,
    hosts: Sequence[str],
    *,
    now: datetime.datetime,
    days: int,
    is_client: bool = True,
) -> x509.CertificateBuilder:
    usage = [ExtendedKeyUsageOID.CLIENT_AUTH] if is_client else []
    builder = _builder(name, key, now=now, days=days)
    if hosts:
        usage.insert(0, ExtendedKeyUsageOID.SERVER_AUTH)
        names = x509.SubjectAlternativeName([_alternative(host) for host in hosts])
        builder = builder.add_extension(names, critical=False)
    return builder.add_extension(
        x509.BasicConstraints(ca=False, path_length=None), critical=True
    ).add_extension(x509.ExtendedKeyUsage(usage), critical=False)


def _builder(
    name: x509.Name, key: Key, *, now: datetime.datetime, days: int
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(now + datetime.timedelta(days=days))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _name(common_name: str | x509.Name) -> x509.Name:
    if isinstance(common_name, x509.Name):
        return common_name
    organization = x509.NameAttribute(NameOID.ORGANIZATION_NAME, _ORGANIZATION)
    if not common_name:
        return x509.Name([organization])
    return x509.Name([organization, x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _alternative(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
