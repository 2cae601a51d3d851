"""The two token providers that `--auth-token` can select: `simple` and `jwt`."""

from typing import TYPE_CHECKING, Protocol

from kvstore.auth import AuthStore, Identity
from kvstore.auth.simple_tokens import draw_prefix, index_of
from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore.base.errors import TokensNotIssued

if TYPE_CHECKING:
    from kvstore.auth.jwt_tokens import JwtKeys


class TokenProvider(Protocol):
    """Issues auth tokens and resolves them to users."""

    def identity_of(self, token: str, store: AuthStore) -> Identity | None:
        """Return the user of `token`; None if it is invalid, expired or not applied yet."""
        ...

    def assigned_at(self, token: str) -> int:
        """Return the log index at which `token` was assigned; 0 for stateless tokens."""
        ...

    def draw_prefix(self) -> str:
        """Return a random prefix that the log index completes; empty for stateless tokens."""
        ...

    def signed(self, user: Identity) -> str:
        """Return a signed, stateless token.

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

    def identity_of(self, token: str, store: AuthStore) -> Identity | None:
        """Return the token's user at the current auth revision; role changes do not revoke it."""
        user = store.tokens.user_of(token, now=self._clock.monotonic(), ttl_s=self._ttl_s)
        return None if user is None else Identity(user, store.revision)

    def assigned_at(self, token: str) -> int:
        """Return the log index at the end of the token."""
        return index_of(token) or 0

    def draw_prefix(self) -> str:
        """Return 16 random letters."""
        return draw_prefix(self._entropy)

    def signed(self, user: Identity) -> str:
        """Raise TokensNotIssued: simple tokens are assigned through the log."""
        raise TokensNotIssued

    def tick(self, store: AuthStore) -> None:
        """Remove expired tokens."""
        store.tokens.sweep(now=self._clock.monotonic(), ttl_s=self._ttl_s)


class JwtProvider:
    """Signed JWTs that carry the user name and the auth revision."""

    def __init__(self, keys: "JwtKeys", clock: Clock) -> None:
        self._keys = keys
        self._clock = clock

    def identity_of(self, token: str, store: AuthStore) -> Identity | None:
        """Return the token's identity if its signature and time claims are valid."""
        del store  # a stale auth revision is rejected by the permission checks
        return self._keys.identity_of(token, now=self._clock.unix())

    def assigned_at(self, token: str) -> int:
        """Return 0: verifying a JWT needs only the key."""
        del token
        return 0

    def draw_prefix(self) -> str:
        """Return an empty prefix: JWTs do not go through the log."""
        return ""

    def signed(self, user: Identity) -> str:
        """Return a token for `user`."""
        return self._keys.sign(user, now=self._clock.unix())

    def tick(self, store: AuthStore) -> None:
        """Do nothing: JWTs are not stored."""
