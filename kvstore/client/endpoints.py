"""Endpoint selection, retries and failover, without I/O.

All calls of a client share a `Rotation`, which sticks to one endpoint until it fails. `Attempts`
holds the retry state of one call. The retry policy is a stricter version of that of etcd's Go
client: a write is retried only if it was never sent, was rejected before execution (a stale token,
no leader), has a request ID, or is declared idempotent.
"""

import contextlib
import re
from collections.abc import Sequence
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, SupportsFloat

from kvstore.base import errors
from kvstore.base.clock import Clock
from kvstore.base.errors import Code, RequestRefused
from kvstore.client.calls import REQUIRE_LEADER, Effect
from kvstore.client.errors import (
    DEADLINE_EXCEEDED,
    EndpointResults,
    WriteOutcomeUnknown,
    could_not_connect,
    error_of,
    has_no_leader,
    server_is_distrusted,
    token_is_stale,
    was_never_sent,
)

if TYPE_CHECKING:
    from kvstore.client.values import ClusterMember

Metadata = tuple[tuple[str, str | bytes], ...]
"""gRPC metadata (request headers)."""
Credentials = tuple[str, str] | str | None
"""A user name and password, a fixed token, or None."""
DEFAULT_PORT = 2379
_HTTPS_PORT = 443
_PORT_MAX = 65_535
_ADDRESS = re.compile(r"(\[[^][/\s]+\]|[^][:/@\s]*)(?::([0-9]{1,5}))?")
_GRPC_RESOLVER = re.compile(r"(?:ipv4|ipv6|dns):(?![0-9]*$|//)")
"""The prefix of a gRPC target such as `ipv4:HOST:PORT`, but not the host of `dns:2379`."""
_ABSTRACT = "unix-abstract:"
_WILDCARD_HOSTS = frozenset(("0.0.0.0", "::"))  # noqa: S104  # never dialed
_INTERRUPTIONS = frozenset(("raft proposal dropped", "context deadline exceeded"))
"""What etcd reports with the code UNKNOWN if its leader changes or does not respond."""
_STORED_REFUSALS = (
    errors.LeaseNotFound,
    errors.LeaseExists,
    errors.CapExceeded,
    errors.KeyNotFound,
    errors.Compacted,
    errors.FutureRevision,
)
"""The refusals that hold for every copy of a write with a request ID."""
PAUSE_S_MIN = 0.025
_ELECTION_PAUSE_S_MAX = 0.1
"""Members without a leader are retried this often, so that a call ends soon after an election."""
PAUSE_S_MAX = 1.0
TOKEN_RENEWALS_MAX = 8
"""Limits a stream's consecutive logins. A change of users or roles can invalidate a new token."""
_FAILOVER_METADATA: Metadata = (("client-api-version", "3.7.0"),)
"""Sent as by etcd's Go client. A member that is not ready then rejects the call as never sent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tls:
    """TLS settings. Certificates and keys are PEM; `certificate` and `key` enable mTLS."""

    ca: bytes | None = None
    """The CA bundle. None selects the system's CAs, or grpcio's bundled ones where it is used."""
    certificate: bytes | None = None
    key: bytes | None = field(default=None, repr=False)
    server_name: str | None = None
    """The name to verify in the server's certificate; by default, the endpoint's host."""
    verifies: bool = True
    """If false, accept any server certificate (insecure)."""
    _files: tuple[tuple[str, Path, bytes], ...] = field(default=(), repr=False, compare=False)
    """Each attribute that came from a file, with the file and what it held."""

    def __post_init__(self) -> None:
        """Reject a path in place of PEM, and half of a key pair, on which grpcio would abort."""
        for name in ("ca", "certificate", "key"):
            if isinstance(value := getattr(self, name), str | Path):
                raise TypeError(
                    f"{name} takes PEM bytes, not {type(value).__name__}: "
                    "for a path, use Tls.from_files"
                )
        if bool(self.certificate) != bool(self.key):
            raise ValueError(
                "mutual TLS needs both a certificate and its key, which may be the same file"
            )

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

        A client reads the files again for new connections, so that they can be renewed.

        Raises:
            OSError: a file cannot be read.
            ValueError: only one of `certificate` and `key` is given.
        """
        given = {"ca": ca, "certificate": certificate, "key": key}
        paths = {name: Path(file) for name, file in given.items() if file}
        pem = {name: path.read_bytes() for name, path in paths.items()}
        return cls(
            ca=pem.get("ca"),
            certificate=pem.get("certificate"),
            key=pem.get("key"),
            server_name=server_name,
            verifies=verifies,
            _files=tuple((name, path.absolute(), pem[name]) for name, path in paths.items()),
        )

    def reread(self) -> Self:
        """Return the settings with what their files hold now. A missing file changes nothing."""
        files = []
        for name, path, content in self._files:
            if getattr(self, name) == content:  # `dataclasses.replace` may have overridden it
                current = content
                with contextlib.suppress(OSError):  # such as a temporary file
                    if path.is_file():  # a pipe can be read only once
                        current = path.read_bytes() or content
                files.append((name, path, current))
        pem: dict[str, Any] = {name: content for name, _, content in files}
        return replace(self, **pem, _files=tuple(files))


