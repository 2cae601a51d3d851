"""Redirects clients to other members while this one is not caught up with a leader.

etcd accepts no connections until it joins, so it cannot be backed up without a quorum. Here the
decision is made per request. etcd's Go client retries any request, even a write, on its next
endpoint if it fails with the one message that means "never sent". That is safe here, because the
request is rejected before any handler sees it. Other gRPC clients are sent away by
`declining`. Requests through the gateway wait for the cluster as usual.

A member whose leader falls silent gives up its clients in three steps (see `RaftTiming`). In doubt,
it holds the requests of clients that retry, so that they can still be refused as never sent. Cut
off, it refuses them. Other clients may know no other member, and are sent away only once no
election can explain the silence.

Every RPC but the probes passes through here, and none reaches a handler during a recovery.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from google.protobuf.message import DecodeError

from kvstore.base.errors import Code, MemberNotReady, RpcError, Stopped
from kvstore.member import Member
from kvstore.rpc.call import (
    IGNORED_STREAM,
    StreamCall,
    StreamHandler,
    StreamMethod,
    UnaryCall,
    UnaryMethod,
)
from kvstore.rpc.declining import Declining
from kvstore.rpc.held_requests import HeldRequests
from kvstore.rpc.pipeline import PendingStream
from kvstore.rpc.recovery_gate import RecoveryGate
from kvstore.rpc.streams import RETRYING_CLIENT
from kvstore.rpc.table import RPCS, Scope

logger = logging.getLogger(__name__)

NOT_READY: Final = "there is no connection available"
"""Clients match the exact message, so the cause is only logged."""
_CLIENT_ATTEMPTS: Final = 100
"""The Go client's retry limit.

Each rejection is delayed by the request timeout divided by this, so a client with only this
endpoint waits for an election as long as any other client.
"""


def _refuse_stream(call: StreamCall) -> None:
    if call.is_open:
        call.finish(Code.UNAVAILABLE, NOT_READY)


def needs_quorum(path: str, raw: bytes) -> bool:
    """Whether a unary request cannot be served from this member's state alone."""
    scope = RPCS[path].scope
    try:
        return scope is not Scope.LOCAL if isinstance(scope, Scope) else not scope(raw)
    except DecodeError:
        return False  # the handler reports it


