"""A directory of certificates, stored as `NAME.pem` and `NAME-key.pem`. The CA's name is `ca`."""

import os
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import click

from kvstore.base.atomic_file import write_atomically

CA_NAME = "ca"
UI_NAME = "ui"
"""A local cluster's certificate for `kvstore ui`. It has no common name, because the JSON gateway
rejects one while authentication is enabled."""


class Names(NamedTuple):
    """A certificate's common name and subject alternative names."""

    common_name: str
    """Empty if the certificate has none."""
    hosts: list[str]


class TlsDirectory:
    """The certificates of one cluster."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @property
    def ca(self) -> Path:
        """The path of the CA certificate."""
        return self.pair(CA_NAME)[0]

    @property
    def crl(self) -> Path:
        """The path of the CRL, which exists only once a certificate has been revoked."""
        return self.path / "crl.pem"

    def pair(self, name: str) -> tuple[Path, Path]:
        """Return the paths of a certificate and its key."""
        return self.path / f"{name}.pem", self.path / f"{name}-key.pem"

    def create_ca(self, *, now: datetime, days: int) -> bool:
        """Create a CA unless one exists; return whether it was created."""
        from kvstore.server.tls.certificates import authority

        if self.ca.exists():
            return False
        self.path.mkdir(parents=True, exist_ok=True, mode=0o700)
        authority("kvstore CA", now=now, days=days).write(*self.pair(CA_NAME))
        return True

    def issue(
        self, file_name: str, name: str, hosts: Sequence[str], *, now: datetime, days: int
    ) -> None:
        """Issue a certificate, replacing any with the same file name.

        Raises:
            click.ClickException: the directory has no CA.
        """
        from kvstore.server.tls.certificates import KeyPair, signed

        try:
            by = KeyPair.read(*self.pair(CA_NAME))
        except (OSError, ValueError, TypeError) as problem:
            raise click.ClickException(
                f"no CA in {self.path} ({problem}); create one with `kvstore tls init`"
            ) from problem
        signed(by, name, list(dict.fromkeys(hosts)), now=now, days=days).write(
            *self.pair(file_name)
        )

    def check_client_files(self, name: str) -> None:
        """Check that issuing a certificate to the client `name` replaces only its own files.

        Raises:
            click.ClickException: one of the two paths holds something else.
        """
        from kvstore.server.tls.certificates import is_client_certificate, is_key_of

        certificate, key = self.pair(name)
        if os.path.lexists(certificate) and not is_client_certificate(certificate, name):
            taken = certificate
        elif os.path.lexists(key) and not is_key_of(key, certificate):
            taken = key
        else:
            return
        raise click.ClickException(
            f"{taken} exists, and does not belong to a client named {name!r}; choose another "
            "name, or move the file away"
        )

    def names(self, file_name: str) -> Names | None:
        """Return the names in a certificate; None if the file does not exist.

        Raises:
            click.ClickException: the certificate cannot be read.
        """
        from cryptography import x509
        from cryptography.x509.oid import NameOID

        file = self.pair(file_name)[0]
        try:
            certificate = x509.load_pem_x509_certificate(file.read_bytes())
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as problem:
            raise click.ClickException(
                f"cannot read the names in {file} ({problem}); remove it to create a new "
                "certificate"
            ) from problem
        common = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        try:
            found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        except x509.ExtensionNotFound:
            hosts = []
        else:
            hosts = [str(name.value) for name in found.value]
        return Names(str(common[-1].value) if common else "", hosts)

    def revoke(self, name: str, *, now: datetime, days: int) -> int:
        """Add a certificate to the CRL, and return the number of revoked certificates.

        Raises:
            click.ClickException: the certificate or the CA is missing or unreadable.
        """
        from cryptography import x509
        from cryptography.hazmat.primitives.serialization import Encoding

        from kvstore.server.tls.certificates import KeyPair, revocations

        try:
            by = KeyPair.read(*self.pair(CA_NAME))
            certificate = x509.load_pem_x509_certificate(self.pair(name)[0].read_bytes())
        except (OSError, ValueError, TypeError) as problem:
            raise click.ClickException(f"cannot revoke {name}: {problem}") from problem
        serials = {certificate.serial_number}
        if self.crl.exists():
            listed = x509.load_pem_x509_crl(self.crl.read_bytes())
            serials |= {revoked.serial_number for revoked in listed}
        made = revocations(by, sorted(serials), now=now, days=days)
        write_atomically(self.crl, made.public_bytes(Encoding.PEM))
        return len(serials)

    def member_flags(self) -> list[str]:
        """Return the member flags that enable mTLS for both clients and peers."""
        certificate, key = self.pair("member")
        return [
            f"--cert-file={certificate}",
            f"--key-file={key}",
            f"--trusted-ca-file={self.ca}",
            "--client-cert-auth",
            f"--peer-cert-file={certificate}",
            f"--peer-key-file={key}",
            f"--peer-trusted-ca-file={self.ca}",
            "--peer-client-cert-auth",
        ]

    def client(self) -> dict[str, str]:
        """Return kvstorectl's TLS settings for the client certificate, by flag name."""
        certificate, key = self.pair("client")
        return {"cacert": str(self.ca), "cert": str(certificate), "key": str(key)}