def require_seconds(value: object, what: str) -> None:
    """Raise TypeError unless `value` is a number."""
    if not isinstance(value, float | int | SupportsFloat):
        raise TypeError(
            f"{what} must be a number of seconds, not {type(value).__name__} ({value!r:.40})"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """A client's timeouts and keepalive intervals, in seconds."""

    timeout_s: float = 10.0
    """The timeout of one call, including its retries."""
    connect_timeout_s: float = 2.0
    """How long a member may take to accept a connection, or to show that it is alive."""
    keepalive_time_s: float = 10.0
    """Idle time before a connection with open calls is pinged. etcd requires at least 5 s."""
    keepalive_timeout_s: float = 5.0
    """How long to wait for a ping to be acknowledged before dropping the connection."""
    first_connect_timeout_s: float | None = None
    """Give up this early if no endpoint has ever been reached. None waits for `timeout_s`."""
    member_list_interval_s: float | None = None
    """Take the endpoints from the cluster's member list this often. None keeps the given ones."""

    def __post_init__(self) -> None:
        """Reject what is not a number, and an interval that would flood the cluster."""
        for setting in fields(self):
            if (value := getattr(self, setting.name)) is not None or setting.default is not None:
                require_seconds(value, setting.name)
        if self.member_list_interval_s is not None and not self.member_list_interval_s > 0:
            raise ValueError("member_list_interval_s must be positive, or None to turn it off")


DEFAULT_TIMING = Timing()
UNREACHED_WARNING_S = 2.0
"""When a caller who chose no timing is warned that nothing listens: the address may be wrong."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    name: str
    """The endpoint as the caller wrote it."""
    target: str
    """`host:port`, `unix:path` or `unix-abstract:name`."""
    is_tls: bool

    @classmethod
    def parse(cls, text: str, *, tls: bool) -> Self:
        """Parse `host`, `host:port`, or a URL with the scheme http, https, unix or unixs.

        gRPC's `ipv4:`, `ipv6:`, `dns:` and `unix-abstract:` targets are accepted as well.
        Without a scheme, `tls` decides whether the endpoint uses TLS. The default port is 2379,
        except in an https URL, where it is 443.

        Raises:
            ValueError: `text` has none of these forms.
        """
        text = text.strip()
        if not text:
            raise ValueError("an endpoint is empty")
        if text.startswith(("unix:", "unixs:")):
            scheme, _, path = text.partition(":")
            return cls(text, f"unix:{path.removeprefix('//')}", scheme == "unixs")
        if text.startswith(_ABSTRACT):
            return cls(text, text, tls)
        resolver = _GRPC_RESOLVER.match(text)
        scheme, separator, address = text[resolver.end() if resolver else 0 :].rpartition("://")
        address = address.rstrip("/")
        if "::" in address and "[" not in address:
            address = f"[{address}]"
        match = _ADDRESS.fullmatch(address)
        is_url = scheme in {"http", "https"}
        if not address or not match or int(match[2] or 0) > _PORT_MAX or (separator and not is_url):
            raise ValueError(f"not an endpoint: {text!r}")
        port = match[2] or (_HTTPS_PORT if scheme == "https" else DEFAULT_PORT)
        return cls(text, f"{match[1] or 'localhost'}:{port}", scheme == "https" if is_url else tls)

    @property
    def path(self) -> str | None:
        """The path of a Unix socket; None for a TCP endpoint."""
        if self.target.startswith(_ABSTRACT):
            return "\0" + self.target.removeprefix(_ABSTRACT)
        return self.target.removeprefix("unix:") if self.target.startswith("unix:") else None

    @property
    def host(self) -> str:
        """The host name or IP address, without brackets."""
        return self.target.rpartition(":")[0].strip("[]") if self.path is None else "localhost"

    @property
    def port(self) -> int:
        """The port of a TCP endpoint."""
        return int(self.target.rpartition(":")[2])


def split_endpoints(endpoints: str | Sequence[str]) -> Sequence[str]:
    """Split a comma-separated string of endpoints; a sequence has one endpoint per item."""
    if isinstance(endpoints, str):
        return [text for text in endpoints.split(",") if text.strip()]
    endpoints = list(endpoints)
    for text in endpoints:
        _require_type(text, str, 'an endpoint is a string such as "host:2379"')
    return [
        address
        for endpoint in endpoints  # gRPC's `ipv4:` and `ipv6:` targets are lists themselves
        for address in (endpoint.split(",") if _GRPC_RESOLVER.match(endpoint) else [endpoint])
    ]


def _require_type(value: object, kind: type, rule: str) -> None:
    if not isinstance(value, kind):
        raise TypeError(f"{rule}, not {type(value).__name__}")


class Rotation:
    """The endpoint that all calls of a client use, advanced round-robin when it fails."""

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        if not endpoints:
            raise ValueError("a client needs at least one endpoint")
        self.endpoints = tuple(endpoints)
        self.current = self.endpoints[0]
        """The endpoint in use."""
        self._given = self.endpoints

    @property
    def names(self) -> tuple[str, ...]:
        """The endpoints as they were written."""
        return tuple(endpoint.name for endpoint in self.endpoints)

    def leave(self, failed: Endpoint) -> bool:
        """Advance past `failed`. Return False if another call already has."""
        if self.current is not failed:
            return False
        endpoints = self.endpoints
        index = next((at for at, endpoint in enumerate(endpoints) if endpoint is failed), -1)
        self.current = endpoints[(index + 1) % len(endpoints)]
        return True

    def follow(self, members: Sequence["ClusterMember"]) -> None:
        """Use the client URLs of the voting members, and then the endpoints that were given.

        Those stay because members may advertise addresses that this client cannot reach. A client
        never changes between TLS and cleartext.
        """
        uses_tls = {endpoint.is_tls for endpoint in self._given}
        known = {(endpoint.target, endpoint.is_tls): endpoint for endpoint in self.endpoints}
        followed: dict[tuple[str, bool], Endpoint] = {}
        urls = [url for member in members if not member.is_learner for url in member.client_urls]
        for url in urls:
            with contextlib.suppress(ValueError):  # a form that this client cannot dial
                endpoint = Endpoint.parse(url, tls=False)
                if endpoint.is_tls in uses_tls and endpoint.host not in _WILDCARD_HOSTS:
                    address = (endpoint.target, endpoint.is_tls)
                    followed[address] = known.get(address, endpoint)
        for endpoint in self._given:
            followed.setdefault((endpoint.target, endpoint.is_tls), endpoint)
        self.endpoints = tuple(followed.values())
        if self.current not in self.endpoints:
            self.current = self.endpoints[0]


class Attempts:
    """The retry state of one call, from its first attempt to its response, error or deadline."""

    def __init__(
        self,
        effect: Effect,
        rotation: Rotation,
        *,
        now: float,
        timeout_s: float,
        needs_leader: bool = False,
    ) -> None:
        self.endpoint = rotation.current
        self.needs_token = False
        self.metadata: Metadata = ()
        """The auth metadata of the last attempt."""
        self.extra_metadata: Metadata = ()
        """Metadata sent with every attempt, and with the login before it."""
        if len(rotation.endpoints) > 1:
            self.extra_metadata = _FAILOVER_METADATA + ((REQUIRE_LEADER,) if needs_leader else ())
        self.is_logging_in = False
        """Whether the attempt is still at its login, so that its request has not been sent."""
        self.may_be_applied = False
        """Whether a request has been sent and not rejected."""
        self._effect = effect
        self._rotation = rotation
        self._began = now
        self._deadline = now + timeout_s
        self._failures = 0
        self._failure = ""
        """The error message of the previous attempt."""
        self._results = EndpointResults()
        self._token_was_renewed = False

    def remaining_s(self, now: float) -> float:
        """Return the next attempt's timeout, which is always positive."""
        return max(self._deadline - now, 0.001)

    def failed(self, code: Code, text: str, *, now: float, timeout_s: float | None = None) -> float:
        """Record a failed attempt and return the backoff before the next one, in seconds.

        `timeout_s` replaces the call's timeout if every endpoint has been tried.

        Raises:
            RpcError: the call cannot be retried; see `kvstore.client.errors`.
        """
        if token_is_stale(text) and not self._token_was_renewed:
            self.needs_token = self._token_was_renewed = True
            return 0.0
        self._results.add(self.endpoint.name, code, text)
        is_leaderless = has_no_leader(text) and REQUIRE_LEADER in self.extra_metadata
        error = error_of(code, text, is_write=False)
        is_unsent = self.is_logging_in or was_never_sent(code, text)
        is_refused = isinstance(error, RequestRefused | errors.Unhealthy)
        if not (is_leaderless or is_unsent or is_refused):
            self.may_be_applied = True
        if not (is_leaderless or self._may_retry(error, code, text)):
            if code in {Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED}:
                self._rotation.leave(self.endpoint)
            raise self._error(code, text)
        self._rotation.leave(self.endpoint)
        self.endpoint = self._rotation.current
        self._failures += 1
        self._failure = text
        if self._effect is Effect.DEDUPLICATED:  # the next member may have lost the new token too
            self._token_was_renewed = False
        rounds = self._failures // len(self._rotation.endpoints)
        pause_s = min(_pause_s(rounds), _ELECTION_PAUSE_S_MAX if is_leaderless else PAUSE_S_MAX)
        deadline = self._began + timeout_s if rounds and timeout_s is not None else self._deadline
        if now + pause_s < deadline:
            return pause_s
        if self._has_found_no_leader:  # as if the call had waited at that member
            raise self._error(Code.DEADLINE_EXCEEDED, DEADLINE_EXCEEDED)
        raise self._error(code, text)

    @property
    def _has_found_no_leader(self) -> bool:
        return self._results.has_no_leader and REQUIRE_LEADER in self.extra_metadata

    def _error(self, code: Code, text: str) -> errors.RpcError:
        code, text = self._results.headline(code, text)
        if code is Code.DEADLINE_EXCEEDED and self._failure:
            # The last attempt had little time left, so the earlier error is more informative.
            earlier = errors.NoLeader.message if self._has_found_no_leader else self._failure
            text = f"{text}; before that: {earlier}"
        is_unknown = self._effect is not Effect.NONE and self.may_be_applied
        error = error_of(code, text, is_write=is_unknown)
        if is_unknown and isinstance(error, errors.Unavailable | errors.TooManyRequests):
            error = WriteOutcomeUnknown(code, text)
        elif self._has_copy and not isinstance(error, _STORED_REFUSALS):
            error = WriteOutcomeUnknown(code, text)  # a refusal concerns only the last copy
        return self._results.explained(error)

    @property
    def _has_copy(self) -> bool:
        return self._effect is Effect.DEDUPLICATED and self.may_be_applied

    def _may_retry(self, error: errors.RpcError, code: Code, text: str) -> bool:
        if was_never_sent(code, text):
            others = len(self._rotation.endpoints) - 1 - self._failures
            return others > 0 or not server_is_distrusted(text)
        if isinstance(error, errors.LearnerRefused):
            return len(self._rotation.endpoints) > 1
        if isinstance(error, errors.TooManyRequests):
            # Such writes release locks and settle outcomes, which must not fail in a burst.
            return self._effect is Effect.IDEMPOTENT or self._has_copy
        is_transient = code is Code.UNAVAILABLE or text in _INTERRUPTIONS
        is_repeatable = self._effect is not Effect.ONCE or self.is_logging_in
        return is_repeatable and is_transient and isinstance(error, errors.Unavailable)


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
        self._results = EndpointResults()

    @property
    def may_renew_token(self) -> bool:
        """Whether to log in again after a token is rejected, instead of giving up."""
        return self._can_log_in and self._renewals < TOKEN_RENEWALS_MAX

    @property
    def has_new_token(self) -> bool:
        """Whether the client has logged in again since the stream last worked."""
        return self._renewals > 0

    @property
    def has_tried_all(self) -> bool:
        """Whether every endpoint has failed since the stream last worked."""
        return self._failures >= len(self._rotation.endpoints)

    def opened(self) -> None:
        """Record that the stream works, which resets the backoff."""
        self._failures = 0
        self._renewals = 0
        self._results = EndpointResults()

    def error(self, text: str) -> errors.RpcError:
        """Return the error for giving up after the failure `text`."""
        _, text = self._results.headline(Code.UNAVAILABLE, text)
        return self._results.explained(error_of(Code.UNAVAILABLE, text, is_write=False))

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
        self._results.add(self.endpoint.name, code, text)
        self._rotation.leave(self.endpoint)
        self.endpoint = self._rotation.current
        self._failures += 1
        rounds = self._failures // len(self._rotation.endpoints)
        return _pause_s(rounds)


def _pause_s(rounds: int) -> float:
    """Return the backoff after every endpoint has failed `rounds` times."""
    return min(PAUSE_S_MIN * 2 ** min(rounds - 1, 16), PAUSE_S_MAX) if rounds else 0.0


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
        _require_type(timing, Timing, "timing must be a Timing, such as Timing(timeout_s=5)")
        if tls is not None:
            _require_type(tls, Tls, "tls must be a Tls, such as Tls() or Tls.from_files(ca=...)")
        self.clock = clock
        self.timing = timing
        self.rotation = Rotation([Endpoint.parse(e, tls=tls is not None) for e in endpoints])
        self.has_connected = False
        """Whether any endpoint has ever been reached."""
        self._may_warn = timing is DEFAULT_TIMING
        self._is_tls = tls is not None
        self._tls = tls or Tls()
        self._credentials = credentials if isinstance(credentials, tuple) else None
        self._token: Metadata = (("token", credentials),) if isinstance(credentials, str) else ()

    @property
    def can_log_in(self) -> bool:
        """Whether the client has a user name and password to obtain a token with."""
        return self._credentials is not None

    def rotation_for(self, endpoint: str) -> Rotation:
        """Return the endpoints for a call: `endpoint` alone, or the client's if it is empty."""
        return Rotation([Endpoint.parse(endpoint, tls=self._is_tls)]) if endpoint else self.rotation

    def timeout_after(self, failure: str, timeout_s: float) -> float:
        """Return a call's timeout after a failure: shorter if the cluster was never reached."""
        short_s = self.timing.first_connect_timeout_s
        may_wait = self.has_connected or timeout_s != self.timing.timeout_s
        if short_s is None or may_wait or not could_not_connect(failure):
            return timeout_s
        return min(short_s, timeout_s)

    def unreached_warning(self, failure: str, *, waited_s: float, timeout_s: float) -> str:
        """Return a warning, once, if a call keeps waiting for a cluster that was never reached."""
        is_due = self._may_warn and UNREACHED_WARNING_S <= waited_s < timeout_s
        if not is_due or self.has_connected or not could_not_connect(failure):
            return ""
        self._may_warn = False
        return (
            f"cannot connect to {', '.join(self.rotation.names)} yet; retrying for up to "
            f"{timeout_s:g} s (check that a member is running there): {failure}"
        )

    def forget_token(self, refused: Metadata) -> None:
        """Discard the token `refused`, unless another call has already replaced it."""
        if self.can_log_in and self._token == refused:
            self._token = ()
