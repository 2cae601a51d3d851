"""Certificates with arbitrary subjects, serial numbers and extensions, as from other tools."""

import datetime
import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kvstore.server.tls.certificates import Key, KeyPair, revocations
from kvstore.server.tls.contexts import TlsFiles

_DAY = datetime.timedelta(days=1)
_HOSTS = [x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]

CA = x509.BasicConstraints(ca=True, path_length=None)
ENCIPHERMENT_ONLY = x509.KeyUsage(False, False, True, True, False, False, False, False, False)
"""The key usage of the openssl recipe in Kubernetes' manual."""
ANY_USAGE = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE])
SERVER_ONLY = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
CLIENT_ONLY = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
NETSCAPE_SERVER = x509.UnrecognizedExtension(
    x509.ObjectIdentifier("2.16.840.1.113730.1.1"), bytes.fromhex("03020640")
)


@dataclass(frozen=True)
class Issued:
    pair: KeyPair
    chain: bytes
    """The chain that its owner sends: the certificate and intermediate CAs. Empty for a root."""

    @property
    def pem(self) -> bytes:
        return self.pair.certificate.public_bytes(Encoding.PEM)

    def revoking(self, *others: "Issued") -> bytes:
        """Return a revocation list that this CA has signed."""
        serials = [other.pair.certificate.serial_number for other in others]
        now = datetime.datetime.now(datetime.UTC)
        return revocations(self.pair, serials, now=now, days=1).public_bytes(Encoding.PEM)

    def files(self, directory: Path, trusted: Sequence["Issued"], crl: bytes = b"") -> TlsFiles:
        """Write the files of a member that has this certificate."""
        directory.mkdir(exist_ok=True)
        certificate, key, cas, revoked = (directory / name for name in ("pem", "key", "ca", "crl"))
        self.pair.write(certificate, key)
        certificate.write_bytes(self.chain)
        cas.write_bytes(b"".join(ca.pem for ca in trusted))
        revoked.write_bytes(crl)
        return TlsFiles(
            certificate=str(certificate),
            key=str(key),
            trusted_ca=str(cas),
            crl=str(revoked) if crl else "",
        )


def issue(
    names: str,
    by: Issued | None,
    *extensions: x509.ExtensionType,
    serial: int = 0,
    key: Key | None = None,
) -> Issued:
    """Return a certificate without key identifiers; `names` are common names between slashes."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name(
        [x509.NameAttribute(NameOID.COMMON_NAME, name) for name in names.split("/")]
    )
    now = datetime.datetime.now(datetime.UTC)
    builder = x509.CertificateBuilder(
        issuer_name=by.pair.certificate.subject if by else subject,
        subject_name=subject,
        public_key=key.public_key(),
        serial_number=serial or x509.random_serial_number(),
        not_valid_before=now - _DAY,
        not_valid_after=now + 100 * _DAY,
    )
    for extension in (x509.SubjectAlternativeName(_HOSTS), *extensions):
        builder = builder.add_extension(extension, critical=False)
    certificate = builder.sign(by.pair.key if by else key, hashes.SHA256())
    chain = certificate.public_bytes(Encoding.PEM) + by.chain if by else b""
    return Issued(KeyPair(certificate, key), chain)
