"""Membership changes: any member accepts them, and the leader proposes them one at a time.

    request  := "q" number (u64) kind (u8) learner (u8) member (u64) urls (u8) (length (u16) url)*
    response := "a" number (u64) error (u8) index (u64)

A change refused with `NotLeader` is in no log, and is retried with the next leader. The member that
accepted a change responds to its client once it has applied the change itself.
"""

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from struct import Struct, error

from kvstore.base.cluster_version import READ_REPLICAS
from kvstore.base.errors import (
    BadLeaderTransferee,
    ClusterVersionTooLow,
    LearnerNotReady,
    MemberExists,
    MemberNotFound,
    MemberNotLearner,
    MemberNotVoter,
    NoLeader,
    NotEnoughStartedMembers,
    NotLeader,
    PeerUrlExists,
    ProposalConnectionLost,
    ProposalLeaderLost,
    ProposalTimedOut,
    ProtocolError,
    RequestRefused,
    RpcError,
    Stopped,
    TooManyLearners,
    TooManyReadReplicas,
    TooManyRequests,
    Unhealthy,
)
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.member.changes import (
    HEALTH_INTERVAL_S,
    Change,
    ChangeKind,
    Health,
    changed,
    check_quorum,
    has_free_vote,
    with_voter,
)
from kvstore.member.loop.proposals import first_number
from kvstore.member.member import Member
from kvstore.raft.consensus import Membership
from kvstore.transport.session import Channel

logger = logging.getLogger(__name__)

_REQUEST = Struct("<cQBBQB")
_URL = Struct("<H")
_RESPONSE = Struct("<cQBQ")
_REQUEST_KIND, _RESPONSE_KIND = b"q", b"a"
_QUEUED_MAX = 64
_READY = 0.9
"""A learner may be promoted once it has this fraction of the leader's log (etcd's rule)."""

Done = Callable[[RpcError | None], None]
"""Called once: with None when this member has applied the change, or else with an error."""

_ERRORS: tuple[type[RpcError], ...] = (
    NotLeader,
    ProposalTimedOut,
    ProposalLeaderLost,
    Stopped,
    TooManyRequests,
    MemberNotFound,
    MemberExists,
    PeerUrlExists,
    NotEnoughStartedMembers,
    MemberNotLearner,
    LearnerNotReady,
    TooManyLearners,
    Unhealthy,
    TooManyReadReplicas,
    MemberNotVoter,
)
"""The error codes of the peer protocol, numbered from 1. Only append to this list."""


@dataclass(slots=True)
class _ChangeRequest:
    """A change requested by a client of this member."""

    change: Change
    done: Done
    deadline: float
    sent_to: MemberId | None = None
    index: LogIndex | None = None
    """The change's log index, once the leader has reported it."""


@dataclass(slots=True)
class _QueuedChange:
    """A change queued on the leader. `respond` is called once, with its index or an error."""

    change: Change
    respond: Callable[[LogIndex | RpcError], None]
    deadline: float


@dataclass(slots=True)
class _ProposedChange:
    queued: _QueuedChange
    index: LogIndex
    term: Term


@dataclass(slots=True)
class _CatchUpRound:
    """A catch-up round. A member that completes one within an election timeout is up to date."""

    target: LogIndex
    began_at: float


