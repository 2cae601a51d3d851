"""etcd's checks of every call, and the wrappers that guard and delay a stream's handler."""

from collections.abc import Callable, Mapping
from typing import Final, Protocol, TypeVar

from google.protobuf.message import DecodeError, Message

from kvstore.base.errors import (
    InvalidClientApiVersion,
    InvalidRequest,
    LearnerRefused,
    NoLeader,
    RpcError,
)
from kvstore.member.failures import request_failed
from kvstore.rpc.call import IGNORED_STREAM, StreamCall, StreamHandler, UnaryCall

_Request = TypeVar("_Request", bound=Message)

Handler = Callable[[UnaryCall, bytes], None]
Opener = Callable[[StreamCall], StreamHandler]
_MESSAGES_HELD_MAX: Final = 64


class MemberStatus(Protocol):
    """The member state that `check_call` depends on."""

    @property
    def is_learner(self) -> bool: ...

    def seconds_without_leader(self) -> float: ...


def check_call(member: MemberStatus, metadata: Mapping[str, str], *, on_learner: bool) -> None:
    """Reject a call as etcd does, in its order: learner, client version, leader."""
    if not on_learner and member.is_learner:
        raise LearnerRefused
    if not metadata:
        return
    version = metadata.get("client-api-version")
    if version is not None and not _is_utf8(version):
        raise InvalidClientApiVersion
    if metadata.get("hasleader") == "true" and member.seconds_without_leader() > 0:
        raise NoLeader


class GuardedStream:
    """Wraps a stream's handler so that an exception in it fails only that stream."""

    __slots__ = ("_call", "_handler")

    def __init__(self, call: StreamCall, open_: Opener) -> None:
        self._call = call
        self._handler: StreamHandler | None = None
        try:
            self._handler = open_(call)
        except Exception as cause:
            self._fail(request_failed(cause))

    def message_received(self, message: bytes) -> None:
        """Forward a message to the handler."""
        if self._handler is not None:
            try:
                self._handler.message_received(message)
            except Exception as cause:
                self._fail(request_failed(cause))

    def half_closed(self) -> None:
        """Forward the client's half-close to the handler."""
        if self._handler is not None:
            try:
                self._handler.half_closed()
            except Exception as cause:
                self._fail(request_failed(cause))

    def drained(self) -> None:
        """Forward the drain event to the handler."""
        if self._handler is not None:
            try:
                self._handler.drained()
            except Exception as cause:
                self._fail(request_failed(cause))

    def closed(self) -> None:
        """Close the handler, at most once."""
        handler, self._handler = self._handler, None
        if handler is not None:
            try:
                handler.closed()
            except Exception as cause:
                request_failed(cause)  # only logs: the stream is already closed

    def _fail(self, error: RpcError) -> None:
        """Let the handler release its resources, then send the error status."""
        self.closed()
        self._call.finish(error.code, error.message)


class PendingStream:
    """Buffers a stream's messages until it may open, as when the client's token is applied."""

    def __init__(
        self,
        call: StreamCall,
        wait: Callable[[Callable[[RpcError | None], None]], None],
        open_: Opener,
        *,
        overflow: type[RpcError],
    ) -> None:
        """`wait` calls back when the wait is over. Too many messages fail with `overflow`."""
        self._overflow = overflow
        self._call = call
        self._open = open_
        self._held: list[bytes] = []
        self._is_half_closed = False
        self._handler: StreamHandler | None = None
        self._is_closed = False
        wait(self._known)

    def message_received(self, message: bytes) -> None:
        if self._handler is not None:
            self._handler.message_received(message)
        elif len(self._held) < _MESSAGES_HELD_MAX:
            self._held.append(message)
        else:
            self._refuse(self._overflow())

    def half_closed(self) -> None:
        if self._handler is not None:
            self._handler.half_closed()
        else:
            self._is_half_closed = True

    def drained(self) -> None:
        if self._handler is not None:
            self._handler.drained()

    def closed(self) -> None:
        self._is_closed = True
        if self._handler is not None:
            self._handler.closed()

    def _known(self, error: RpcError | None) -> None:
        if self._is_closed or not self._call.is_open:
            return
        if error is not None:
            self._refuse(error)
            return
        self._handler = handler = GuardedStream(self._call, self._open)
        held, self._held = self._held, []
        for message in held:
            if self._call.is_open:
                handler.message_received(message)
        if self._is_half_closed and self._call.is_open:
            handler.half_closed()

    def _refuse(self, error: RpcError) -> None:
        self._held.clear()
        self._handler = IGNORED_STREAM
        self._call.finish(error.code, error.message)


def decoded(kind: type[_Request], raw: bytes, refusal: type[RpcError] = InvalidRequest) -> _Request:
    """Decode `raw` as a message of type `kind`, or raise `refusal`."""
    try:
        return kind.FromString(raw)
    except DecodeError as error:
        raise refusal(str(error)) from error


def malformed(error: Exception) -> InvalidRequest:
    """Return the error for a request that is not valid protobuf."""
    return InvalidRequest(str(error))


def _is_utf8(text: str) -> bool:
    try:
        text.encode("latin-1").decode()
    except (UnicodeEncodeError, UnicodeDecodeError):
        return False
    return True
