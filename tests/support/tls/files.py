"""A set of valid and invalid certificates for a test."""

import datetime
import ssl
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from kvstore.base.trust import client_context
from kvstore.server.tls.certificates import KeyPair, authority, revocations, signed

HOSTS = ("localhost", "127.0.0.1")
MEMBER = "member"
GOOD_HOST = "client.example"
DAY = datetime.timedelta(days=1)


def vouched_for(pair: KeyPair, *, by: KeyPair) -> KeyPair:
    """Return the same identity and key, with a certificate signed by `by`."""
    old = pair.certificate
    new = x509.CertificateBuilder(
        issuer_name=by.certificate.subject,
        subject_name=old.subject,
        public_key=old.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=old.not_valid_before_utc,
        not_valid_after=old.not_valid_after_utc,
        extensions=list(old.extensions),
    )
    return KeyPair(new.sign(by.key, hashes.SHA256()), pair.key)


def released_directory(directory: Path, *clients: str) -> None:
    """Write what `kvstore tls init` and `tls client` once did: no CRL, and no index."""
    now = datetime.datetime.now(datetime.UTC)
    ca = authority("kvstore CA", now=now, days=3650)
    pairs = {"ca": ca, MEMBER: signed(ca, MEMBER, [*HOSTS, "::1"], now=now, days=365)}
    pairs |= {name: signed(ca, name, [], now=now, days=365) for name in ("client", *clients)}
    directory.mkdir(parents=True, exist_ok=True)
    for name, pair in pairs.items():
        pair.write(directory / f"{name}.pem", directory / f"{name}-key.pem")


class TlsFiles:
    """`<name>.pem` and `<name>-key.pem` in a directory; `ca` signs all but `foreign`.

    `ca` is an intermediate CA whose root certificate is not available to any party.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.now = datetime.datetime.now(datetime.UTC)
        root = authority("root", now=self.now, days=10)
        self.ca = vouched_for(authority("ca", now=self.now, days=10), by=root)
        self._write("ca", self.ca)
        foreign_ca = authority("foreign", now=self.now, days=10)
        self._write("foreign-ca", foreign_ca)
        self.make(MEMBER, MEMBER, [*HOSTS, GOOD_HOST])
        self.make("client", MEMBER, [*HOSTS, GOOD_HOST])
        self.revoked = self.make("revoked", MEMBER, [*HOSTS, GOOD_HOST])
        self.make("wrong-name", "somebody", [*HOSTS, "other.example"])
        long_ago = self.now - 30 * DAY
        expired = signed(self.ca, MEMBER, [*HOSTS, GOOD_HOST], now=long_ago, days=1)
        self._write("expired", expired)
        self._write(
            "foreign",
            signed(foreign_ca, MEMBER, [*HOSTS, GOOD_HOST], now=self.now, days=1),
        )
        self.revoke(self.revoked)

    def make(self, file_name: str, name: str, hosts: list[str]) -> KeyPair:
        """Issue a certificate, replacing any existing one of that file name."""
        pair = signed(self.ca, name, hosts, now=self.now, days=5)
        self._write(file_name, pair)
        return pair

    def revoke(self, *pairs: KeyPair) -> None:
        """Write the CRL."""
        serials = [pair.certificate.serial_number for pair in pairs]
        crl = revocations(self.ca, serials, now=self.now, days=5)
        (self.directory / "crl.pem").write_bytes(crl.public_bytes(Encoding.PEM))
        (self.directory / "crl.der").write_bytes(crl.public_bytes(Encoding.DER))  # etcd needs DER

    def path(self, name: str) -> str:
        """Return the path of a certificate."""
        return str(self.directory / f"{name}.pem")

    def pair(self, name: str) -> tuple[str, str]:
        """Return the paths of a certificate and its key."""
        return self.path(name), self.path(f"{name}-key")

    def client_context(self, name: str = "client") -> ssl.SSLContext:
        """Return the TLS context of a client with this certificate."""
        context = client_context(file=self.path("ca"))
        context.load_cert_chain(*self.pair(name))
        context.set_alpn_protocols(["h2"])
        return context

    def server_flags(self) -> list[str]:
        """Return the flags for mTLS with clients and peers, with CRLs and allowed names."""
        certificate, key = self.pair(MEMBER)
        return [
            f"--cert-file={certificate}",
            f"--key-file={key}",
            f"--trusted-ca-file={self.path('ca')}",
            "--client-cert-auth",
            f"--client-crl-file={self.directory / 'crl.der'}",
            f"--client-cert-allowed-hostname={GOOD_HOST}",
            f"--peer-cert-file={certificate}",
            f"--peer-key-file={key}",
            f"--peer-trusted-ca-file={self.path('ca')}",
            "--peer-client-cert-auth",
            f"--peer-crl-file={self.directory / 'crl.der'}",
            f"--peer-cert-allowed-cn={MEMBER}",
        ]

    def _write(self, name: str, pair: KeyPair) -> None:
        certificate, key = self.pair(name)
        pair.write(Path(certificate), Path(key))