class Reconfiguration:
    """Forwards membership changes to the leader, and proposes them on the leader."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._requests: dict[int, _ChangeRequest] = {}
        self._next_number = first_number(member.incarnation)
        self._queue: deque[_QueuedChange] = deque()
        self._proposed: _ProposedChange | None = None
        self._rounds: dict[MemberId, _CatchUpRound] = {}
        self.lagging_voters: set[MemberId] = set()
        """The new voters of this leadership that have not caught up yet."""
        self.notices: dict[bytes, Callable[[MemberId], None]] = {}
        """The handlers of other messages on the cluster channel, which get the sender."""
        self.before_leaving: Callable[[Callable[[], None]], None] | None = None
        """Gets the function that submits this member's own removal, to call after a handover."""
        member.register(
            receivers={Channel.CLUSTER: self._receive},
            on_leader_change=self._leadership_changed,
            on_applied=self._applied,
            on_removed=self._removed,
        )

    def change(self, change: Change, done: Done) -> None:
        """Submit `change`, unless it would endanger the quorum.

        Raises:
            RequestRefused: the change is invalid, or would endanger the quorum.
            Unavailable: the change cannot be made now.
        """
        member = self._member
        is_leaving = change.kind is ChangeKind.REMOVE and change.member == member.id
        if self.before_leaving is None or not is_leaving or member.failure is not None:
            self._submit(change, done, self._health())
            return

        def submit() -> None:
            # A node may leave right after its start, when no link is old enough to be healthy.
            health = self._health()
            try:
                self._submit(change, done, replace(health, healthy=health.active))
            except RpcError as refusal:
                done(refusal)

        self.before_leaving(submit)

    def _submit(self, change: Change, done: Done, health: Health) -> None:
        member, config = self._member, self._member.config
        if member.failure is not None:
            raise Stopped
        if self._lacks_version(change) and not self._is_version_rising():
            raise ClusterVersionTooLow
        if config.strict_reconfiguration and change.kind is not ChangeKind.PROMOTE:
            check_quorum(change, health)
        if len(self._requests) >= _QUEUED_MAX:
            raise TooManyRequests
        number, self._next_number = self._next_number, self._next_number + 1
        deadline = member.clock.monotonic() + config.request_timeout_s
        self._requests[number] = _ChangeRequest(change, done, deadline)
        self._dispatch(number)

    @property
    def is_idle_leader(self) -> bool:
        """Whether this member leads, and would propose a change at once."""
        consensus = self._member.consensus
        return (
            consensus.is_leader
            and consensus.is_own_term_committed
            and not (self._queue or self._proposed or consensus.is_transferring)
            and consensus.membership == self._member.cluster.applied
        )

    def offer(self, change: Change) -> None:
        """On the leader, queue a change of its own. The caller retries, and needs no response."""
        if all(queued.change != change for queued in self._queue):
            self._enqueue(change, lambda _: None)

    def tick(self) -> None:
        """Resend refused changes, fail those that timed out, and propose the next one."""
        now = self._member.clock.monotonic()
        for number, request in list(self._requests.items()):
            if request.deadline <= now:
                self._finish(number, self._timeout_of(request))
            elif request.sent_to is None:
                self._dispatch(number)
            elif request.index is None and not self._reaches(request.sent_to):
                self._finish(number, ProposalConnectionLost())
        while self._queue and self._queue[0].deadline <= now:
            self._queue.popleft().respond(NotLeader())
        self._advance()
        self._promote_joined(now)

    # --- the member that received the request

    def _health(self) -> Health:
        member = self._member
        now = member.clock.monotonic()
        healthy = {
            other
            for other, since in member.cluster.linked_since.items()
            if now - since >= HEALTH_INTERVAL_S
        }
        return Health(
            membership=member.consensus.membership,
            started=frozenset(member.machine.attributes),
            active=frozenset(member.cluster.linked_since) | {member.id},
            healthy=frozenset(healthy) | {member.id},
        )

    def _lacks_version(self, change: Change) -> bool:
        return change.makes_read_replica and self._member.machine.cluster_version < READ_REPLICAS

    def _is_version_rising(self) -> bool:
        """Whether this may be a new cluster, whose version rises once all members have started."""
        published = self._member.machine.attributes
        return all(
            min(published[peer].founding_version, published[peer].version_max) >= READ_REPLICAS
            for peer in self._member.cluster.applied.members
            if peer in published
        )

    def _timeout_of(self, request: _ChangeRequest) -> RpcError:
        if request.sent_to is not None:
            return ProposalTimedOut()
        has_leader = self._member.consensus.leader is not None
        if has_leader and self._lacks_version(request.change):
            return ClusterVersionTooLow()
        return NoLeader()

    def _reaches(self, other: MemberId) -> bool:
        return other == self._member.id or self._member.links.is_linked(other)

    def _dispatch(self, number: int) -> None:
        member, request = self._member, self._requests[number]
        leader = member.consensus.leader
        if leader is None or not self._reaches(leader) or self._lacks_version(request.change):
            return
        request.sent_to = leader
        if leader == member.id:
            self._enqueue(request.change, lambda result: self._on_response(number, result))
        else:
            member.links.send(leader, Channel.CLUSTER, _encode(number, request.change))

    def _on_response(self, number: int, result: LogIndex | RpcError) -> None:
        request = self._requests.get(number)
        if request is None:
            return
        if isinstance(result, NotLeader):
            request.sent_to = None  # in no log, so the next tick can retry it
        elif isinstance(result, RpcError):
            self._finish(number, result)
        else:
            request.index = result
            self._applied()

    def _applied(self) -> None:
        applied = self._member.machine.applied.index
        for number, request in list(self._requests.items()):
            if request.index is not None and request.index <= applied:
                self._finish(number, None)
        proposed = self._proposed
        if proposed is not None and proposed.index <= applied:
            self._proposed = None
            proposed.queued.respond(proposed.index)
            self._member.schedule_iteration()

    def _removed(self) -> None:
        """Complete the requests to remove this member, which has just applied its removal."""
        for number, request in list(self._requests.items()):
            if (
                request.change.kind is ChangeKind.REMOVE
                and request.change.member == self._member.id
            ):
                self._finish(number, None)

    def _finish(self, number: int, error: RpcError | None) -> None:
        self._requests.pop(number).done(error)

    # --- the leader

    def _leadership_changed(self, is_leader: bool) -> None:  # noqa: FBT001
        del is_leader
        self._rounds.clear()
        self.lagging_voters.clear()
        queue, self._queue = self._queue, deque()
        proposed = self._proposed
        if proposed is not None and proposed.term != self._member.consensus.term:
            self._proposed = None
            proposed.queued.respond(ProposalLeaderLost())
        for queued in queue:
            queued.respond(NotLeader())

    def _enqueue(self, change: Change, respond: Callable[[LogIndex | RpcError], None]) -> None:
        if not self._member.is_leader:
            respond(NotLeader())
        elif len(self._queue) >= _QUEUED_MAX:
            respond(TooManyRequests())
        else:
            deadline = self._member.clock.monotonic() + self._member.config.request_timeout_s
            self._queue.append(_QueuedChange(change, respond, deadline))
            self._advance()

    def _advance(self) -> None:
        """Propose the next change, once the previous one is applied."""
        consensus = self._member.consensus
        while (
            self._queue
            and self._proposed is None
            and self._member.is_leader
            and not consensus.is_transferring
        ):
            queued = self._queue[0]
            try:
                index = self._propose(self._target_membership(queued.change))
            except TooManyRequests:
                return  # the previous change, or this term's first entry, is not committed yet
            except (NotLeader, BadLeaderTransferee):
                # A leader transfers leadership rather than remove itself; its successor does that.
                self._queue.popleft().respond(NotLeader())
            except RequestRefused as refusal:
                self._queue.popleft().respond(refusal)
            except ValueError as problem:
                logger.warning("unsafe membership change", extra={"why": str(problem)})
                self._queue.popleft().respond(NotEnoughStartedMembers())
            else:
                self._queue.popleft()
                self._proposed = _ProposedChange(queued, index, consensus.term)

    def _target_membership(self, change: Change) -> Membership:
        member = self._member
        membership = member.consensus.membership
        if self._lacks_version(change):
            raise TooManyRequests  # the sender has applied the rise, and this leader soon will
        wanted = changed(membership, change, learners_max=member.config.learners_max)
        if change.kind is ChangeKind.PROMOTE:
            match = member.consensus.match_index(change.member)
            if match < _READY * member.consensus.match_index(member.id):
                raise LearnerNotReady
            if change.member in membership.read_replicas and not self.is_current(change.member):
                raise LearnerNotReady
            if member.config.strict_reconfiguration:
                check_quorum(change, self._health())
        elif member.config.strict_reconfiguration and wanted.voters < membership.voters:
            # A voter may have been added since the sender checked this change.
            health = self._health()
            if not wanted.has_majority(health.started | health.active):
                raise NotEnoughStartedMembers
        return wanted

    def is_current(self, replica: MemberId) -> bool:
        """Whether a read replica responds, and lacks no more than the entries in flight.

        etcd's rule is not enough: in a long log, it admits a member that died hours ago.
        """
        member, journal = self._member, self._member.consensus.journal
        match = member.consensus.match_index(replica)
        silent_s = member.clock.monotonic() - member.consensus.last_contact_at[replica]
        return (
            member.links.is_linked(replica)
            and silent_s < member.config.election_timeout_s
            and match >= journal.first_index
            and journal.bytes_between(match, journal.last_index)
            <= member.config.limits.peer_window_bytes
        )

    def _promote_joined(self, now: float) -> None:
        """Give a joining member its vote once it has caught up; a free vote, once it runs."""
        member, membership = self._member, self._member.consensus.membership
        if not (member.is_leader and (membership.joining or self.lagging_voters)) or self._proposed:
            return
        self.lagging_voters &= membership.voters
        for new in sorted(membership.joining | self.lagging_voters):
            if not member.links.is_linked(new):
                self._rounds.pop(new, None)
                continue
            has_caught_up = self._ends_round_quickly(new, now)
            if new in membership.joining and (has_caught_up or has_free_vote(membership)):
                try:
                    self._propose(with_voter(membership, new))
                except (TooManyRequests, NotLeader):
                    return  # retried on a later tick
                membership = member.consensus.membership
            if has_caught_up:
                self.lagging_voters.remove(new)
                logger.info("a new voter has caught up", extra={"member": f"{new:x}"})

    def _ends_round_quickly(self, new: MemberId, now: float) -> bool:
        consensus = self._member.consensus
        current = self._rounds.setdefault(new, _CatchUpRound(consensus.commit_index, now))
        if consensus.match_index(new) < current.target:
            return False
        self._rounds[new] = _CatchUpRound(consensus.commit_index, now)
        return now - current.began_at < self._member.config.election_timeout_s

    def _propose(self, membership: Membership) -> LogIndex:
        consensus = self._member.consensus
        before = consensus.membership
        index = consensus.propose_membership(membership)
        self.lagging_voters |= membership.voters - (before.members - before.joining)
        self._member.schedule_iteration()
        return index

    # --- peer messages

    def _receive(self, sender: MemberId, message: bytes) -> None:
        if message[:1] == _REQUEST_KIND:
            number, change = _decode(message)
            self._enqueue(change, lambda result: self._reply(sender, number, result))
        elif message[:1] == _RESPONSE_KIND and len(message) == _RESPONSE.size:
            _, number, code, index = _RESPONSE.unpack(message)
            request = self._requests.get(number)
            if code > len(_ERRORS):
                raise ProtocolError(f"unknown error {code} on the cluster channel")
            if request is not None and request.sent_to == sender:
                self._on_response(number, _ERRORS[code - 1]() if code else LogIndex(index))
        elif message in self.notices:
            self.notices[message](sender)
        else:
            raise ProtocolError("unknown message on the cluster channel")

    def _reply(self, to: MemberId, number: int, result: LogIndex | RpcError) -> None:
        code, index = 0, 0
        if isinstance(result, RpcError):
            code = next(n for n, kind in enumerate(_ERRORS, 1) if isinstance(result, kind))
        else:
            index = result
        message = _RESPONSE.pack(_RESPONSE_KIND, number, code, index)
        self._member.links.send(to, Channel.CLUSTER, message)


def _encode(number: int, change: Change) -> bytes:
    parts = [
        _REQUEST.pack(
            _REQUEST_KIND,
            number,
            change.kind,
            change.is_learner,
            change.member,
            len(change.peer_urls),
        )
    ]
    for url in change.peer_urls:
        encoded = url.encode()
        parts.append(_URL.pack(len(encoded)) + encoded)
    return b"".join(parts)


def _decode(message: bytes) -> tuple[int, Change]:
    try:
        _, number, kind, is_learner, member, count = _REQUEST.unpack_from(message)
        at, urls = _REQUEST.size, []
        for _ in range(count):
            (length,) = _URL.unpack_from(message, at)
            at += _URL.size
            urls.append(message[at : at + length].decode())
            at += length
        change = Change(
            kind=ChangeKind(kind),
            member=MemberId(member),
            peer_urls=tuple(urls),
            is_learner=bool(is_learner),
        )
    except (error, ValueError) as problem:
        raise ProtocolError(f"malformed membership change: {problem}") from problem
    if at != len(message):
        raise ProtocolError("malformed membership change: wrong length")
    return number, change
