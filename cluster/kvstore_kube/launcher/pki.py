"""The PKI of a local cluster: a CA, the server's certificate, and client certificates.

Certificates use elliptic-curve keys, which are fast to generate. The token signing key and the keys
of human users are RSA, which every client supports: fabric8 (Java) needs an extra library for EC.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID

from kvstore.base.atomic_file import write_atomically
from kvstore.server.tls.certificates import Key, KeyPair, authority, signed

_DAYS = 3650
_RSA_BITS = 2048


@dataclass(frozen=True, slots=True)
class Pair:
    """A certificate and its key, as PEM."""

    certificate: bytes
    key: bytes


class Authority:
    """The CA that signs a cluster's certificates."""

    def __init__(self, pair: Pair) -> None:
        self.pair = pair
        key = serialization.load_pem_private_key(pair.key, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise ValueError("the CA key is not an elliptic-curve key")  # noqa: TRY004
        self._own = KeyPair(x509.load_pem_x509_certificate(pair.certificate), key)

    @classmethod
    def make(cls, name: str = "kvstore-kube-ca") -> "Authority":
        """Generate a new CA."""
        own = authority(_name(name), now=datetime.now(UTC), days=_DAYS, path_length=None)
        return cls(_in_pem(own))

    def user(
        self, name: str, groups: Sequence[str] = (), *, key: rsa.RSAPrivateKey | None = None
    ) -> Pair:
        """Issue a client certificate: the CN is the user name, and each O is a group.

        Without `key`, a new elliptic-curve key is generated.
        """
        made = signed(
            self._own, _name(name, groups), [], now=datetime.now(UTC), days=_DAYS, key=key
        )
        return _in_pem(made)

    def server(self, hosts: Sequence[str]) -> Pair:
        """Issue a server certificate for these host names and IP addresses."""
        now = datetime.now(UTC)
        return _in_pem(
            signed(self._own, _name(hosts[0]), hosts, now=now, days=_DAYS, is_client=False)
        )


def self_signed(hosts: Sequence[str]) -> Pair:
    """Return a server certificate, chained to a throwaway CA of its own."""
    ca = Authority.make(f"{hosts[0]}-ca")
    server = ca.server(list(dict.fromkeys(hosts)))
    return Pair(server.certificate + ca.pair.certificate, server.key)


def rsa_key() -> rsa.RSAPrivateKey:
    """Generate an RSA key, which is slow."""
    return rsa.generate_private_key(65537, _RSA_BITS)


def kept_rsa_key(path: Path) -> rsa.RSAPrivateKey:
    """Load the RSA key from a file, generating the file if it is missing."""
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, _key_pem(rsa_key()), is_secret=True)
    key = serialization.load_pem_private_key(path.read_bytes(), None)
    assert isinstance(key, rsa.RSAPrivateKey), f"{path} holds an RSA key"
    return key


def signing_key() -> bytes:
    """Generate a PEM key for signing service account tokens."""
    return _key_pem(rsa_key())


@dataclass(frozen=True, slots=True)
class Files:
    """The files of a cluster's keys and certificates."""

    directory: Path

    @property
    def ca(self) -> Path:
        """The CA certificate."""
        return self.directory / "ca.crt"

    @property
    def ca_key(self) -> Path:
        """The CA's private key."""
        return self.directory / "ca.key"

    @property
    def server(self) -> Path:
        """The API server's certificate."""
        return self.directory / "apiserver.crt"

    @property
    def server_key(self) -> Path:
        """The API server's private key."""
        return self.directory / "apiserver.key"

    @property
    def signing_key(self) -> Path:
        """The key that signs the tokens of service accounts."""
        return self.directory / "service-account.key"


def ensure(directory: Path, hosts: Sequence[str]) -> tuple[Files, Authority]:
    """Return a cluster's key files and CA, generating them on first use."""
    files = Files(directory)
    if not files.signing_key.exists():  # written last
        directory.mkdir(parents=True, exist_ok=True)
        ca = Authority.make()
        server = ca.server(hosts)
        write_atomically(files.ca, ca.pair.certificate, is_secret=True)
        write_atomically(files.ca_key, ca.pair.key, is_secret=True)
        write_atomically(files.server, server.certificate, is_secret=True)
        write_atomically(files.server_key, server.key, is_secret=True)
        write_atomically(files.signing_key, signing_key(), is_secret=True)
        return files, ca
    return files, Authority(Pair(files.ca.read_bytes(), files.ca_key.read_bytes()))


def _name(name: str, groups: Sequence[str] = ()) -> x509.Name:
    parts = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
    return x509.Name([*parts, x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _in_pem(made: KeyPair) -> Pair:
    return Pair(made.certificate.public_bytes(serialization.Encoding.PEM), _key_pem(made.key))


def _key_pem(key: Key) -> bytes:
    """Encode a key as traditional OpenSSL PEM, as kubeadm does."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )


@dataclass(frozen=True, slots=True)
class KeptPair:
    """The files of a certificate and its key."""

    certificate: Path
    key: Path

    @property
    def pair(self) -> Pair:
        """The contents of the files."""
        return Pair(self.certificate.read_bytes(), self.key.read_bytes())


def keep(stem: Path, make: Callable[[], Pair]) -> KeptPair:
    """Return the files `STEM.crt` and `STEM.key`, generating both if either is missing."""
    kept = KeptPair(stem.with_name(f"{stem.name}.crt"), stem.with_name(f"{stem.name}.key"))
    if not (kept.certificate.exists() and kept.key.exists()):
        pair = make()
        write_atomically(kept.certificate, pair.certificate, is_secret=True)
        write_atomically(kept.key, pair.key, is_secret=True)
    return kept
