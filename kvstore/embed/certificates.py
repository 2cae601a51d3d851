"""Derives certificates for mutual TLS from a shared secret.

HKDF turns the secret into the key of a CA, so every node computes the same CA by itself, and signs
a certificate for a new random key. The CA's key is never stored.

A node's never expires. Anyone with the secret can sign new ones anyway, and an end date would only
stop a cluster that has run for years or whose clocks are wrong. To revoke, change the secret.

Nodes of different releases must derive the same CA: its key and its name are a stored format.
"""

import datetime
from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from kvstore.server.tls.certificates import KeyPair, authority, signed

_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_SCALAR_BYTES = 48
"""Longer than the order, so that the reduction has no noticeable bias (FIPS 186-5, A.2.1)."""
_VALID_FROM = datetime.datetime(1970, 1, 1, 0, 5, tzinfo=datetime.UTC)
"""Certificates are backdated by five minutes, and rustls refuses a date before 1970."""
_VALID_DAYS = (datetime.datetime(9999, 12, 31, tzinfo=datetime.UTC) - _VALID_FROM).days


class Port(Enum):
    """Each port has its own CA, so that a client's certificate is not that of a peer."""

    PEER = "peer"
    CLIENT = "client"


class Issued(NamedTuple):
    """The CAs to trust, a certificate and its key, in PEM format."""

    ca: bytes
    certificate: bytes
    key: bytes


def issue(
    secrets: Sequence[str], port: Port, *, hosts: Sequence[str], days: int | None = None
) -> Issued:
    """Issue a certificate under the first secret, and trust those of all of them.

    Without `hosts` it is a client's. It has no common name, and so identifies no user. With
    `days`, it expires.
    """
    authorities = [_authority(secret, port) for secret in secrets]
    now = _VALID_FROM if days is None else datetime.datetime.now(datetime.UTC)
    leaf = signed(authorities[0], "", hosts, now=now, days=days or _VALID_DAYS)
    trusted = b"".join(pair.certificate_pem for pair in authorities)
    return Issued(trusted, leaf.certificate_pem, leaf.key_pem)


def _authority(secret: str, port: Port) -> KeyPair:
    def derived(purpose: str, length: int) -> bytes:
        info = f"kvstore embed v1 {port.value} CA {purpose}".encode()
        return HKDF(hashes.SHA256(), length, salt=None, info=info).derive(secret.encode())

    scalar = int.from_bytes(derived("key", _SCALAR_BYTES)) % (_P256_ORDER - 1) + 1
    key = ec.derive_private_key(scalar, ec.SECP256R1())
    name = f"kvstore {port.value} CA {derived('name', 8).hex()}"
    return authority(name, now=_VALID_FROM, days=_VALID_DAYS, key=key)
