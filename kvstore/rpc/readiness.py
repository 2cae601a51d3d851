"""Redirects clients to other members until this one has joined its cluster and caught up.

etcd accepts no connections until then, so it cannot even be backed up without a quorum. Here the
decision is made per request. etcd's Go client retries any request, even a write, on its next
endpoint if it fails with the one message that means "never sent". That is safe here, because the
request is rejected before any handler sees it. Other gRPC clients are sent away by
`declining`. Requests through the gateway wait for the cluster as usual.

Every RPC but the probes passes through here, and none reaches a handler during a recovery.
"""

import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from google.protobuf.message import DecodeError

from kvstore.base.errors import Code, MemberNotReady, RpcError, Stopped
from kvstore.member import Member
from kvstore.rpc import kv_checks
from kvstore.rpc.access import IGNORED_STREAM, PendingStream
from kvstore.rpc.call import (
    Method,
    StreamCall,
    StreamHandler,
    StreamMethod,
    UnaryCall,
    UnaryCalls,
    UnaryMethod,
)
from kvstore.rpc.declining import Declining
from kvstore.rpc.pipeline import GuardedStream
from kvstore.rpc.recovery_gate import PROBE_SERVICES, RecoveryGate
from kvstore.wire.pb import rpc_pb2

logger = logging.getLogger(__name__)

NOT_READY: Final = "there is no connection available"
"""Clients match the exact message, so the cause is only logged."""
_RETRYING_CLIENT: Final = "client-api-version"
"""Sent as metadata by etcd's Go client, and by our own client if it has several endpoints."""
_CLIENT_ATTEMPTS: Final = 100
"""The Go client's retry limit.

Each rejection is delayed by the request timeout divided by this, so a client with only this
endpoint waits for an election as long as any other client.
"""

_ABOUT_THIS_MEMBER: Final = (
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/Hash",
    "/etcdserverpb.Maintenance/Defragment",
    "/etcdserverpb.Maintenance/MoveLeader",
    "/kvstorepb.ClusterVersion/",
)
"""Prefixes of the unary methods that concern this particular member."""
_REOPENED_STREAMS: Final = ("/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive")
"""The streams that the Go client retries; it does not retry Snapshot, RangeStream or Observe."""
_SNAPSHOT: Final = "/etcdserverpb.Maintenance/Snapshot"
_OBSERVE: Final = "/v3electionpb.Election/Observe"


def _is_serializable_txn(raw: bytes) -> bool:
    request = rpc_pb2.TxnRequest.FromString(raw)
    return kv_checks.is_read_only(request) and kv_checks.is_serializable(request)


def _refuse_stream(call: StreamCall) -> None:
    if call.is_open:
        call.finish(Code.UNAVAILABLE, NOT_READY)


_IS_LOCAL_READ: Final[Mapping[str, Callable[[bytes], bool]]] = {
    "/etcdserverpb.KV/Range": lambda raw: rpc_pb2.RangeRequest.FromString(raw).serializable,
    "/etcdserverpb.KV/Txn": _is_serializable_txn,
    "/etcdserverpb.Cluster/MemberList": lambda raw: (
        not rpc_pb2.MemberListRequest.FromString(raw).linearizable
    ),
    "/etcdserverpb.Lease/LeaseLeases": lambda _: True,
    "/kvstorepb.ClientLoad/Top": lambda _: True,
    "/kvstorepb.Revisions/Times": lambda _: True,
    "/kvstorepb.Revisions/Authors": lambda _: True,
}
"""For each method that can be served without a quorum, a test of whether a request can be."""


def needs_quorum(path: str, raw: bytes) -> bool:
    """Whether a unary request cannot be served from this member's state alone."""
    is_local_read = _IS_LOCAL_READ.get(path)
    try:
        return is_local_read is None or not is_local_read(raw)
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

    @property
    def is_ready(self) -> bool:
        """Whether the member has caught up with its cluster."""
        return self._is_ready

    def tick(self) -> None:
        """Detect a loss of readiness, and probe with a linearizable read while not ready."""
        if self._is_receiving_snapshot() or self._member.stalls.problem:
            self._is_ready = False
        if not (self._is_ready or self._is_probing or self._member.is_recovering):
            self._is_probing = True
            self._member.read(self._probed)

    def recovered(self) -> None:
        """Become ready: a recovery ends with a linearizable read."""
        self._probed(None)

    def sends_clients_away(self) -> bool:
        """Whether gRPC clients should prefer another member."""
        return not self._is_ready and self._declining.is_useful

    def stop(self) -> None:
        """Fail the requests that are held."""
        self._declining.held.release_all(Stopped())
        self._gate.held.release_all(Stopped())

    def guarded(self, path: str, method: Method) -> Method:
        """Wrap `method` in the readiness check."""
        if path.startswith(PROBE_SERVICES):
            return method
        if isinstance(method, StreamMethod):
            return StreamMethod(partial(self._open, path, method))
        handle, handle_each = method.handle, method.handle_each

        def checked(call: UnaryCall, raw: bytes) -> None:
            if self._is_ready:
                handle(call, raw)
            elif self._refuses(path, call, raw):
                self._member.scheduler.later(
                    self._delay_s, partial(self._decide, method, call, raw)
                )
            else:
                self._decline_or_serve(path, method, call, raw)

        def checked_each(calls: UnaryCalls, messages: list[bytes]) -> None:
            assert handle_each is not None
            if self._is_ready:
                handle_each(calls, messages)
                return
            for index, raw in enumerate(messages):
                checked(calls.one(index), raw)

        return UnaryMethod(checked, checked_each if handle_each else None, method.only_reads)

    def _probed(self, error: RpcError | None) -> None:
        self._is_probing = False
        if error is None:
            self._is_ready, self._has_logged = True, False
            self._declining.held.release_all()

    def _refuses(self, path: str, call: UnaryCall, raw: bytes) -> bool:
        if _RETRYING_CLIENT not in call.metadata:
            return False
        if self._member.is_recovering:
            return True
        if path.startswith(_ABOUT_THIS_MEMBER):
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
        if path.startswith(_ABOUT_THIS_MEMBER) or not self._declining.is_useful:
            return False
        return self._member.is_recovering or needs_quorum(path, raw)

    def _declines_stream(self, path: str) -> bool:
        if path == _SNAPSHOT or not self._declining.is_useful:
            return False
        return self._member.is_recovering or path in _REOPENED_STREAMS or path == _OBSERVE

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

    def _open(self, path: str, method: StreamMethod, call: StreamCall) -> StreamHandler:
        if self._is_ready:
            return method.open(call)
        if path not in _REOPENED_STREAMS or _RETRYING_CLIENT not in call.metadata:
            if self._declines_stream(path) and self._declining.applies_to(plain := call, path, b""):
                open_ = partial(GuardedStream, open_=partial(self._serve_stream, method))
                wait = partial(self._declining.hold, plain, path, b"")
                return PendingStream(call, wait, open_, overflow=MemberNotReady)
            return self._serve_stream(method, call)
        self._log_refusal()
        # Also delayed, because the Go client's `KeepAliveOnce` retries without backoff.
        self._member.scheduler.later(self._delay_s, partial(_refuse_stream, call))
        return IGNORED_STREAM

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
        else:
            why = "catching up with the leader"
        logger.warning("not ready: clients are sent to other members", extra={"why": why})
