"""Maps gRPC statuses to exceptions.

Most classes are defined in `kvstore.base.errors` and are selected by etcd's error message, as in
the Go client. This module adds the client-only ones. The base class determines what the caller may
assume:

    RequestRefused   the request had no effect
    Unavailable      the request had no effect (or was a read) and can be retried
    OutcomeUnknown   the write may have been applied, or may still be
"""

from kvstore.base import errors
from kvstore.base.errors import (
    Code,
    Compacted,
    KvstoreError,
    OutcomeUnknown,
    RequestRefused,
    RpcError,
    Unavailable,
)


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


class Failed(Unavailable):
    """A read that failed, or a write that was never sent."""

    def __init__(self, code: Code, message: str) -> None:
        self.code = code
        self.message = message
        super().__init__()


class WriteOutcomeUnknown(OutcomeUnknown):
    """A write was sent, but timed out or got no response."""

    def __init__(self, code: Code, message: str) -> None:
        self.code = code
        self.message = message
        super().__init__()


class WatchCanceled(KvstoreError):
    """The server canceled a watch, for a `reason` other than compaction."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


_NEVER_SENT = (
    "failed to connect to all addresses",
    "there is no address available",
    "there is no connection available",
)
"""Prefixes of the messages that grpc-core and grpc-go use for a call that was never sent."""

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


_BY_TEXT = _classes(RequestRefused)
_DEFINITE_UNAVAILABLE = {
    cls.message: cls for cls in (errors.NoLeader, errors.Stopped, errors.ApplyTooSlow)
}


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
    found = _BY_TEXT.get(text)
    if found is Compacted:
        return Compacted()
    if found is not None:
        return found()
    if was_never_sent(code, text):
        return Failed(code, text)
    if code not in _INDEFINITE:
        return Refused(code, text)
    if is_write:
        return WriteOutcomeUnknown(code, text)
    unavailable = _DEFINITE_UNAVAILABLE.get(text)
    return unavailable() if unavailable is not None else Failed(code, text)
