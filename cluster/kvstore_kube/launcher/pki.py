"""The keys of a local cluster: one authority, the server's certificate, users' certificates.

Certificates have elliptic-curve keys, which are made quickly. Tokens are signed with RSA, and
people's keys are RSA, because every client reads them: fabric8, in Java, needs another library for
others.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID

from kvstore.base.whole_file import write_whole
from kvstore.server.tls.certificates import Key, KeyPair, authority, signed

_DAYS = 3650
_RSA_BITS = 2048


@dataclass(frozen=True, slots=True)
class Pair:
    """A certificate and its key, as PEM."""

    certificate: bytes
    key: bytes


class Authority:
    """The authority that signs the certificates of a cluster."""

    def __init__(self, pair: Pair) -> None:
        self.pair = pair
        key = serialization.load_pem_private_key(pair.key, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise ValueError("the authority's key is not of an elliptic curve")  # noqa: TRY004
        self._own = KeyPair(x509.load_pem_x509_certificate(pair.certificate), key)

    @classmethod
    def make(cls, name: str = "kvstore-kube-ca") -> "Authority":
        """Return a new authority."""
        own = authority(_name(name), now=datetime.now(UTC), days=_DAYS, path_length=None)
        return cls(_in_pem(own))

    def user(
        self, name: str, groups: Sequence[str] = (), *, key: rsa.RSAPrivateKey | None = None
    ) -> Pair:
        """Return the certificate of a user: CN is the name, each O a group.

        Without a `key`, it gets a new elliptic-curve one.
        """
        made = signed(
            self._own, _name(name, groups), [], now=datetime.now(UTC), days=_DAYS, key=key
        )
        return _in_pem(made)

    def server(self, hosts: Sequence[str]) -> Pair:
        """Return the certificate of a server that is reached by these names and addresses."""
        now = datetime.now(UTC)
        return _in_pem(
            signed(self._own, _name(hosts[0]), hosts, now=now, days=_DAYS, is_client=False)
        )


def alone(hosts: Sequence[str]) -> Pair:
    """Return a self-signed certificate for a server without an authority."""
    authority = Authority.make(f"{hosts[0]}-ca")
    server = authority.server(list(dict.fromkeys(hosts)))
    return Pair(server.certificate + authority.pair.certificate, server.key)


def rsa_key() -> rsa.RSAPrivateKey:
    """Return a new RSA key, which takes a while to make."""
    return rsa.generate_private_key(65537, _RSA_BITS)


def kept_rsa_key(path: Path) -> rsa.RSAPrivateKey:
    """Return the RSA key in a file; make it if it is missing."""
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        write_whole(path, _key_pem(rsa_key()), is_secret=True)
    key = serialization.load_pem_private_key(path.read_bytes(), None)
    assert isinstance(key, rsa.RSAPrivateKey), f"nobody else writes {path}"
    return key


def signing_key() -> bytes:
    """Return a new key that signs tokens, as PEM."""
    return _key_pem(rsa_key())


@dataclass(frozen=True, slots=True)
class Files:
    """The files of a cluster's keys and certificates."""

    directory: Path

    @property
    def ca(self) -> Path:
        """The authority's certificate."""
        return self.directory / "ca.crt"

    @property
    def ca_key(self) -> Path:
        """The authority's key."""
        return self.directory / "ca.key"

    @property
    def server(self) -> Path:
        """The API server's certificate."""
        return self.directory / "apiserver.crt"

    @property
    def server_key(self) -> Path:
        """Its key."""
        return self.directory / "apiserver.key"

    @property
    def signing_key(self) -> Path:
        """The key that signs the tokens of service accounts."""
        return self.directory / "service-account.key"


def ensure(directory: Path, hosts: Sequence[str]) -> tuple[Files, Authority]:
    """Return the keys of a cluster; make them the first time."""
    files = Files(directory)
    if not files.signing_key.exists():  # written last
        directory.mkdir(parents=True, exist_ok=True)
        authority = Authority.make()
        server = authority.server(hosts)
        write_whole(files.ca, authority.pair.certificate, is_secret=True)
        write_whole(files.ca_key, authority.pair.key, is_secret=True)
        write_whole(files.server, server.certificate, is_secret=True)
        write_whole(files.server_key, server.key, is_secret=True)
        write_whole(files.signing_key, signing_key(), is_secret=True)
        return files, authority
    return files, Authority(Pair(files.ca.read_bytes(), files.ca_key.read_bytes()))


def _name(name: str, groups: Sequence[str] = ()) -> x509.Name:
    parts = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
    return x509.Name([*parts, x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _in_pem(made: KeyPair) -> Pair:
    return Pair(made.certificate.public_bytes(serialization.Encoding.PEM), _key_pem(made.key))


def _key_pem(key: Key) -> bytes:
    """Return a key as PEM in kubeadm's form, whose first line names the kind of key."""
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
        """What they hold."""
        return Pair(self.certificate.read_bytes(), self.key.read_bytes())


def keep(stem: Path, make: Callable[[], Pair]) -> KeptPair:
    """Return the files `STEM.crt` and `STEM.key`; they are made if one is missing."""
    kept = KeptPair(stem.with_name(f"{stem.name}.crt"), stem.with_name(f"{stem.name}.key"))
    if not (kept.certificate.exists() and kept.key.exists()):
        pair = make()
        write_whole(kept.certificate, pair.certificate, is_secret=True)
        write_whole(kept.key, pair.key, is_secret=True)
    return kept