class Readiness:
    """Tracks whether a member is ready, and rejects requests that another member should serve.

    A member is ready once a linearizable read has succeeded. That proves a leader, a quorum and an
    up-to-date keyspace, and unlike a write it also succeeds on a full disk.
    """

    def __init__(
        self, member: Member, gate: RecoveryGate, *, is_receiving_snapshot: Callable[[], bool]
    ) -> None:
        self._member = member
        self._gate = gate
        self._declining = Declining(member, self._log_refusal)
        self._is_receiving_snapshot = is_receiving_snapshot
        self._delay_s = member.config.request_timeout_s / _CLIENT_ATTEMPTS
        self._is_ready = False
        self._is_probing = False
        self._has_logged = False
        self._timing = member.consensus.timing
        self._silence_s = 0.0
        self.is_steady = False
        """Whether the member is ready, and has no doubt about its leader."""
        self._has_lost_leader = False
        """Whether the leader's silence is why the member is not ready."""
        self._doubted = HeldRequests(member.scheduler, MemberNotReady)
        member.register(on_leader_change=self._leader_changed)

    @property
    def is_ready(self) -> bool:
        """Whether the member has caught up with its cluster."""
        return self._is_ready

    @property
    def is_cut_off(self) -> bool:
        """Whether the leader has been silent for so long that clients should try another member."""
        return self._silence_s >= self._timing.cut_off_s

    def tick(self) -> None:
        """Detect a loss of readiness, and probe with a linearizable read while not ready."""
        if self._is_receiving_snapshot() or self._member.stalls.problem:
            self._is_ready = self._has_lost_leader = False
        self._judge_leader()
        if not (self._is_ready or self._is_probing or self._member.is_recovering):
            self._is_probing = True
            self._member.read(self._probed)

    def recovered(self) -> None:
        """Become ready: a recovery ends with a linearizable read."""
        self._probed(None)

    def sends_clients_away(self) -> bool:
        """Whether gRPC clients should prefer another member."""
        return not (self._is_ready or self._awaits_election()) and self._declining.is_useful

    def stop(self) -> None:
        """Fail the requests that are held."""
        self._declining.held.release_all(Stopped())
        self._gate.held.release_all(Stopped())
        self._doubted.release_all(MemberNotReady())

    def admit(self, path: str, method: UnaryMethod, call: UnaryCall, raw: bytes) -> None:
        """Serve, hold or reject a call that arrives while the member is not steady."""
        if self._reports_no_leader(call):
            method.handle(call, raw)
        elif self._is_ready:
            self._hold_or_serve(path, method, call, raw)
        elif self._refuses(path, call, raw):
            self._member.scheduler.later(self._delay_s, partial(self._decide, method, call, raw))
        else:
            self._decline_or_serve(path, method, call, raw)

    def open(self, path: str, method: StreamMethod, call: StreamCall) -> StreamHandler:
        """Open, hold or reject a stream."""
        if self._is_ready or self._reports_no_leader(call):
            return method.open(call)
        if RPCS[path].scope is not Scope.RESUMED or RETRYING_CLIENT not in call.metadata:
            if self._declines_stream(path) and self._declining.applies_to(plain := call, path, b""):
                open_ = partial(self._serve_stream, method)
                wait = partial(self._declining.hold, plain, path, b"")
                return PendingStream(call, wait, open_, overflow=MemberNotReady)
            return self._serve_stream(method, call)
        self._log_refusal()
        # Also delayed, because the Go client's `KeepAliveOnce` retries without backoff.
        self._member.scheduler.later(self._delay_s, partial(_refuse_stream, call))
        return IGNORED_STREAM

    def _probed(self, error: RpcError | None) -> None:
        self._is_probing = False
        if error is None:
            self._is_ready, self._has_logged = True, False
            self._has_lost_leader = False
            self._judge_leader()
            self._declining.held.release_all()

    def _leader_changed(self, _is_leader: bool) -> None:  # noqa: FBT001
        if self._is_ready:  # not from within Raft's step, because held requests may run
            self._member.scheduler.soon(self._judge_leader)

    def _judge_leader(self) -> None:
        consensus = self._member.consensus
        self._silence_s = consensus.leader_silence_s()
        if self._is_ready and self.is_cut_off:
            self._is_ready, self._has_lost_leader = False, True
        has_leader = consensus.is_leader or consensus.leader in consensus.linked
        self.is_steady = self._is_ready and has_leader and self._silence_s < self._timing.doubt_s
        if self.is_steady:
            self._doubted.release_all()
        elif not self._is_ready:
            self._doubted.release_all(MemberNotReady())

    def _awaits_election(self) -> bool:
        return self._has_lost_leader and self._silence_s < self._timing.give_up_s

    def _reports_no_leader(self, call: UnaryCall | StreamCall) -> bool:
        """Whether the gate is to refuse `call` with the error that its client has asked for."""
        return (
            self._has_lost_leader
            and not self._awaits_election()
            and call.metadata.get("hasleader") == "true"
        )

    def _hold_or_serve(self, path: str, method: UnaryMethod, call: UnaryCall, raw: bytes) -> None:
        can_move = RETRYING_CLIENT in call.metadata and RPCS[path].scope is not Scope.MEMBER
        if not (can_move and needs_quorum(path, raw)):
            method.handle(call, raw)
            return

        def ended(error: RpcError | None) -> None:
            if isinstance(error, MemberNotReady):
                call.fail(Code.UNAVAILABLE, NOT_READY)
            else:
                self._resume(method, call, raw, error)

        wait_s = self._timing.cut_off_s
        if call.timeout_s is not None:  # leave time for another member
            wait_s = min(wait_s, max(call.timeout_s / 2, self._delay_s))
        self._doubted.hold(ended, wait_s=wait_s, size_bytes=len(raw))

    def _refuses(self, path: str, call: UnaryCall, raw: bytes) -> bool:
        if RETRYING_CLIENT not in call.metadata:
            return False
        if self._member.is_recovering:
            return True
        if RPCS[path].scope is Scope.MEMBER:
            return False
        return self._is_newer_data_available() or needs_quorum(path, raw)

    def _decline_or_serve(
        self, path: str, method: UnaryMethod, call: UnaryCall, raw: bytes
    ) -> None:
        ended = partial(self._resume, method, call, raw)
        if self._declines(path, raw) and self._declining.applies_to(call, path, raw):
            self._declining.hold(call, path, raw, ended)
        else:
            self._serve(method, call, raw)

    def _declines(self, path: str, raw: bytes) -> bool:
        """Local reads are served, unlike in `_refuses`: this client may know no other member."""
        if RPCS[path].scope is Scope.MEMBER or not self.sends_clients_away():
            return False
        return self._member.is_recovering or needs_quorum(path, raw)

    def _declines_stream(self, path: str) -> bool:
        if RPCS[path].scope is Scope.MEMBER or not self.sends_clients_away():
            return False
        return self._member.is_recovering or RPCS[path].scope in (Scope.QUORUM, Scope.RESUMED)

    def _resume(
        self, method: UnaryMethod, call: UnaryCall, raw: bytes, error: RpcError | None
    ) -> None:
        if error is not None:
            call.fail(error.code, error.message)
        elif call.is_open:
            self._serve(method, call, raw)

    def _serve(self, method: UnaryMethod, call: UnaryCall, raw: bytes) -> None:
        if self._member.is_recovering:
            self._gate.hold_call(method, call, raw)
        else:
            method.handle(call, raw)

    def _serve_stream(self, method: StreamMethod, call: StreamCall) -> StreamHandler:
        if self._member.is_recovering:
            return self._gate.hold_stream(method, call)
        return method.open(call)

    def _is_newer_data_available(self) -> bool:
        """Whether another member is likely to have newer data; this one may have none at all."""
        member = self._member
        if self._has_lost_leader:
            return False  # it has what it had when it was ready
        if member.is_leader:
            return not member.is_apply_blocked
        return member.consensus.leader is not None

    def _decide(self, method: UnaryMethod, call: UnaryCall, raw: bytes) -> None:
        if not call.is_open:
            return
        if self._is_ready:
            method.handle(call, raw)
        else:
            self._log_refusal()
            call.fail(Code.UNAVAILABLE, NOT_READY)

    def _log_refusal(self) -> None:
        if self._has_logged:
            return
        self._has_logged = True
        if self._member.is_recovering:
            why = "recovering: it started without data, and has not caught up with a leader"
        elif self._is_receiving_snapshot():
            why = "receiving a snapshot"
        elif self._member.consensus.leader is None:
            why = self._member.stalls.problem or "no leader is known: check the links to the peers"
        elif self.is_cut_off:
            why = "the leader is silent: check the links to the peers"
        else:
            why = "catching up with the leader"
        logger.warning("not ready: clients are sent to other members", extra={"why": why})
