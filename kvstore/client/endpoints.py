"""Chooses the endpoint for each call, and decides what to do when one fails. Pure.

`Rotation` is shared by all calls of a client: it stays with the endpoint that works and moves on
when one fails. `Attempts` follows one call until it ends. The rules are those of etcd's Go client,
but stricter: a call that may have changed something is repeated only if it was never sent, or if
the server refused it before looking at it (a stale token).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from kvstore.base import errors
from kvstore.base.clock import Clock
from kvstore.base.errors import Code
from kvstore.client.calls import Effect
from kvstore.client.errors import (
    Failed,
    error_of,
    server_is_distrusted,
    token_is_stale,
    was_never_sent,
)

Metadata = tuple[tuple[str, str | bytes], ...]
"""The headers of a call."""
Credentials = tuple[str, str] | str | None
"""A name and a password to get tokens with; or a token; or nothing."""
PAUSE_S_MIN = 0.025
PAUSE_S_MAX = 1.0
TOKEN_RENEWALS_MAX = 8
"""How often in a row a stream logs in again: a change of users or roles can outdate a new token."""
_TRIES_OTHERS: Metadata = (("client-api-version", "3.7.0"),)
"""As etcd's Go client sends it. A member that is not ready then refuses the call as never sent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tls:
    """How to verify servers, and our certificate for them. Everything is PEM."""

    ca: bytes | None = None
    """None: the system's authorities; for the blocking client, those that grpcio ships with."""
    certificate: bytes | None = None
    key: bytes | None = None
    server_name: str | None = None
    """The name to find in the server's certificate, if it is not the endpoint's host."""
    verifies: bool = True
    """False: accept every server's certificate."""

    @classmethod
    def from_files(
        cls,
        *,
        ca: Path | str | None = None,
        certificate: Path | str | None = None,
        key: Path | str | None = None,
        server_name: str | None = None,
        verifies: bool = True,
    ) -> Self:
        """Read the PEM files now."""
        return cls(
            ca=Path(ca).read_bytes() if ca else None,
            certificate=Path(certificate).read_bytes() if certificate else None,
            key=Path(key).read_bytes() if key else None,
            server_name=server_name,
            verifies=verifies,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """How patient a client is. Seconds."""

    timeout_s: float = 10.0
    """The limit for one call with all its attempts."""
    connect_timeout_s: float = 2.0
    """The limit for one connection attempt; then the next endpoint is tried."""
    keepalive_time_s: float = 10.0
    """Silence after which a connection with open calls is probed; etcd allows 5 s and more."""
    keepalive_timeout_s: float = 5.0


@dataclass(frozen=True, slots=True)
class Endpoint:
    name: str
    """The text that the caller gave."""
    target: str
    """`host:port` or `unix:path`."""
    is_tls: bool

    @classmethod
    def parse(cls, text: str, *, tls: bool) -> Self:
        """Read `host:port`, `http://…`, `https://…`, `unix:…`, `unixs:…`; else `tls` decides.

        Raises:
            ValueError: it is none of these.
        """
        scheme, separator, rest = text.partition("://")
        if text.startswith(("unix:", "unixs:")):
            scheme, _, path = text.partition(":")
            return cls(text, f"unix:{path.removeprefix('//')}", scheme == "unixs")
        if not separator:
            if not text:
                raise ValueError("an endpoint is empty")
            return cls(text, text, tls)
        if scheme not in {"http", "https"} or not rest.strip("/"):
            raise ValueError(f"not an endpoint: {text!r}")
        return cls(text, rest.rstrip("/"), scheme == "https")


def split_endpoints(endpoints: str | Sequence[str]) -> Sequence[str]:
    """Return the endpoints of a list, or of a text with commas between them."""
    return endpoints.split(",") if isinstance(endpoints, str) else endpoints


class Rotation:
    """Which endpoint the next call goes to: the same for all, until it fails."""

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        if not endpoints:
            raise ValueError("a client needs at least one endpoint")
        self.endpoints = tuple(endpoints)
        self._index = 0

    @property
    def current(self) -> Endpoint:
        """The endpoint in use."""
        return self.endpoints[self._index]

    def leave(self, failed: Endpoint) -> None:
        """Move on from `failed`, unless another call has done so already."""
        if self.current is failed:
            self._index = (self._index + 1) % len(self.endpoints)


class Attempts:
    """One call, from its first attempt to its answer, its error or its deadline."""

    def __init__(self, effect: Effect, rotation: Rotation, *, now: float, timeout_s: float) -> None:
        self.endpoint = rotation.current
        self.needs_token = False
        self.metadata: Metadata = ()
        """The headers of the last attempt."""
        self.extra_metadata: Metadata = _TRIES_OTHERS if len(rotation.endpoints) > 1 else ()
        """Headers for every attempt, and for the login before it."""
        self._effect = effect
        self._rotation = rotation
        self._deadline = now + timeout_s
        self._failures = 0
        self._failure = ""
        """The text of the failure before."""
        self._token_was_renewed = False

    def remaining_s(self, now: float) -> float:
        """Return how long the next attempt may take; never 0, which grpcio takes for unlimited."""
        return max(self._deadline - now, 0.001)

    def failed(self, code: Code, text: str, *, now: float) -> float:
        """Return the seconds to wait before the next attempt.

        Raises:
            RpcError: there is none; `kvstore.client.errors` says what each error means.
        """
        if code is Code.DEADLINE_EXCEEDED and self._failure:
            # The last attempt had little time left: why the others failed says more.
            text = f"{text}; before that: {self._failure}"
        error = error_of(code, text, is_write=self._effect is Effect.ONCE)
        if token_is_stale(text) and not self._token_was_renewed:
            self.needs_token = self._token_was_renewed = True
            return 0.0
        if not self._may_repeat(error, code, text):
            if code is Code.UNAVAILABLE:
                self._rotation.leave(self.endpoint)
            raise error
        self._rotation.leave(self.endpoint)
        self.endpoint = self._rotation.current
        self._failures += 1
        self._failure = text
        rounds = self._failures // len(self._rotation.endpoints)
        pause_s = _pause_s(rounds)
        if now + pause_s >= self._deadline:
            raise error
        return pause_s

    def _may_repeat(self, error: errors.RpcError, code: Code, text: str) -> bool:
        if was_never_sent(code, text):
            others = len(self._rotation.endpoints) - 1 - self._failures
            return others > 0 or not server_is_distrusted(text)
        if isinstance(error, errors.LearnerRefused):
            return len(self._rotation.endpoints) > 1
        return (
            self._effect is Effect.NONE
            and isinstance(error, Failed | errors.Unavailable)
            and (code is Code.UNAVAILABLE)
        )


class Reconnection:
    """Decides when and where to open a stream again after it broke."""

    def __init__(self, rotation: Rotation, *, can_log_in: bool) -> None:
        self.endpoint = rotation.current
        self.needs_token = False
        self.metadata: Metadata = ()
        """The headers of the last stream."""
        self._rotation = rotation
        self._can_log_in = can_log_in
        self._failures = 0
        self._renewals = 0

    @property
    def may_renew_token(self) -> bool:
        """Whether to log in again after a token was refused, rather than to give up."""
        return self._can_log_in and self._renewals < TOKEN_RENEWALS_MAX

    @property
    def has_new_token(self) -> bool:
        """Whether the client has logged in anew since the stream worked last."""
        return self._renewals > 0

    def opened(self) -> None:
        """Note that the stream works; pauses start small again."""
        self._failures = 0
        self._renewals = 0

    def failed(self, code: Code, text: str) -> float:
        """Return the seconds to wait before the stream is opened again.

        Raises:
            RequestRefused: another endpoint would say the same.
        """
        if token_is_stale(text) and self.may_renew_token:
            self.needs_token = True
            self._renewals += 1
            return _pause_s(self._renewals - 1)
        error = error_of(code, text, is_write=False)
        if isinstance(error, errors.RequestRefused) and not isinstance(
            error, errors.LearnerRefused
        ):
            raise error
        self._rotation.leave(self.endpoint)
        self.endpoint = self._rotation.current
        self._failures += 1
        rounds = self._failures // len(self._rotation.endpoints)
        return _pause_s(rounds)


def _pause_s(rounds: int) -> float:
    """Return the pause after every endpoint has failed `rounds` times."""
    return min(PAUSE_S_MIN * 2 ** (rounds - 1), PAUSE_S_MAX) if rounds else 0.0


class Identity:
    """The endpoints of a client, and how it identifies itself to them."""

    def __init__(
        self,
        endpoints: Sequence[str],
        *,
        tls: Tls | None,
        credentials: Credentials,
        timing: Timing,
        clock: Clock,
    ) -> None:
        self.clock = clock
        self.timing = timing
        self.rotation = Rotation([Endpoint.parse(e, tls=tls is not None) for e in endpoints])
        self._tls = tls or Tls()
        self._credentials = credentials if isinstance(credentials, tuple) else None
        self._token: Metadata = (("token", credentials),) if isinstance(credentials, str) else ()

    @property
    def can_log_in(self) -> bool:
        """Whether there are a name and a password to get a token with."""
        return self._credentials is not None

    def forget_token(self, refused: Metadata) -> None:
        """Authenticate before the next call, unless somebody has done so since `refused`."""
        if self.can_log_in and self._token == refused:
            self._token = ()
