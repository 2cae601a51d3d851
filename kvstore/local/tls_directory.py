"""A directory of certificates, stored as `NAME.pem` and `NAME-key.pem`. The CA's name is `ca`.

It also has the CRL, `crl.pem`, and the index of all certificates, `issued.json`. Directories from
earlier releases may lack both.
"""

import fcntl
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kvstore.base.atomic_file import write_atomically
from kvstore.local.tls_index import Issued, TlsIndex

if TYPE_CHECKING:
    from cryptography import x509

    from kvstore.server.tls.certificates import KeyPair, Names

CA_NAME = "ca"
MEMBER_NAME = "member"
UI_NAME = "ui"
"""A local cluster's certificate for `kvstore ui`. It has no common name, because the JSON gateway
rejects one while authentication is enabled."""
PEER_HOST = "localhost"
"""Identifies peers: every member certificate lists this host, and a client certificate lists none.

A common name could not: a client may be given the same one, and a renewal may change it.
"""
_CRL_DAYS = 3650


class TlsDirectory:
    """The certificates of one cluster. Methods raise `click.ClickException` for unusable files."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @property
    def ca(self) -> Path:
        """The path of the CA certificate."""
        return self.pair(CA_NAME)[0]

    @property
    def crl(self) -> Path:
        """The path of the CRL."""
        return self.path / "crl.pem"

    @property
    def index_file(self) -> Path:
        """The path of the index."""
        return self.path / "issued.json"

    @property
    def can_sign(self) -> bool:
        """Whether the CA's private key is here."""
        from kvstore.server.tls.certificates import is_key_of

        return is_key_of(self.pair(CA_NAME)[1], self.ca)

    def pair(self, name: str) -> tuple[Path, Path]:
        """Return the paths of a certificate and its key."""
        return self.path / f"{name}.pem", self.path / f"{name}-key.pem"

    def create_ca(self, *, now: datetime, days: int) -> bool:
        """Create a CA unless one exists; return whether it was created."""
        from kvstore.server.tls.certificates import authority

        if self.ca.exists():
            return False
        if (key := self.pair(CA_NAME)[1]).exists():
            raise click.ClickException(
                f"{key} exists without {self.ca.name}; copy the CA's certificate back, or move "
                "the key away to create a new CA"
            )
        self.path.mkdir(parents=True, exist_ok=True, mode=0o700)
        authority("kvstore CA", now=now, days=days).write(*self.pair(CA_NAME))
        return True

    def issue(
        self, file_name: str, name: str, hosts: Sequence[str], *, now: datetime, days: int
    ) -> None:
        """Issue and record a certificate, replacing any with the same file name."""
        from kvstore.server.tls.certificates import signed

        by = self._signer()
        try:
            made = signed(by, name, list(dict.fromkeys(hosts)), now=now, days=days)
        except (ValueError, OverflowError) as problem:
            raise click.ClickException(
                f"cannot issue a certificate for {name or file_name!r}: {problem}"
            ) from problem
        with self._locked():
            index = self.index()
            index.add(Issued.of(file_name, made.certificate))
            self._write_index(index)  # first, so that no certificate is ever unrecorded
            made.write(*self.pair(file_name))

    def check_client_files(self, name: str) -> None:
        """Check that issuing a certificate to the client `name` replaces only its own files."""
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

    def names(self, file_name: str) -> "Names | None":
        """Return the names in a certificate; None if the file does not exist."""
        from kvstore.server.tls.certificates import names_in

        certificate = self._certificate(file_name)
        return None if certificate is None else names_in(certificate)

    def index(self) -> TlsIndex:
        """Return the stored index, completed from the certificate files and the CRL."""
        from cryptography import x509

        from kvstore.server.tls.certificates import is_ca

        try:
            index = TlsIndex.from_json(self.index_file.read_text())
        except FileNotFoundError:
            index = TlsIndex()
        except ValueError as problem:
            raise click.ClickException(
                f"cannot read {self.index_file} ({problem}); restore it from a copy, or move it "
                "away to forget the certificates that renewals have replaced"
            ) from problem
        for file in sorted(self.path.glob("*.pem")):
            with suppress(OSError, ValueError):  # keys and the CRL have the same suffix
                certificate = x509.load_pem_x509_certificate(file.read_bytes())
                if not is_ca(certificate):
                    index.add(Issued.of(file.stem, certificate, is_adopted=True))
        index.revoked |= self._listed_in_crl()
        return index

    def revoke(self, name: str, *, now: datetime, keeps_current: bool = False) -> list[Issued]:
        """Revoke all certificates of `name`, and return them.

        With `keeps_current`, the one in its file stays valid.
        """
        by = self._signer()
        with self._locked():
            index = self.index()
            entries = index.named(name)
            if not entries:
                raise click.ClickException(
                    f"cannot revoke {name}: no member or client in {self.path} has that name; "
                    "`kvstore tls list` shows them"
                )
            if keeps_current:
                if (current := self._certificate(name)) is None:
                    raise click.ClickException(
                        f"there is no {self.pair(name)[0]} to keep; renew the certificate first"
                    )
                entries = [entry for entry in entries if entry.serial != current.serial_number]
            index.revoked |= {entry.serial for entry in entries}
            self._publish(index, by, now)
        return entries

    def renew_crl(self, *, now: datetime) -> None:
        """Sign the CRL again, or write an empty one, which members need in order to start."""
        by = self._signer()
        with self._locked():
            self._publish(self.index(), by, now)

    def member_flags(self) -> list[str]:
        """Return the member flags for mTLS, which keep clients off the peer port.

        A flag that the directory cannot satisfy is left out: the CRL's if there is none, and the
        peers' host if the member certificate was replaced with one that lacks it.
        """
        certificate, key = self.pair(MEMBER_NAME)
        names = None
        with suppress(click.ClickException):  # the member reports an unreadable certificate
            names = self.names(MEMBER_NAME)
        flags = [
            f"--cert-file={certificate}",
            f"--key-file={key}",
            f"--trusted-ca-file={self.ca}",
            "--client-cert-auth",
            f"--peer-cert-file={certificate}",
            f"--peer-key-file={key}",
            f"--peer-trusted-ca-file={self.ca}",
            "--peer-client-cert-auth",
        ]
        if names is None or PEER_HOST in names.hosts:
            flags.append(f"--peer-cert-allowed-hostname={PEER_HOST}")
        if self.crl.exists():
            flags += [f"--client-crl-file={self.crl}", f"--peer-crl-file={self.crl}"]
        return flags

    def client(self) -> dict[str, str]:
        """Return kvstorectl's TLS settings for the client certificate, by flag name."""
        certificate, key = self.pair("client")
        return {"cacert": str(self.ca), "cert": str(certificate), "key": str(key)}

    def _signer(self) -> "KeyPair":
        from kvstore.server.tls.certificates import KeyPair

        key = self.pair(CA_NAME)[1]
        if not self.ca.exists():
            raise click.ClickException(f"no CA in {self.path}; create one with `kvstore tls init`")
        if not key.exists():
            raise click.ClickException(
                f"this needs the CA's private key, {key}; copy it back from where you keep it"
            )
        try:
            by = KeyPair.read(self.ca, key)
        except (OSError, ValueError, TypeError) as problem:
            raise click.ClickException(f"cannot read {self.ca} and {key}: {problem}") from problem
        if by.key.public_key() != by.certificate.public_key():
            raise click.ClickException(
                f"{key} is not the key of {self.ca}; copy back the key of this cluster's CA"
            )
        return by

    def _certificate(self, file_name: str) -> "x509.Certificate | None":
        from cryptography import x509

        file = self.pair(file_name)[0]
        try:
            return x509.load_pem_x509_certificate(file.read_bytes())
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as problem:
            raise click.ClickException(
                f"cannot read {file} ({problem}); remove it to create a new certificate"
            ) from problem

    def _listed_in_crl(self) -> set[int]:
        from kvstore.server.tls.revocations import lists_in

        try:
            lists = lists_in(self.crl.read_bytes())
        except FileNotFoundError:
            return set()
        except ValueError as problem:
            raise click.ClickException(
                f"{self.crl} is not a CRL ({problem}); restore it from a copy, or move it away "
                f"and run `kvstore tls init`, which rebuilds it from {self.index_file.name}"
            ) from problem
        return {entry.serial_number for crl in lists for entry in crl}

    def _publish(self, index: TlsIndex, by: "KeyPair", now: datetime) -> None:
        """Write the index and the CRL. Each can restore the revocations if the other is lost."""
        from cryptography.hazmat.primitives.serialization import Encoding

        from kvstore.server.tls.certificates import revocations

        crl = revocations(by, sorted(index.revoked), now=now, days=_CRL_DAYS)
        self._write_index(index)
        write_atomically(self.crl, crl.public_bytes(Encoding.PEM))
        self.crl.chmod(0o644)  # members run as another user, whatever the umask is

    def _write_index(self, index: TlsIndex) -> None:
        write_atomically(self.index_file, index.to_json().encode())

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Wait for other commands, which would otherwise overwrite each other's entries."""
        # NFS grants an exclusive lock only on a file that is open for writing.
        with (self.path / ".lock").open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield
