"""Endpoint selection, retries and failover, without I/O.

All calls of a client share a `Rotation`, which sticks to one endpoint until it fails. `Attempts`
holds the retry state of one call. The retry policy is a stricter version of that of etcd's Go
client: a write is retried only if it was never sent, or was rejected before execution (a stale
token).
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
"""gRPC metadata (request headers)."""
Credentials = tuple[str, str] | str | None
"""A user name and password, a fixed token, or None."""
PAUSE_S_MIN = 0.025
PAUSE_S_MAX = 1.0
TOKEN_RENEWALS_MAX = 8
"""Limits a stream's consecutive logins. A change of users or roles can invalidate a new token."""
_FAILOVER_METADATA: Metadata = (("client-api-version", "3.7.0"),)
"""Sent as by etcd's Go client. A member that is not ready then rejects the call as never sent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tls:
    """TLS settings. Certificates and keys are PEM; `certificate` and `key` enable mTLS."""

    ca: bytes | None = None
    """The CA bundle. None selects the system's CAs, or grpcio's bundled ones for `Client`."""
    certificate: bytes | None = None
    key: bytes | None = None
    server_name: str | None = None
    """The name to verify in the server's certificate; by default, the endpoint's host."""
    verifies: bool = True
    """If false, accept any server certificate (insecure)."""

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
        """Load the settings from PEM files. The arguments correspond to the attributes.

        Raises:
            OSError: a file cannot be read.
        """
        return cls(
            ca=Path(ca).read_bytes() if ca else None,
            certificate=Path(certificate).read_bytes() if certificate else None,
            key=Path(key).read_bytes() if key else None,
            server_name=server_name,
            verifies=verifies,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """A client's timeouts and keepalive intervals, in seconds."""

    timeout_s: float = 10.0
    """The timeout of one call, including its retries."""
    connect_timeout_s: float = 2.0
    """The timeout of one connection attempt, after which the next endpoint is tried."""
    keepalive_time_s: float = 10.0
    """Idle time before a connection with open calls is pinged. etcd requires at least 5 s."""
    keepalive_timeout_s: float = 5.0
    """How long to wait for a ping to be acknowledged before dropping the connection."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    name: str
    """The endpoint as the caller wrote it."""
    target: str
    """`host:port` or `unix:path`."""
    is_tls: bool

    @classmethod
    def parse(cls, text: str, *, tls: bool) -> Self:
        """Parse `host:port`, or a URL with the scheme http, https, unix or unixs.

        Without a scheme, `tls` decides whether the endpoint uses TLS.

        Raises:
            ValueError: `text` has none of these forms.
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
    """Split a comma-separated string of endpoints; return a sequence unchanged."""
    return endpoints.split(",") if isinstance(endpoints, str) else endpoints


class Rotation:
    """The endpoint that all calls of a client use, advanced round-robin when it fails."""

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
        """Advance past `failed`, unless another call already has."""
        if self.current is failed:
            self._index = (self._index + 1) % len(self.endpoints)


class Attempts:
    """The retry state of one call, from its first attempt to its response, error or deadline."""

    def __init__(self, effect: Effect, rotation: Rotation, *, now: float, timeout_s: float) -> None:
        self.endpoint = rotation.current
        self.needs_token = False
        self.metadata: Metadata = ()
        """The auth metadata of the last attempt."""
        self.extra_metadata: Metadata = _FAILOVER_METADATA if len(rotation.endpoints) > 1 else ()
        """Metadata sent with every attempt, and with the login before it."""
        self._effect = effect
        self._rotation = rotation
        self._deadline = now + timeout_s
        self._failures = 0
        self._failure = ""
        """The error message of the previous attempt."""
        self._token_was_renewed = False

    def remaining_s(self, now: float) -> float:
        """Return the next attempt's timeout. Never 0, which grpcio treats as unlimited."""
        return max(self._deadline - now, 0.001)

    def failed(self, code: Code, text: str, *, now: float) -> float:
        """Record a failed attempt and return the backoff before the next one, in seconds.

        Raises:
            RpcError: the call cannot be retried; see `kvstore.client.errors`.
        """
        if code is Code.DEADLINE_EXCEEDED and self._failure:
            # The last attempt had little time left, so the earlier error is more informative.
            text = f"{text}; before that: {self._failure}"
        error = error_of(code, text, is_write=self._effect is Effect.ONCE)
        if token_is_stale(text) and not self._token_was_renewed:
            self.needs_token = self._token_was_renewed = True
            return 0.0
        if not self._may_retry(error, code, text):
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

    def _may_retry(self, error: errors.RpcError, code: Code, text: str) -> bool:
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
    """Decides when and on which endpoint to reopen a broken stream."""

    def __init__(self, rotation: Rotation, *, can_log_in: bool) -> None:
        self.endpoint = rotation.current
        self.needs_token = False
        self.metadata: Metadata = ()
        """The auth metadata of the last stream."""
        self._rotation = rotation
        self._can_log_in = can_log_in
        self._failures = 0
        self._renewals = 0

    @property
    def may_renew_token(self) -> bool:
        """Whether to log in again after a token is rejected, instead of giving up."""
        return self._can_log_in and self._renewals < TOKEN_RENEWALS_MAX

    @property
    def has_new_token(self) -> bool:
        """Whether the client has logged in again since the stream last worked."""
        return self._renewals > 0

    def opened(self) -> None:
        """Record that the stream works, which resets the backoff."""
        self._failures = 0
        self._renewals = 0

    def failed(self, code: Code, text: str) -> float:
        """Record a stream failure and return the backoff before reopening it, in seconds.

        Raises:
            RequestRefused: every endpoint would reject the stream.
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
    """Return the backoff after every endpoint has failed `rounds` times."""
    return min(PAUSE_S_MIN * 2 ** (rounds - 1), PAUSE_S_MAX) if rounds else 0.0


class ConnectionState:
    """A client's endpoints, credentials and current auth token."""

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
        """Whether the client has a user name and password to obtain a token with."""
        return self._credentials is not None

    def forget_token(self, refused: Metadata) -> None:
        """Discard the token `refused`, unless another call has already replaced it."""
        if self.can_log_in and self._token == refused:
            self._token = ()
