"""The two token providers that `--auth-token` can select: `simple` and `jwt`."""

from typing import TYPE_CHECKING, Protocol

from kvstore.auth import AuthStore, Identity
from kvstore.auth.passwords import stamp_of
from kvstore.auth.simple_tokens import draw_prefix, index_of
from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore.base.errors import AuthRevisionOld, TokensNotIssued
from kvstore.member.keyspace import Keyspace

if TYPE_CHECKING:
    from kvstore.auth.jwt_tokens import JwtKeys

_SWEPT_PER_S_MAX = 20_000


class TokenProvider(Protocol):
    """Issues auth tokens and resolves them to users."""

    def identity_of(self, token: str, store: AuthStore) -> Identity | None:
        """Return the user of `token`; None if it is invalid, expired or not applied yet.

        Raises:
            AuthRevisionOld: the token dates from before a change of its user's password.
        """
        ...

    def is_ahead(self, token: str, keyspace: Keyspace) -> bool:
        """Whether `token` can be judged only with entries that `keyspace` has not applied."""
        ...

    def draw_prefix(self) -> str:
        """Return a random prefix that the log index completes; empty for stateless tokens."""
        ...

    def signed(self, user: Identity, password_hash: bytes) -> str:
        """Return a signed, stateless token, which ends with the password that has this hash.

        Raises:
            TokensNotIssued: this member can only verify tokens.
        """
        ...

    def tick(self, store: AuthStore) -> None:
        """Remove expired tokens; called periodically."""
        ...


class SimpleTokenProvider:
    """Random tokens that are replicated to every member; each use resets a token's TTL."""

    def __init__(self, clock: Clock, entropy: Entropy, *, ttl_s: float) -> None:
        self._clock = clock
        self._entropy = entropy
        self._ttl_s = ttl_s
        self._swept_at = clock.monotonic()

    def identity_of(self, token: str, store: AuthStore) -> Identity | None:
        """Return the token's user at the current auth revision; role changes do not revoke it."""
        user = store.tokens.user_of(token, now=self._clock.monotonic(), ttl_s=self._ttl_s)
        return None if user is None else Identity(user, store.revision)

    def is_ahead(self, token: str, keyspace: Keyspace) -> bool:
        """Compare the log index at the end of the token."""
        return (index_of(token) or 0) > keyspace.applied_index

    def draw_prefix(self) -> str:
        """Return 16 random letters."""
        return draw_prefix(self._entropy)

    def signed(self, user: Identity, password_hash: bytes) -> str:
        """Raise TokensNotIssued: simple tokens are assigned through the log."""
        raise TokensNotIssued

    def tick(self, store: AuthStore) -> None:
        """Remove expired tokens; less often if there are many, because that visits each."""
        now = self._clock.monotonic()
        if (now - self._swept_at) * _SWEPT_PER_S_MAX >= len(store.tokens):
            self._swept_at = now
            store.tokens.sweep(now=now, ttl_s=self._ttl_s)


class JwtProvider:
    """Signed JWTs that carry the user name, the auth revision and the stamp of the password."""

    def __init__(self, keys: "JwtKeys", clock: Clock) -> None:
        self._keys = keys
        self._clock = clock

    def identity_of(self, token: str, store: AuthStore) -> Identity | None:
        """Return the token's identity if its signature, its time claims and its stamp are valid.

        The permission checks reject a stale auth revision. But a restore takes that revision back,
        and only the stamp shows that a token is from the history that was abandoned.
        """
        claims = self._keys.claims_of(token, now=self._clock.unix())
        if claims is None:
            return None
        identity, stamp = claims
        if stamp is None:
            return identity
        if stamp == store.password_stamp(identity.name):
            return identity if identity.revision <= store.revision else None
        if identity.revision < store.revision:
            raise AuthRevisionOld
        return None

    def is_ahead(self, token: str, keyspace: Keyspace) -> bool:
        """Compare the auth revision, if there is a stamp to check at that revision."""
        claims = self._keys.claims_of(token, now=self._clock.unix())
        return (
            claims is not None
            and claims.stamp is not None
            and claims.identity.revision > keyspace.tables.auth.revision
        )

    def draw_prefix(self) -> str:
        """Return an empty prefix: JWTs do not go through the log."""
        return ""

    def signed(self, user: Identity, password_hash: bytes) -> str:
        """Return a token for `user`."""
        return self._keys.sign(user, stamp_of(password_hash), now=self._clock.unix())

    def tick(self, store: AuthStore) -> None:
        """Do nothing: JWTs are not stored."""
