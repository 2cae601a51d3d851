"""The checks that precede every handler, in etcd's order: learner, client version, leader.

Also catches exceptions from handlers, so that an error fails only its own call or stream.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Protocol, TypeVar

from google.protobuf.message import DecodeError, Message

from kvstore.base.errors import (
    InvalidClientApiVersion,
    InvalidRequest,
    LearnerRefused,
    NoLeader,
    RpcError,
)
from kvstore.member.failures import request_failed
from kvstore.rpc.access import AccessControl, Need
from kvstore.rpc.call import (
    StreamCall,
    StreamHandler,
    StreamMethod,
    UnaryCall,
    UnaryMethod,
)

_Request = TypeVar("_Request", bound=Message)

Handler = Callable[[UnaryCall, bytes], None]


class MemberStatus(Protocol):
    """The member state that the pipeline's checks depend on."""

    @property
    def is_learner(self) -> bool: ...

    def seconds_without_leader(self) -> float: ...


class Pipeline:
    """Wraps handlers in the checks that all RPCs share, like gRPC interceptors."""

    def __init__(self, member: MemberStatus, access: AccessControl | None = None) -> None:
        """Without `access`, callers are not authenticated."""
        self._member = member
        self._access = access

    def unary(
        self,
        handle: Handler,
        *,
        on_learner: bool = False,
        needs: Need = Need.NOTHING,
    ) -> UnaryMethod:
        """Wrap a unary handler in the checks; an error that it raises becomes the call's status."""

        def checked(call: UnaryCall, message: bytes) -> None:
            try:
                self.check(call.metadata, on_learner=on_learner)
                # Without metadata there is no token to wait for.
                if self._access is not None and (call.metadata or needs is not Need.NOTHING):
                    self._identified(handle, needs, call, message)
                else:
                    handle(call, message)
            except Exception as cause:  # an error fails only this call
                error = request_failed(cause)
                call.fail(error.code, error.message)

        return UnaryMethod(checked)

    def stream(
        self, open_: Callable[[StreamCall], StreamHandler], *, needs: Need = Need.NOTHING
    ) -> StreamMethod:
        """Return a streaming method that opens only after its caller has been authorized.

        An error that its handler raises becomes the stream's status.
        """
        checked = open_ if self._access is None else self._access.stream(open_, needs=needs)
        return StreamMethod(lambda call: GuardedStream(call, checked))

    def check(self, metadata: Mapping[str, str], *, on_learner: bool = False) -> None:
        """Reject a call if its metadata or this member's state requires it."""
        if not on_learner and self._member.is_learner:
            raise LearnerRefused
        if not metadata:
            return
        version = metadata.get("client-api-version")
        if version is not None and not _is_utf8(version):
            raise InvalidClientApiVersion
        if metadata.get("hasleader") == "true" and self._member.seconds_without_leader() > 0:
            raise NoLeader

    def require(self, call: UnaryCall, needs: Need) -> None:
        """Authorize the caller, for a handler that must validate the request first."""
        if self._access is not None:
            self._access.require(call, needs)

    def _identified(self, handle: Handler, needs: Need, call: UnaryCall, message: bytes) -> None:
        """Wait until the caller's token is applied here, authorize it, and call the handler."""
        access = self._access
        assert access is not None
        if access.must_wait(call.metadata):
            access.when_known(partial(self._known, handle, needs, call, message))
            return
        access.require(call, needs)
        handle(call, message)

    def _known(
        self,
        handle: Handler,
        needs: Need,
        call: UnaryCall,
        message: bytes,
        error: RpcError | None,
    ) -> None:
        try:
            if error is not None:
                raise error
            assert self._access is not None
            self._access.require(call, needs)
            handle(call, message)
        except RpcError as refusal:
            call.fail(refusal.code, refusal.message)

    def check_voter(self) -> None:
        """Reject the call if this member is a learner."""
        if self._member.is_learner:
            raise LearnerRefused


class GuardedStream:
    """Wraps a stream's handler so that an exception in it fails only that stream."""

    __slots__ = ("_call", "_handler")

    def __init__(self, call: StreamCall, open_: Callable[[StreamCall], StreamHandler]) -> None:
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


def decoded(kind: type[_Request], raw: bytes) -> _Request:
    """Decode `raw` as a message of type `kind`.

    Raises:
        InvalidRequest: `raw` is malformed.
    """
    try:
        return kind.FromString(raw)
    except DecodeError as error:
        raise malformed(error) from error


def malformed(error: Exception) -> InvalidRequest:
    """Return the error for a request that is not valid protobuf."""
    return InvalidRequest(str(error))


def _is_utf8(text: str) -> bool:
    try:
        text.encode("latin-1").decode()
    except (UnicodeEncodeError, UnicodeDecodeError):
        return False
    return True
