"""Authentication settings: `--auth-token` and related flags."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kvstore.auth.passwords import COST_DEFAULT
from kvstore.auth.problems import TTL_DEFAULT_S, JwtProblem
from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore.base.go_values import duration_s
from kvstore.rpc.tokens import JwtProvider, SimpleTokenProvider, TokenProvider

if TYPE_CHECKING:
    from kvstore.auth.jwt_tokens import JwtKeys

_JWT_OPTIONS = frozenset(("pub-key", "priv-key", "sign-method", "ttl"))


@dataclass(frozen=True, slots=True, kw_only=True)
class AuthSettings:
    """The authentication flags.

    Whether authentication is enabled is replicated state, not a flag.
    """

    token: str = "simple"  # noqa: S105  # a token type, not a secret
    """`simple`, or `jwt` followed by its options."""
    token_ttl_s: float = 300.0
    """How long a simple token stays valid without being used."""
    bcrypt_cost: int = COST_DEFAULT
    trusts_certificates: bool = False
    """Whether the common name (CN) of a client certificate is taken as the user name."""

    def problems(self) -> list[str]:
        """Validate the settings, including the key files, and return all problems."""
        problems = []
        if self.token_ttl_s <= 0:
            problems.append("--auth-token-ttl must be greater than 0")
        try:
            jwt_keys(self)
        except (JwtProblem, OSError) as problem:
            problems.append(f"--auth-token: {problem}")
        return problems


def jwt_keys(settings: AuthSettings) -> "JwtKeys | None":
    """Load the keys that `--auth-token=jwt,...` names; None for simple tokens.

    Raises:
        JwtProblem: the options are invalid.
        OSError: a key file is unreadable.
    """
    kind, *pairs = settings.token.split(",")
    if kind == "simple":
        return None
    if kind != "jwt":
        raise JwtProblem(f'unknown token type "{kind}": simple or jwt')
    from kvstore.auth.jwt_tokens import JwtKeys  # noqa: PLC0415  # slow to import

    options: dict[str, str] = {}
    for pair in pairs:
        name, equals, value = pair.partition("=")
        if not equals or name in options or name not in _JWT_OPTIONS:
            raise JwtProblem(f'invalid option "{name}"')
        options[name] = value
    try:
        ttl_s = duration_s(options["ttl"]) if "ttl" in options else TTL_DEFAULT_S
    except ValueError:
        raise JwtProblem(f'invalid ttl "{options["ttl"]}"') from None
    return JwtKeys(
        options.get("sign-method", ""),
        private_key=_contents(options.get("priv-key")),
        public_key=_contents(options.get("pub-key")),
        ttl_s=ttl_s,
    )


def token_provider(settings: AuthSettings, clock: Clock, entropy: Entropy) -> TokenProvider:
    """Return the token provider for `settings`, which must be valid."""
    keys = jwt_keys(settings)
    if keys is not None:
        return JwtProvider(keys, clock)
    return SimpleTokenProvider(clock, entropy, ttl_s=settings.token_ttl_s)


def _contents(path: str | None) -> bytes | None:
    return Path(path).read_bytes() if path else None
