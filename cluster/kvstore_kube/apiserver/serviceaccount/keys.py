"""Reads the keys that sign and verify service account tokens.

As in kube-apiserver, these are RSA or ECDSA private keys, public keys or certificates.
"""

import base64
import hashlib
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ec import (
    SECP256R1,
    SECP384R1,
    SECP521R1,
    EllipticCurvePrivateKey,
    EllipticCurvePublicKey,
)
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey

from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.kube_api.objects import JsonObject

if TYPE_CHECKING:
    from cryptography import x509
else:
    x509 = LazyModule("cryptography.x509")

PrivateKey = RSAPrivateKey | EllipticCurvePrivateKey
PublicKey = RSAPublicKey | EllipticCurvePublicKey

_CURVES = {SECP256R1.name: "256", SECP384R1.name: "384", SECP521R1.name: "521"}
_ALGORITHMS = {"256": "ES256", "384": "ES384", "521": "ES512"}
_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----.*?-----END \1-----", re.DOTALL)


@dataclass(frozen=True, slots=True)
class VerificationKey:
    """A public key that verifies tokens."""

    public: PublicKey
    algorithm: str
    """The JWS algorithm: `RS256`, `ES256`, `ES384` or `ES512`."""
    key_id: str
    """The `kid` header of the tokens that this key verifies."""

    @classmethod
    def of(cls, public: object) -> "VerificationKey":
        """Wrap a public key.

        Raises:
            ValueError: the key type is not supported.
        """
        if isinstance(public, RSAPublicKey):
            algorithm = "RS256"
        elif isinstance(public, EllipticCurvePublicKey) and public.curve.name in _CURVES:
            algorithm = _ALGORITHMS[_CURVES[public.curve.name]]
        else:
            raise ValueError("the key must be RSA, or ECDSA on curve P-256, P-384 or P-521")
        der = public.public_bytes(
            serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
        )
        return cls(public, algorithm, _base64(hashlib.sha256(der).digest()))

    def to_json(self) -> JsonObject:
        """Return the key as a JSON Web Key."""
        head = {"use": "sig", "kid": self.key_id, "alg": self.algorithm}
        if isinstance(self.public, RSAPublicKey):
            rsa = self.public.public_numbers()
            return head | {"kty": "RSA", "n": _unsigned(rsa.n), "e": _unsigned(rsa.e)}
        point, size = self.public.public_numbers(), (self.public.key_size + 7) // 8
        return head | {
            "kty": "EC",
            "crv": f"P-{_CURVES[self.public.curve.name]}",
            "x": _base64(point.x.to_bytes(size, "big")),
            "y": _base64(point.y.to_bytes(size, "big")),
        }


def private_key(pem: bytes) -> PrivateKey:
    """Read the token signing key.

    Raises:
        ValueError: there is no private key, or its type is not supported.
    """
    # Skip the slow RSA primality check: an attacker who can change the file could just as well put
    # a valid key there.
    key = serialization.load_pem_private_key(pem, None, unsafe_skip_rsa_key_validation=True)
    if not isinstance(key, PrivateKey):
        raise ValueError("the signing key must be RSA or ECDSA")  # noqa: TRY004  the file is wrong
    return key


def verification_keys(pem: bytes) -> Sequence[VerificationKey]:
    """Return the public key of every private key, public key and certificate in a PEM file.

    Raises:
        ValueError: the file has no key, or a key of an unsupported type.
    """
    found = [VerificationKey.of(_public(match[1], match[0])) for match in _BLOCK.finditer(pem)]
    if not found:
        raise ValueError("no PEM key or certificate found")
    return found


def _public(title: bytes, block: bytes) -> object:
    if title == b"CERTIFICATE":
        return x509.load_pem_x509_certificate(block).public_key()
    if title.endswith(b"PRIVATE KEY"):
        return private_key(block).public_key()
    return serialization.load_pem_public_key(block)


def _unsigned(number: int) -> str:
    return _base64(number.to_bytes((number.bit_length() + 7) // 8, "big"))


def _base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()
