"""The checks before every handler, in etcd's order: learner, client version, leader."""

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
from kvstore.member.guarded import request_failed
from kvstore.rpc.access import AccessControl, Need
from kvstore.rpc.call import (
    StreamCall,
    StreamHandler,
    StreamMethod,
    UnaryCall,
    UnaryMethod,
)
from kvstore.rpc.guarded_stream import GuardedStream

_Request = TypeVar("_Request", bound=Message)

Handler = Callable[[UnaryCall, bytes], None]


class Gatekeeper(Protocol):
    """The pipeline's questions to the member."""

    @property
    def is_learner(self) -> bool: ...

    def seconds_without_leader(self) -> float: ...


class Pipeline:
    """The checks that are the same for every rpc of a member."""

    def __init__(self, member: Gatekeeper, access: AccessControl | None = None) -> None:
        """Without `access`, callers are not identified."""
        self._member = member
        self._access = access

    def unary(
        self,
        handle: Handler,
        *,
        on_learner: bool = False,
        needs: Need = Need.NOTHING,
    ) -> UnaryMethod:
        """Return `handle` behind the checks; an error that it raises becomes the call's status."""

        def checked(call: UnaryCall, message: bytes) -> None:
            try:
                self.check(call.metadata, on_learner=on_learner)
                # Without metadata there is no token that could be waited for.
                if self._access is not None and (call.metadata or needs is not Need.NOTHING):
                    self._identified(handle, needs, call, message)
                else:
                    handle(call, message)
            except Exception as cause:  # any error ends this call only
                error = request_failed(cause)
                call.fail(error.code, error.message)

        return UnaryMethod(checked)

    def stream(
        self, open_: Callable[[StreamCall], StreamHandler], *, needs: Need = Need.NOTHING
    ) -> StreamMethod:
        """Return a streaming method that opens once its caller is known and permitted.

        An error that its handler raises becomes the stream's status.
        """
        checked = open_ if self._access is None else self._access.stream(open_, needs=needs)
        return StreamMethod(lambda call: GuardedStream(call, checked))

    def check(self, metadata: Mapping[str, str], *, on_learner: bool = False) -> None:
        """Refuse a call, by its metadata and this member's state."""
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
        """Check the caller, for a handler that has to look at the request first."""
        if self._access is not None:
            self._access.require(call, needs)

    def _identified(self, handle: Handler, needs: Need, call: UnaryCall, message: bytes) -> None:
        """Call the handler once the caller's token is known here, if the caller is permitted."""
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
        """Refuse calls on a learner."""
        if self._member.is_learner:
            raise LearnerRefused


def decoded(kind: type[_Request], raw: bytes) -> _Request:
    """Return the request that `raw` holds.

    Raises:
        InvalidRequest: `raw` is malformed.
    """
    try:
        return kind.FromString(raw)
    except DecodeError as error:
        raise malformed(error) from error


def malformed(error: Exception) -> InvalidRequest:
    """Return the refusal of a message that is not the rpc's protobuf."""
    return InvalidRequest(str(error))


def _is_utf8(text: str) -> bool:
    try:
        text.encode("latin-1").decode()
    except (UnicodeEncodeError, UnicodeDecodeError):
        return False
    return True
