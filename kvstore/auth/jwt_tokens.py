"""JSON web tokens: claims `username`, `revision` and `exp`, as etcd signs and reads them.

One more claim, which etcd and older releases ignore, ties a token to the password of its login.
"""

from collections import OrderedDict
from typing import NamedTuple, TypeAlias

import jwt
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes, PublicKeyTypes
from cryptography.x509 import load_pem_x509_certificate

from kvstore.auth.identity import Identity
from kvstore.auth.problems import JwtProblem
from kvstore.base.errors import TokensNotIssued

_CERTIFICATE = b"-----BEGIN CERTIFICATE-----"
_STAMP_CLAIM = "kvstore_stamp"
_VERIFIED_MAX = 4096
"""The size of the cache of tokens whose signature has been verified."""

Key: TypeAlias = PrivateKeyTypes | PublicKeyTypes | bytes
METHODS = frozenset(
    [f"{family}{bits}" for family in ("RS", "PS", "ES", "HS") for bits in (256, 384, 512)]
    + ["EdDSA"]
)


class Claims(NamedTuple):
    """What a token with a valid signature says."""

    identity: Identity
    stamp: str | None
    """The stamp of the user's password; None in a token of etcd or of another issuer."""


class JwtKeys:
    """The signing and verification keys of a cluster; all members have the same keys."""

    def __init__(
        self, method: str, *, private_key: bytes | None, public_key: bytes | None, ttl_s: float
    ) -> None:
        """The keys are file contents: PEM, or the shared secret for the HS methods.

        Raises:
            JwtProblem: the method is unknown, or the keys are missing or do not match it.
        """
        if method not in METHODS:
            raise JwtProblem(f"auth: invalid auth signature method {method!r}")
        self._method = method
        self._ttl_s = ttl_s
        self._signing, self._verifying = _keys(method, private_key, public_key)
        self._verified: OrderedDict[str, tuple[Claims, float, float]] = OrderedDict()

    def sign(self, user: Identity, stamp: str, *, now: float) -> str:
        """Return a token for `user`; `now` is a Unix timestamp.

        Raises:
            TokensNotIssued: only the public key is configured.
        """
        if self._signing is None:
            raise TokensNotIssued
        claims = {
            "username": user.name,
            "revision": user.revision,
            "exp": int(now + self._ttl_s),
            _STAMP_CLAIM: stamp,
        }
        return jwt.encode(claims, self._signing, algorithm=self._method)  # type: ignore[arg-type]  # the method fits the key

    def claims_of(self, token: str, *, now: float) -> Claims | None:
        """Return the token's claims, or None if the token is invalid or expired."""
        known = self._verified.get(token)
        if known is None:
            known = self._verify(token)
            if known is None:
                return None
            self._verified[token] = known
            if len(self._verified) > _VERIFIED_MAX:
                self._verified.popitem(last=False)
        claims, not_before, expires = known
        return claims if not_before <= now < expires else None

    def _verify(self, token: str) -> tuple[Claims, float, float] | None:
        """Return the claims of a token, and the start and end of its validity."""
        try:
            claims = jwt.decode(
                token,
                self._verifying,  # type: ignore[arg-type]  # the method fits the key
                algorithms=[self._method],
                options={
                    "verify_exp": False,  # `claims_of` compares the dates itself
                    "verify_nbf": False,
                    "verify_iat": False,
                    "verify_aud": False,
                    "verify_iss": False,
                },
            )
        except jwt.PyJWTError:
            return None
        name, revision = claims.get("username"), claims.get("revision")
        expires, not_before = claims.get("exp", float("inf")), claims.get("nbf", 0)
        stamp = claims.get(_STAMP_CLAIM)
        if (
            not isinstance(name, str)
            or not _is_utf8(name)
            or not isinstance(stamp, str | None)
            or not isinstance(revision, int | float)
            or not isinstance(expires, int | float)
            or not isinstance(not_before, int | float)
        ):
            return None
        identity = Identity(name, max(0, int(revision)))
        return Claims(identity, stamp), float(not_before), float(expires)


def _is_utf8(text: str) -> bool:
    """Whether a JSON string is valid UTF-8, which an unpaired surrogate is not."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def _keys(
    method: str, private_key: bytes | None, public_key: bytes | None
) -> tuple[Key | None, Key]:
    """Return the signing key (None if there is none) and the verification key."""
    if method.startswith("HS"):
        if not private_key:
            raise JwtProblem("auth: missing key data")
        return private_key, private_key
    try:
        signing = (
            serialization.load_pem_private_key(private_key, password=None) if private_key else None
        )
        verifying = _public_key(public_key) if public_key else None
    except (ValueError, TypeError, UnsupportedAlgorithm) as problem:
        raise JwtProblem(f"auth: a key cannot be read: {problem}") from problem
    if signing is None:
        if verifying is None:
            raise JwtProblem("auth: missing key data")
        _check_fit(method, verifying)
        return None, verifying
    derived = signing.public_key()
    if verifying is not None and _encoded(verifying) != _encoded(derived):
        raise JwtProblem("auth: public and private keys don't match")
    _check_fit(method, derived)
    return signing, derived


def _public_key(pem: bytes) -> PublicKeyTypes:
    """Return the public key in a PEM file, which may be a certificate."""
    if _CERTIFICATE in pem:
        return load_pem_x509_certificate(pem).public_key()
    return serialization.load_pem_public_key(pem)


def _check_fit(method: str, key: PublicKeyTypes) -> None:
    try:
        jwt.get_algorithm_by_name(method).prepare_key(key)
    except (jwt.PyJWTError, TypeError, ValueError) as problem:
        raise JwtProblem(f"auth: the key does not fit {method}") from problem


def _encoded(key: PublicKeyTypes) -> bytes:
    return key.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
