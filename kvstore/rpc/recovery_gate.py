"""Keeps every client request from a member that is recovering (`kvstore.member.recovery`).

A request waits for the recovery to end, which in a new cluster takes only an election, and is
otherwise refused. No handler has seen it by then. Only the probes are let through, so a new route
is closed by default.
"""

from functools import partial
from typing import Final

from kvstore.base.errors import Code, MemberRecovering, RpcError
from kvstore.member import Member
from kvstore.member.recovery import Recovery
from kvstore.rpc.call import StreamCall, StreamHandler, StreamMethod, UnaryCall, UnaryMethod
from kvstore.rpc.gateway.calls import error_response
from kvstore.rpc.held_requests import Ended, HeldRequests
from kvstore.rpc.http.endpoints import PROBE_PATHS
from kvstore.rpc.pipeline import PendingStream
from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond

_OPEN_PATHS: Final = PROBE_PATHS | {"/version"}
"""`/version` is a constant, which scripts use as a probe."""
_DEADLINE_MARGIN_S: Final = 1.0
"""A refusal must arrive before the deadline, of which a delayed handshake has used a part."""


class RecoveryGate:
    """Holds requests while the member is recovering."""

    def __init__(self, member: Member, recovery: Recovery) -> None:
        self._member = member
        self.held = HeldRequests(member.scheduler, MemberRecovering)
        recovery.when_done(self.held.release_all)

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
        return PendingStream(call, self._hold, method.open, overflow=MemberRecovering)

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

    def _hold(self, ended: Ended, *, size_bytes: int = 0, deadline_s: float | None = None) -> None:
        wait_s = self._member.config.request_timeout_s
        if deadline_s is not None:
            wait_s = min(wait_s, max(deadline_s - _DEADLINE_MARGIN_S, deadline_s / 2))
        self.held.hold(ended, wait_s=wait_s, size_bytes=size_bytes)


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
