"""Keeps every client request from a member that is recovering (`kvstore.member.recovery`).

A request waits for the recovery to end, which in a new cluster takes only an election, and is
otherwise refused. No handler has seen it by then. Only the probes are listed here, so a new route
is closed by default.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.errors import Code, MemberRecovering, RpcError
from kvstore.base.limits import KIB, MIB
from kvstore.member import Member
from kvstore.member.recovery import Recovery
from kvstore.rpc.access import PendingStream
from kvstore.rpc.call import StreamCall, StreamHandler, StreamMethod, UnaryCall, UnaryMethod
from kvstore.rpc.gateway.calls import error_response
from kvstore.rpc.http.endpoints import PROBE_PATHS
from kvstore.rpc.pipeline import GuardedStream
from kvstore.rpc.steps import run_step
from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond

PROBE_SERVICE: Final = "/grpc.health.v1.Health/"
"""The prefix of the only RPCs that a recovering member serves."""
_OPEN_PATHS: Final = PROBE_PATHS | {"/version"}
"""`/version` is a constant, which scripts use as a probe."""
_HELD_BYTES_MAX: Final = 16 * MIB
_REQUEST_OVERHEAD_BYTES: Final = 4 * KIB
_DEADLINE_SHARE: Final = 0.9
"""A request is refused before its deadline, so that the client learns the cause."""

_Ended = Callable[[RpcError | None], None]


class RecoveryGate:
    """Holds requests while the member is recovering."""

    def __init__(self, member: Member, recovery: Recovery) -> None:
        self._member = member
        self._held: dict[_Ended, int] = {}
        """The callback of each waiting request, and its size."""
        self._held_bytes = 0
        recovery.when_done(self._release_all)

    def hold_call(self, method: UnaryMethod, call: UnaryCall, raw: bytes) -> None:
        """Pass a call to `method` after the recovery, or fail it."""

        def ended(error: RpcError | None) -> None:
            if error is not None:
                call.fail(error.code, error.message)
            elif call.is_open:
                method.handle(call, raw)

        self._hold(ended, size_bytes=len(raw), deadline_s=call.timeout_s)

    def hold_stream(self, method: StreamMethod, call: StreamCall) -> StreamHandler:
        """Open a stream after the recovery, or fail it."""
        open_ = partial(GuardedStream, open_=method.open)
        return PendingStream(call, self._hold, open_, overflow=MemberRecovering)

    def guarded_http(self, handle: HttpHandler) -> HttpHandler:
        """Wrap the handler of a client port, with the gateway, its WebSockets and the web UI."""
        if not self._member.is_recovering:
            return handle

        def guarded(request: HttpRequest, respond: Respond) -> None:
            if not self._member.is_recovering or request.path in _OPEN_PATHS:
                handle(request, respond)
            else:
                ended = partial(_resume_http, handle, request, respond)
                self._hold(ended, size_bytes=len(request.body))

        return guarded

    def _hold(self, ended: _Ended, *, size_bytes: int = 0, deadline_s: float | None = None) -> None:
        size_bytes += _REQUEST_OVERHEAD_BYTES
        if self._held_bytes + size_bytes > _HELD_BYTES_MAX:
            ended(MemberRecovering())
            return
        self._held[ended] = size_bytes
        self._held_bytes += size_bytes
        wait_s = self._member.config.request_timeout_s
        if deadline_s is not None:
            wait_s = min(wait_s, _DEADLINE_SHARE * deadline_s)
        self._member.scheduler.later(wait_s, partial(self._release, ended, MemberRecovering()))

    def _release(self, ended: _Ended, error: RpcError | None) -> None:
        if ended in self._held:
            self._held_bytes -= self._held.pop(ended)
            run_step(partial(ended, error), ended)

    def _release_all(self) -> None:
        for ended in list(self._held):
            self._release(ended, None)


def peer_port_refusal(member: Member, request: HttpRequest) -> HttpResponse | None:
    """Return the response to an HTTP request on the peer port, unless it may be served."""
    if member.is_recovering and request.path not in _OPEN_PATHS:
        return error_response(Code.UNAVAILABLE, MemberRecovering.message)
    return None


def _resume_http(
    handle: HttpHandler, request: HttpRequest, respond: Respond, error: RpcError | None
) -> None:
    if not respond.is_open:
        return
    if error is None:
        handle(request, respond)
    else:
        respond(error_response(error.code, error.message))
