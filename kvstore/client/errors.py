"""Maps gRPC statuses to exceptions.

Most classes are defined in `kvstore.base.errors` and are selected by etcd's error message, as in
the Go client. This module adds the client-only ones. The base class determines what the caller may
assume:

    RequestRefused   the request had no effect
    Unavailable      the request had no effect (or was a read) and can be retried
    OutcomeUnknown   the write may have been applied, or may still be
"""

import os

from kvstore.base import errors
from kvstore.base.errors import (
    Code,
    KvstoreError,
    OutcomeUnknown,
    RequestRefused,
    RpcError,
    Unavailable,
)

CANCELED = "Locally cancelled by application!"
FORKED = "the connection belongs to the parent process"
CLOSED = "the client was closed"
DEADLINE_EXCEEDED = "Deadline Exceeded"
LAST_ERROR = "last error: "
"""Precedes the cause in the message of a failure to connect."""


class Refused(RequestRefused):
    """A rejection that has no more specific class; see `code` and `message`."""

    def __init__(self, code: Code, message: str) -> None:
        self.code = code
        self.message = message
        super().__init__()


class AttemptFailed(Exception):
    """One attempt ended with a status other than OK. `error_of` maps it to a public error."""

    def __init__(self, code: Code, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text
        self.was_sent_elsewhere = False
        """Whether a copy of the request went to another member, and may have been applied."""


class Failed(Unavailable):
    """A read that failed, or a write that was never sent."""

    def __init__(self, code: Code, message: str) -> None:
        self.code = code
        self.message = message
        super().__init__()


class ConnectionFailed(Failed):
    """No endpoint could be reached. The message has the last address and the cause."""

    def __str__(self) -> str:
        """Return the message, and what to do about it."""
        return f"{super().__str__()} (check that a member is running there, and the TLS settings)"


class WriteOutcomeUnknown(OutcomeUnknown):
    """A write was sent, but timed out or got no response."""

    def __init__(self, code: Code, message: str) -> None:
        self.code = code
        self.message = message
        super().__init__()


class ClusterReplaced(errors.Compacted):
    """A watch or a scan has reached another cluster than it began on, as after a restore.

    Revisions may now be lower, or name other changes. As after a compaction, read the keys again.
    `compact_revision` is the revision that was needed, or the cluster's if that is lower.
    """

    def __init__(self, cluster_id: int, compact_revision: int) -> None:
        super().__init__(compact_revision)
        self.cluster_id = cluster_id
        """The ID of the cluster that responds now."""
        self.args = (
            f"the cluster was restored or replaced (its ID is now {cluster_id:x}), so earlier "
            "revisions no longer apply: read the keys again",
        )


class WatchCanceled(KvstoreError):
    """The server canceled a watch, for a `reason` other than compaction."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class WatchTimeout(KvstoreError, TimeoutError):
    """A watch received nothing within its `timeout`. It is still open, and has lost nothing."""


class AuthorsNotRecorded(RequestRefused):
    """The server does not know who made revisions. Only kvstore does."""

    code = Code.UNIMPLEMENTED
    message = "this server does not record authors: it is etcd, or an older kvstore"


class TimesNotRecorded(RequestRefused):
    """The server does not map times to revisions. Only kvstore does."""

    code = Code.UNIMPLEMENTED
    message = (
        "this server does not record revision times (etcd does not): specify a revision instead"
    )


class TimeNotInHistory(RequestRefused):
    """No revision that can still be read was current at the requested time."""

    code = Code.OUT_OF_RANGE

    def __init__(self, message: str, oldest_revision: int = 0) -> None:
        self.message = message
        self.oldest_revision = oldest_revision
        """The oldest readable revision that has a time; 0 if there is none."""
        super().__init__()


class ClientClosed(KvstoreError, RuntimeError):
    """The client was used after `close`."""

    def __init__(self) -> None:
        super().__init__("the client is closed: create a new one, or stay inside its `with` block")


class ClientClosedWarning(ClientClosed, RuntimeWarning):
    """A call after `close` connects again. A warnings filter can make it raise instead."""


_NOT_CONNECTED = "failed to connect to all addresses"
_NEVER_SENT = (
    _NOT_CONNECTED,
    "there is no address available",
    "there is no connection available",
)
"""Prefixes of the messages that grpc-core and grpc-go use for a call that was never sent."""
_UNRESOLVED = (
    "errors resolving ",
    "DNS resolution failed",
    "No results from DNS queries",
    "empty address list",
)
"""Prefixes of the messages of grpc-core's resolvers."""

_STALE_TOKEN = (
    "etcdserver: invalid auth token",
    "etcdserver: user name is empty",
    "etcdserver: revision of auth store is old",
)

_INDEFINITE = frozenset(
    {
        Code.CANCELLED,
        Code.UNKNOWN,
        Code.DEADLINE_EXCEEDED,
        Code.ABORTED,
        Code.INTERNAL,
        Code.UNAVAILABLE,
        Code.DATA_LOSS,
    }
)
"""Codes that leave a write's outcome unknown, unless the message is a known rejection."""


def _classes(root: type[RequestRefused]) -> dict[str, type[RequestRefused]]:
    by_text = {root.message: root} if "message" in vars(root) else {}
    for child in root.__subclasses__():
        by_text.update(_classes(child))
    return by_text


# A membership change is checked for `Unhealthy` before it is proposed, so it had no effect.
_BY_TEXT: dict[str, type[RpcError]] = {
    **_classes(RequestRefused),
    errors.Unhealthy.message: errors.Unhealthy,
}
_DEFINITE_UNAVAILABLE = {
    cls.message: cls for cls in (errors.NoLeader, errors.Stopped, errors.ApplyTooSlow)
}


def connect_failure(target: str, error: Exception) -> AttemptFailed:
    """Return the failure of a call that could not connect, with the cause worded as in Go."""
    if isinstance(error, TimeoutError):
        reason = "i/o timeout"
    elif isinstance(error, ConnectionRefusedError):  # asyncio replaces its `strerror`
        reason = "connect: connection refused"
    elif isinstance(error, OSError) and error.strerror == os.strerror(error.errno or 0):
        reason = f"connect: {error.strerror.lower()}"
    else:
        reason = str(error)
    text = f"{_NOT_CONNECTED}; {LAST_ERROR}dial tcp {target}: {reason}"
    return AttemptFailed(Code.UNAVAILABLE, text)


def as_connect_failure(text: str) -> str | None:
    """Reword grpcio's message for a host name that does not resolve; None for any other."""
    return f"{_NOT_CONNECTED}; {LAST_ERROR}{text}" if text.startswith(_UNRESOLVED) else None


def could_not_connect(text: str) -> bool:
    """Whether there was no connection to send the call on."""
    return text.startswith(_NOT_CONNECTED)


def has_no_leader(text: str) -> bool:
    """Whether the member rejected the call because it has no leader."""
    return text == errors.NoLeader.message


def was_never_sent(code: Code, text: str) -> bool:
    """Whether the call failed before any of it was sent."""
    return code is Code.UNAVAILABLE and text.startswith(_NEVER_SENT)


def server_is_distrusted(text: str) -> bool:
    """Whether the server's certificate failed verification, in which case a retry cannot help."""
    return "certificate verify failed" in text.lower().replace("_", " ")


def token_is_stale(text: str) -> bool:
    """Whether the call may succeed if it is retried with a new token."""
    return text.startswith(_STALE_TOKEN)


def authentication_is_off(text: str) -> bool:
    """Whether a login failed because authentication is disabled, so no token is needed."""
    return text == errors.AuthNotEnabled.message


def error_of(code: Code, text: str, *, is_write: bool) -> RpcError:
    """Return the exception for a status other than OK."""
    error_type = _BY_TEXT.get(text)
    if error_type is not None:
        return error_type()
    if text.startswith(errors.CapExceeded.message):
        return errors.CapExceeded(text)
    if was_never_sent(code, text):
        return (ConnectionFailed if could_not_connect(text) else Failed)(code, text)
    if code not in _INDEFINITE:
        return Refused(code, text)
    if is_write:
        return WriteOutcomeUnknown(code, text)
    unavailable = _DEFINITE_UNAVAILABLE.get(text)
    return unavailable() if unavailable is not None else Failed(code, text)


class EndpointResults:
    """The last failure of each endpoint that a call or a stream has tried."""

    def __init__(self) -> None:
        self._results: dict[str, tuple[Code, str]] = {}

    def add(self, endpoint: str, code: Code, text: str) -> None:
        """Record a failure. The call's deadline says less than what the endpoint did before."""
        if code is not Code.DEADLINE_EXCEEDED or endpoint not in self._results:
            self._results[endpoint] = code, text

    @property
    def has_no_leader(self) -> bool:
        """Whether a member has responded that it has no leader."""
        return any(has_no_leader(text) for _, text in self._results.values())

    def headline(self, code: Code, text: str) -> tuple[Code, str]:
        """Return the last failure, unless it is that of a connection and another member was up."""
        reached = [result for result in self._results.values() if not could_not_connect(result[1])]
        return reached[-1] if reached and could_not_connect(text) else (code, text)

    def explained(self, error: RpcError) -> RpcError:
        """Add the failures of several endpoints to the text of `error`, but not to `message`."""
        if len(self._results) > 1 and not isinstance(error, RequestRefused):
            causes = [
                f"{endpoint}: {text.partition(LAST_ERROR)[2] or text}"
                for endpoint, (_, text) in self._results.items()
            ]
            error.args = (f"{error.message} [{'; '.join(causes)}]",)
        return error
