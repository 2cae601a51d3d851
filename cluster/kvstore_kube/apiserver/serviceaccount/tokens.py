"""Signs and verifies service account tokens (JWTs)."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from kvstore.base.clock import Clock
from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.serviceaccount.keys import VerificationKey, private_key
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at

if TYPE_CHECKING:
    import jwt
else:
    jwt = LazyModule("jwt")

TOKEN_CHARS_MAX = 64 * 1024
KEY_SET_PATH = "/openid/v1/jwks"
PRIVATE = "kubernetes.io"
"""The private claim that names the service account and the token's bound objects."""


class BadToken(Exception):
    """A token is invalid."""


@dataclass(frozen=True, slots=True)
class Account:
    """The service account that a token identifies, and the objects that the token is bound to."""

    namespace: str
    name: str
    uid: str
    token_id: str = ""
    bound: Mapping[str, Mapping[str, str]] | None = None
    """The name and UID of each bound object, keyed by `pod`, `secret` or `node`."""


class TokenSigner:
    """Issues tokens with one key, issuer and audience, and verifies tokens.

    Tokens from any of `issuers`, and tokens signed with one of the `trusted` keys, are also
    accepted.
    """

    def __init__(
        self,
        key_pem: bytes,
        *,
        issuers: Sequence[str],
        clock: Clock,
        key_set_uri: str = "",
        trusted: Sequence[VerificationKey] = (),
    ) -> None:
        self._key = private_key(key_pem)
        own = VerificationKey.of(self._key.public_key())
        self._algorithm = own.algorithm
        self._trusted = {key.key_id: key for key in (own, *trusted)}
        self._issuers = frozenset(issuers)
        self.issuer = issuers[0]
        self.audience = issuers[0]
        self._key_set_uri = key_set_uri or f"{self.issuer.rstrip('/')}{KEY_SET_PATH}"
        self._clock = clock
        self.key_id = own.key_id

    def sign(
        self, account: Account, *, audiences: Sequence[str], lifetime_s: int
    ) -> tuple[str, int]:
        """Return a token and its expiration as Unix time."""
        now = int(self._clock.unix())
        private: JsonObject = {
            "namespace": account.namespace,
            "serviceaccount": {"name": account.name, "uid": account.uid},
        } | {name: dict(bound) for name, bound in (account.bound or {}).items()}
        claims = {
            "aud": list(audiences) or [self.audience],
            "exp": now + lifetime_s,
            "iat": now,
            "iss": self.issuer,
            "jti": account.token_id,
            PRIVATE: private,
            "nbf": now,
            "sub": f"system:serviceaccount:{account.namespace}:{account.name}",
        }
        token = jwt.encode(claims, self._key, self._algorithm, headers={"kid": self.key_id})
        return token, now + lifetime_s

    def verify(self, token: str, *, audiences: Sequence[str] = ()) -> tuple[Account, list[str]]:
        """Return a token's service account, and those of `audiences` that it is valid for.

        The caller must check that the account and the bound objects still exist.

        Raises:
            BadToken: the token is invalid or expired.
        """
        wanted = list(audiences) or [self.audience]
        if len(token) > TOKEN_CHARS_MAX:
            raise BadToken("the token is too long")
        try:
            key = self._key_of(jwt.get_unverified_header(token))
            claims = jwt.decode(
                token,
                key.public,
                [key.algorithm],
                audience=wanted,
                options={
                    "require": ["exp", "iss", "aud", "sub"],
                    "verify_exp": False,
                    "verify_nbf": False,
                    "verify_iat": False,
                },
            )
        except jwt.PyJWTError as error:
            raise BadToken(str(error)) from error
        if claims["iss"] not in self._issuers:
            raise BadToken("the token has an unknown issuer")
        self._check_time(claims)
        given = claims["aud"] if isinstance(claims["aud"], list) else [claims["aud"]]
        return _account(claims), [audience for audience in wanted if audience in given]

    def _key_of(self, header: Mapping[str, Any]) -> VerificationKey:
        """Return the key that the `kid` header names; without one, the signing key."""
        try:
            return self._trusted[header.get("kid") or self.key_id]
        except KeyError:
            raise BadToken("the token is signed with an unknown key") from None

    def _check_time(self, claims: Mapping[str, Any]) -> None:
        """Check `nbf` and `exp` against the injected clock, which tests control."""
        now = self._clock.unix()
        end, start = claims.get("exp"), claims.get("nbf", 0)
        if not isinstance(end, int) or not isinstance(start, int) or not start <= now < end:
            raise BadToken("the token has expired or is not yet valid")

    def key_set(self) -> JsonObject:
        """Return all keys that verify tokens, as a JSON Web Key Set."""
        return {"keys": [key.to_json() for key in self._trusted.values()]}

    def configuration(self) -> JsonObject:
        """Return the OpenID provider's configuration."""
        return {
            "issuer": self.issuer,
            "jwks_uri": self._key_set_uri,
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": sorted(
                {key.algorithm for key in self._trusted.values()}
            ),
        }


def _account(claims: Mapping[str, Any]) -> Account:
    private = object_at(claims, PRIVATE)
    account = object_at(private, "serviceaccount")
    namespace, name = string_at(private, "namespace"), string_at(account, "name")
    if claims["sub"] != f"system:serviceaccount:{namespace}:{name}" or not name:
        raise BadToken("the token's subject does not match its service account")
    bound: dict[str, Mapping[str, str]] = {
        kind: {"name": string_at(private, kind, "name"), "uid": string_at(private, kind, "uid")}
        for kind in ("pod", "secret", "node")
        if kind in private
    }
    return Account(namespace, name, string_at(account, "uid"), str(claims.get("jti") or ""), bound)
