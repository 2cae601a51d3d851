"""Renews and expires leases. Only the leader tracks deadlines, so followers forward to it.

    request  := "q" id (u64) renew (u8) lease (i64)
    response := "a" id (u64) error (u8) remaining (i64) granted (i64)

The leader uses a deadline only after a ReadIndex round that started after the request, so that a
deposed leader can neither renew nor revoke a lease.
"""

import logging
from collections.abc import Callable
from functools import partial
from math import ceil
from struct import Struct

from kvstore.apply import Outcome
from kvstore.apply.command import OperationKind
from kvstore.base.cluster_version import LEASE_CHECKPOINTS
from kvstore.base.errors import (
    NoLeader,
    NotPrimaryLessor,
    ProtocolError,
    ReadLeaderChanged,
    ReadTimedOut,
    RequestRefused,
    RpcError,
    SpaceExceeded,
    Stopped,
)
from kvstore.base.ids import LeaseId, MemberId
from kvstore.lease import TimeToLive
from kvstore.lease.checkpointer import Checkpointer
from kvstore.lease.checkpoints import Checkpoint, encode_checkpoint
from kvstore.member.loop.proposals import first_number
from kvstore.member.member import Member
from kvstore.transport.session import Channel
from kvstore.wire.pb import rpc_pb2

logger = logging.getLogger(__name__)

_REQUEST = Struct("<cQBq")
_RESPONSE = Struct("<cQBqq")
_REQUEST_KIND = b"q"
_RESPONSE_KIND = b"a"
_EXPIRY_INTERVAL_S = 0.5
_LOG_INTERVAL_S = 10.0
_GONE = TimeToLive(0, 0)

LeaseCallback = Callable[[TimeToLive | RpcError], None]
"""Called once. A lease that does not exist has `TimeToLive(0, 0)`."""

_ERRORS: tuple[type[RpcError], ...] = (
    ReadTimedOut,
    NoLeader,
    NotPrimaryLessor,
    ReadLeaderChanged,
    Stopped,
)


class _LeaseRequest:
    """A keep-alive or time-to-live request that awaits the leader's response."""

    __slots__ = ("deadline", "done", "lease", "renew", "sent_to")

    def __init__(
        self, lease: LeaseId, done: LeaseCallback, *, renew: bool, deadline: float
    ) -> None:
        self.lease = lease
        self.done = done
        self.renew = renew
        self.deadline = deadline
        self.sent_to: MemberId | None = None


class LeaseKeeper:
    """Serves keep-alive and time-to-live requests, and revokes expired leases on the leader."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._requests: dict[int, _LeaseRequest] = {}
        self._next_id = first_number(member.incarnation)
        self._expiry_due = self._log_not_before = 0.0
        self._expiry_under_way = False
        self._checkpointing: Checkpointer | None = None
        """The checkpointer of the term that has a checkpoint under way."""
        member.register(
            receivers={Channel.LEASE: self._receive},
            on_leader_change=self._leadership_changed,
            on_applied=self._settle,
        )

    def renew(self, lease: LeaseId, done: LeaseCallback) -> None:
        """Restart the TTL of `lease`."""
        self._submit(lease, done, renew=True)

    def time_to_live(self, lease: LeaseId, done: LeaseCallback) -> None:
        """Query the remaining TTL of `lease`."""
        self._submit(lease, done, renew=False)

    def tick(self) -> None:
        """Resend lost requests, fail those that timed out, and revoke expired leases."""
        self._resend()
        now = self._member.clock.monotonic()
        self._checkpoint(now)
        if now >= self._expiry_due:
            self._expiry_due = now + _EXPIRY_INTERVAL_S
            self._expire(now)

    # --- on any member

    def _resend(self) -> None:
        now = self._member.clock.monotonic()
        for number, request in list(self._requests.items()):
            if request.deadline <= now:
                del self._requests[number]
                request.done(NoLeader() if request.sent_to is None else ReadTimedOut())
                continue
            if request.sent_to is not None and not self._member.links.is_linked(request.sent_to):
                request.sent_to = None  # possibly lost; the request is idempotent
            if request.sent_to is None:
                self._dispatch(number, request)

    def _submit(self, lease: LeaseId, done: LeaseCallback, *, renew: bool) -> None:
        deadline = self._member.clock.monotonic() + self._member.config.request_timeout_s
        request = _LeaseRequest(lease, done, renew=renew, deadline=deadline)
        number = self._next_id
        self._next_id += 1
        self._requests[number] = request
        self._dispatch(number, request)

    def _dispatch(self, number: int, request: _LeaseRequest) -> None:
        member = self._member
        if member.is_leader:
            del self._requests[number]
            done = partial(self._on_own_response, number, request)
            own = _LeaseRequest(request.lease, done, renew=request.renew, deadline=0.0)
            self._confirm_and_respond(own)
            return
        leader = member.consensus.leader
        if leader is None or not member.links.is_linked(leader):
            return
        request.sent_to = leader
        message = _REQUEST.pack(_REQUEST_KIND, number, request.renew, request.lease)
        member.links.send(leader, Channel.LEASE, message)

    def _on_own_response(
        self, number: int, request: _LeaseRequest, result: TimeToLive | RpcError
    ) -> None:
        if isinstance(result, (NotPrimaryLessor, ReadLeaderChanged)):
            self._requests[number] = request  # for the next leader
        else:
            request.done(result)

    def _leadership_changed(self, _: bool) -> None:  # noqa: FBT001
        self._member.machine.lessor.demote()
        for request in self._requests.values():
            request.sent_to = None  # resend: the requests are idempotent
        if self._requests:
            self._member.scheduler.soon(self._resend)

    def _settle(self) -> None:
        member = self._member
        if not member.is_leader:
            return
        machine, now = member.machine, member.clock.monotonic()
        # An entry of an earlier term may still remove a mark.
        if not machine.lessor.is_primary and machine.applied.term == member.consensus.term:
            self._promote(now)
        machine.lessor.settle(now)
        if member.config.opened_at_ms:  # it may be closed before the next tick
            self._checkpoint(now)

    # --- on the leader

    def _promote(self, now: float) -> None:
        member = self._member
        lessor, config = member.machine.lessor, member.config
        is_lone = config.opened_at_ms > 0 and len(member.cluster.applied.members) == 1
        closed_ms = 0
        # A later checkpoint means that only the member has restarted, under living holders.
        if is_lone and 0 < lessor.clock.unix_ms < config.opened_at_ms:
            closed_ms = max(int(1000 * member.clock.unix()) - lessor.clock.unix_ms, 0)
        lessor.promote(now, config.election_timeout_s, is_lone=is_lone, closed_ms=closed_ms)
        self._expire(now)

    def _checkpoint(self, now: float) -> None:
        member = self._member
        machine = member.machine
        checkpointer = machine.lessor.checkpointer
        if (
            checkpointer is None
            or checkpointer is self._checkpointing
            or machine.cluster_version < LEASE_CHECKPOINTS
            or machine.lessor.is_standby
            or not checkpointer.is_due(now)
        ):
            return
        self._checkpointing = checkpointer
        unix_ms = ceil(1000 * member.clock.unix()) if member.config.opened_at_ms else 0
        # Time counts only if holders could have renewed, which takes a quorum.
        member.read(partial(self._propose_checkpoint, checkpointer, now, unix_ms))

    def _propose_checkpoint(
        self, checkpointer: Checkpointer, now: float, unix_ms: int, error: RpcError | None
    ) -> None:
        member = self._member
        if checkpointer is not member.machine.lessor.checkpointer:
            return
        if error is not None:
            self._checkpointing = None
            checkpointer.failed(member.clock.monotonic())
            return
        checkpoint = checkpointer.take(now, member.machine.applied.index, unix_ms)
        member.propose(
            OperationKind.LEASE_CHECKPOINT,
            encode_checkpoint(checkpoint),
            partial(self._checkpointed, checkpointer, checkpoint),
            leader_only=True,
        )

    def _checkpointed(
        self, checkpointer: Checkpointer, checkpoint: Checkpoint, outcome: Outcome
    ) -> None:
        member = self._member
        if checkpointer is not member.machine.lessor.checkpointer or not member.is_leader:
            return
        now = member.clock.monotonic()
        if isinstance(outcome, RequestRefused):
            checkpointer.refused()
        if isinstance(outcome, RpcError):
            checkpointer.failed(now)
        else:
            checkpointer.applied(checkpoint)
        self._checkpointing = None
        self._checkpoint(now)

    def _confirm_and_respond(self, request: _LeaseRequest) -> None:
        """Respond from the local deadlines, once a ReadIndex round has confirmed leadership."""

        def confirmed(error: RpcError | None) -> None:
            if error is not None:
                request.done(error)
                return
            self._respond(request)

        self._member.read(confirmed)

    def _respond(self, request: _LeaseRequest) -> None:
        lessor, now = self._member.keyspace.tables.lessor, self._member.clock.monotonic()
        if not lessor.is_primary:
            request.done(NotPrimaryLessor())
        elif request.renew:

            def renewed(ttl_s: int | NotPrimaryLessor) -> None:
                if isinstance(ttl_s, NotPrimaryLessor):
                    request.done(ttl_s)
                else:
                    self._member.metrics.leases_renewed += ttl_s > 0
                    request.done(TimeToLive(ttl_s, ttl_s))

            lessor.renew(request.lease, now, renewed)
            self._checkpoint(now)
        else:
            request.done(lessor.time_to_live(request.lease, now) or _GONE)

    def _expire(self, now: float) -> None:
        lessor = self._member.machine.lessor
        if self._expiry_under_way or not lessor.has_expired(now):
            return
        self._expiry_under_way = True

        def confirmed(error: RpcError | None) -> None:
            self._expiry_under_way = False
            if error is not None or not self._member.is_leader:
                return
            after = self._member.clock.monotonic()
            count_max = self._member.config.limits.entry_operations_max
            for lease in self._member.keyspace.tables.lessor.expired(after, count_max):
                payload = rpc_pb2.LeaseRevokeRequest(ID=lease).SerializeToString()
                # Leader-only: a successor may have renewed the lease before this reaches it.
                self._member.propose(
                    OperationKind.LEASE_EXPIRE,
                    payload,
                    partial(self._log_refusal, lease),
                    leader_only=True,
                )

        self._member.read(confirmed)

    def _log_refusal(self, lease: LeaseId, outcome: Outcome) -> None:
        if not isinstance(outcome, SpaceExceeded):
            return
        now = self._member.clock.monotonic()
        if now >= self._log_not_before:
            self._log_not_before = now + _LOG_INTERVAL_S
            logger.error(
                "an expired lease keeps its keys, because there is no disk space to delete them:"
                " free space, or delete its keys in smaller ranges and compact",
                extra={"lease": f"{lease:016x}"},
            )

    # --- peer messages

    def _receive(self, sender: MemberId, message: bytes) -> None:
        if message[:1] == _REQUEST_KIND and len(message) == _REQUEST.size:
            _, number, renew, lease = _REQUEST.unpack(message)
            self._serve(sender, number, LeaseId(lease), renew=bool(renew))
        elif message[:1] == _RESPONSE_KIND and len(message) == _RESPONSE.size:
            _, number, error, remaining, granted = _RESPONSE.unpack(message)
            if error > len(_ERRORS):
                raise ProtocolError(f"unknown error {error} on the lease channel")
            self._on_response(sender, number, error, TimeToLive(remaining, granted))
        else:
            raise ProtocolError("unknown message on the lease channel")

    def _serve(self, sender: MemberId, number: int, lease: LeaseId, *, renew: bool) -> None:
        def done(result: TimeToLive | RpcError) -> None:
            error, ttl = 0, _GONE
            if isinstance(result, RpcError):
                error = next(
                    (i for i, kind in enumerate(_ERRORS, 1) if isinstance(result, kind)), 1
                )
            else:
                ttl = result
            message = _RESPONSE.pack(_RESPONSE_KIND, number, error, *ttl)
            self._member.links.send(sender, Channel.LEASE, message)

        if not self._member.is_leader:
            done(NotPrimaryLessor())
            return
        self._confirm_and_respond(_LeaseRequest(lease, done, renew=renew, deadline=0.0))

    def _on_response(self, sender: MemberId, number: int, error: int, ttl: TimeToLive) -> None:
        request = self._requests.get(number)
        if request is None or request.sent_to != sender:
            return
        if error and _ERRORS[error - 1] in (NotPrimaryLessor, ReadLeaderChanged):
            request.sent_to = None  # the leader has changed; retry on the next tick
            return
        del self._requests[number]
        request.done(_ERRORS[error - 1]() if error else ttl)
