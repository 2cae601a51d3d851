"""One member of a cluster: its interface for the services above, and the turns in which it works.

Everything here runs on one loop and never waits. Work arrives by calls (requests, peer messages,
finished syncs) and is done in turns: the requests that came since the last turn become one log
entry, committed entries are applied in one transaction, and callers get their answers from that.
The order within a turn matters: peer messages are read before the clock, and proposals
enter the log before it is sent to peers and handed to the disk thread.
"""

import logging
from collections.abc import Callable, Sequence
from typing import Final

from kvstore.apply import AppliedTurn, StateMachine
from kvstore.base.clock import Clock
from kvstore.base.errors import (
    ProposalConnectionLost,
    ProposalLeaderLost,
    ProtocolError,
    RpcError,
    SpaceExceeded,
    Stopped,
    TooManyRequests,
)
from kvstore.base.ids import MemberId, Term
from kvstore.member.config import MemberConfig
from kvstore.member.guarded import GuardedScheduler, GuardedWorker
from kvstore.member.keyspace import Keyspace
from kvstore.member.loop.admission import Admission
from kvstore.member.loop.agenda import Agenda
from kvstore.member.loop.announcements import Announcements
from kvstore.member.loop.applier import Applying
from kvstore.member.loop.proposals import Done, DoneEach, Proposals
from kvstore.member.loop.proposer import Proposing
from kvstore.member.loop.publisher import Publishing
from kvstore.member.loop.reads import Read, Reads
from kvstore.member.loop.stalls import StallDetector
from kvstore.member.loop.syncer import Syncing
from kvstore.member.meters import Meters
from kvstore.member.ports import PeerLinks, Scheduler, Worker
from kvstore.member.roster import Roster, stored_membership
from kvstore.raft.consensus import ConsensusHost, Entry, Membership
from kvstore.raft.raft import Raft
from kvstore.transport.session import Channel
from kvstore.wal import WriteAheadLog

logger = logging.getLogger(__name__)

_MAJORITY_PATIENCE_ELECTIONS: Final = 3
"""How many election timeouts `read_anyway` waits for a majority."""

Receive = Callable[[MemberId, bytes], bool | None]
"""Takes a message; False: no turn is needed because of it."""


class Member(ConsensusHost):
    """One member: owns its log, its keyspace, and the calls that wait for them."""

    def __init__(  # noqa: PLR0913 - the composition root names each part once
        self,
        config: MemberConfig,
        machine: StateMachine,
        wal: WriteAheadLog,
        consensus: Callable[[ConsensusHost], Raft],
        *,
        incarnation: int,
        links: PeerLinks,
        scheduler: Scheduler,
        log_worker: Worker,
        clock: Clock,
        stopped: Callable[[BaseException], None],
    ) -> None:
        self.config = config
        self.clock = clock
        self._monotonic = clock.monotonic
        self._request_timeout_s = config.request_timeout_s
        self.incarnation = incarnation
        self.links = links
        self.scheduler: Scheduler = GuardedScheduler(scheduler, self)
        self._wal = wal
        self._stopped = stopped
        self._failure: BaseException | None = None
        self._turn_due = False
        self._gathered: list[Callable[[], None]] = []
        self._is_overloaded = False
        self.keyspace = Keyspace(machine, self._apply_rest)
        """Keys, leases, alarms and users, for everybody who reads them."""
        self.roster = Roster(
            config,
            stored_membership(machine.backend),
            links=links,
            scheduler=self.scheduler,
            stop=self.stop,
        )
        self._proposals = Proposals(config.member_id, incarnation, config.limits)
        self._no_leader_since: float | None = clock.monotonic()
        self._term = Term(0)
        self.leader_changes = 0
        self.meters = Meters()
        self._applying = Applying(
            config.limits.slice_s,
            clock=clock,
            scheduler=self.scheduler,
            meters=self.meters,
            is_awaited=self._proposals.is_own,
            applied=self._applied,
            ended=self.schedule_turn,
        )
        self.publishing = Publishing(clock=clock, scheduler=self.scheduler, apply=self._apply_rest)
        self.send_answers: Callable[[], None] = lambda: None
        """Writes answers to clients now, not at the end of the loop's iteration."""
        self.leadership_listeners: list[Callable[[bool], None]] = []
        self.applied_listeners: list[Callable[[], None]] = []
        self.snapshot_requests: Callable[[MemberId], None] | None = None
        self.consensus = consensus(self)
        self._announcements = Announcements(
            self.consensus, self.roster, links=links, scheduler=self.scheduler
        )
        self._admission = Admission(
            clock,
            config.limits.request_bytes_max,
            transfer_leadership=lambda: self._proposing.hand_over(),  # noqa: PLW0108 - made next
        )
        self._proposing: Proposing = Proposing(
            config,
            self.consensus,
            self._proposals,
            admission=self._admission,
            backend=lambda: self.keyspace.machine.backend,
            announcements=self._announcements,
            links=links,
            wal=wal,
        )
        self._syncing = Syncing(
            wal,
            GuardedWorker(log_worker, self),
            clock=clock,
            scheduler=self.scheduler,
            meters=self.meters,
            synced=self._log_synced,
            lacks_room=self._proposing.hand_over,
            failed=self.stop,
        )
        self.stalls = StallDetector(self.consensus)
        self.receivers: dict[int, Receive] = {
            Channel.RAFT: self._receive_raft,
            Channel.FORWARD: self._proposing.receive,
        }
        self._reads = Reads(
            self.consensus.read_index,
            lambda: self.keyspace.machine.applied.index,
            links=links,
            scheduler=self.scheduler,
            schedule_turn=self.schedule_turn,
            send_answers=lambda: self.send_answers(),  # noqa: PLW0108 - the server sets it later
        )
        self._agenda = Agenda(
            config.limits,
            keyspace=self.keyspace,
            consensus=self.consensus,
            proposals=self._proposals,
            proposing=self._proposing,
            reads=self._reads,
            applying=self._applying,
            publishing=self.publishing,
            wal=wal,
        )

    # --- for the services

    @property
    def id(self) -> MemberId:
        """This member's id."""
        return self.config.member_id

    @property
    def is_learner(self) -> bool:
        """Whether clients see this member as a learner, which serves little."""
        return self.roster.is_learner

    @property
    def machine(self) -> StateMachine:
        """The state machine, for parts of the member that change or replace it.

        On a follower it may lack committed entries. To read for a client, use `keyspace`.
        """
        return self.keyspace.machine

    @property
    def proposals(self) -> Proposals:
        """The requests on their way through the log."""
        return self._proposals

    @property
    def reads(self) -> Reads:
        """The linearizable reads under way."""
        return self._reads

    @property
    def log_bytes(self) -> int:
        """How many bytes were ever appended to the log."""
        return self._wal.position

    @property
    def is_applying(self) -> bool:
        """Whether a write transaction is open, across iterations of the loop."""
        return self._applying.is_under_way

    @property
    def is_apply_blocked(self) -> bool:
        """Whether committed entries wait for disk space."""
        return self._applying.is_disk_full

    @property
    def is_waiting_for_space(self) -> bool:
        """Whether that transaction cannot go on before the disk has more space."""
        return self._applying.is_under_way and self._applying.is_disk_full

    @property
    def failure(self) -> BaseException | None:
        """The error that stopped this member, or None."""
        return self._failure

    @property
    def is_leader(self) -> bool:
        """Whether this member leads, as far as it knows; a read needs more proof."""
        return self.consensus.is_leader

    def propose(self, kind: int, payload: bytes, done: Done, *, is_leaders: bool = False) -> None:
        """Put a request through the log; `done` is called once, in a later turn or at once.

        `is_leaders`: the request rests on knowledge of this leader alone, and must not reach the
        next one.
        """
        self.propose_each(
            kind, [payload], lambda _, outcomes: done(outcomes[0]), is_leaders=is_leaders
        )

    def propose_each(
        self,
        kind: int,
        payloads: list[bytes],
        done: DoneEach,
        *,
        is_leaders: bool = False,
        changes: int | None = None,
    ) -> None:
        """Put requests that arrived together through the log; see `propose`.

        `changes` bounds the number of keys changed. Pass it only if the requests name all of these
        keys and carry their values: admission then does not decode them.
        """
        if self._failure is not None:
            done(0, [Stopped()] * len(payloads))
            return
        try:
            if self._is_overloaded:
                raise TooManyRequests  # noqa: TRY301 - all refusals are answered below
            if self._syncing.is_disk_full:
                raise SpaceExceeded  # noqa: TRY301
            done = self._admission.admit(
                self.keyspace.machine.backend, kind, payloads, changes, done
            )
            deadline = self._monotonic() + self._request_timeout_s
            self._proposals.add(kind, payloads, done, deadline=deadline, is_leaders=is_leaders)
        except (TooManyRequests, SpaceExceeded) as refusal:
            done(0, [refusal] * len(payloads))
            return
        if not self._syncing.is_under_way or not self.consensus.is_leader:
            self.schedule_turn()  # else the end of the sync takes care of it

    def read(self, read: Read) -> None:
        """Call `read` once a linearizable read is possible, or with the error that prevents it."""
        if self._failure is not None:
            read(Stopped())
            return
        self._reads.join(read, deadline=self._monotonic() + self._request_timeout_s)

    def read_anyway(self, look: Callable[[], None]) -> None:
        """Call `look` once this member has applied all writes that were answered before now.

        Without a majority, `look` is called after a while and finds the state of this member:
        backups are needed most when a cluster is broken.
        """

        def told(is_sure: bool) -> None:  # noqa: FBT001 - called by position
            if not is_sure:
                logger.warning("without a majority: a backup or hash may lack the last writes")
                self.meters.lonely_reads += 1
            look()

        election_s = self.config.election_timeout_s
        if self.seconds_without_leader() > election_s:
            told(False)  # noqa: FBT003
        else:
            self.apply_answered(told, patience_s=_MAJORITY_PATIENCE_ELECTIONS * election_s)

    def apply_answered(self, told: Callable[[bool], None], *, patience_s: float) -> None:
        """Apply all writes that were answered before now, then call `told` with True.

        Only a majority knows which writes these are. Without one, `told` gets False when
        `patience_s` is over.
        """
        is_waiting = True

        def confirmed(error: RpcError | None) -> None:
            nonlocal is_waiting
            if not is_waiting:
                return
            if error is None or self._failure is not None:
                is_waiting = False
                told(True)  # noqa: FBT003
            else:  # the next leader may know
                self.scheduler.soon(lambda: self.read(confirmed))

        def give_up() -> None:
            nonlocal is_waiting
            if is_waiting:
                is_waiting = False
                told(False)  # noqa: FBT003

        self.read(confirmed)
        self.scheduler.later(patience_s, give_up)

    def before_turn(self, hand_over: Callable[[], None]) -> None:
        """Call `hand_over` once at the beginning of the next turn.

        There a service that has gathered requests of several clients can propose them as one.
        """
        if self._failure is not None:
            hand_over()
            return
        self._gathered.append(hand_over)
        self.schedule_turn()

    def seconds_without_leader(self) -> float:
        """Return for how long no leader has been known here; 0 while one is."""
        if self._no_leader_since is None:
            return 0.0
        return self._monotonic() - self._no_leader_since

    def schedule_turn(self) -> None:
        """Make sure that a turn runs in the next iteration of the loop."""
        if not self._turn_due:
            self._turn_due = True
            self.scheduler.soon(self._due_turn)

    # --- the turn

    def tick(self) -> None:
        """Do the work that is due at this time; called a few times per heartbeat."""
        self._proposing.try_again()
        self._admission.tick()
        if self._failure is None:
            self.stalls.check(self._monotonic(), self._syncing.started_at)
            self._proposing.check_space(
                self._monotonic(), self.keyspace.machine, is_log_full=self._syncing.is_disk_full
            )
        self.turn()
        self._apply_rest()
        if not self._applying.is_under_way or self._applying.is_disk_full:
            # While a long delete is being applied, requests that wait for it do not expire.
            now = self._monotonic()
            self._proposals.expire(now)
            self._reads.expire(now)

    def turn(self, *, lets_disk_go_first: bool = False) -> None:
        """Do everything that can be done now without waiting.

        A follower defers committed entries that nobody waits for, until the next tick at most.
        With `lets_disk_go_first` a few of them also wait for a sync under way.
        """
        if self._failure is not None:
            return
        try:
            if self._gathered:
                self._hand_over()
            self._proposing.propose(self.keyspace.machine, is_syncing=self._syncing.is_under_way)
            self._reads.begin()
            self.consensus.turn(announces_commit=False)
            self._announcements.look()
            self.links.flush()  # the others work while this member applies
            can_wait = self._agenda.can_apply_later(
                waits_for_disk=lets_disk_go_first
                and (self._syncing.is_under_way or self._wal.has_unsynced)
            )
            self.keyspace.is_behind = can_wait
            if not can_wait:
                self.consensus.apply()
            self._reads.serve()
            self._syncing.begin()
            # If applying can wait, there is not too much of it: no need to count again.
            self._is_overloaded = not can_wait and self._agenda.is_overloaded()
        except Exception as failure:  # any error stops the member
            self.stop(failure)
            return
        if self._agenda.is_turn_due(is_syncing=self._syncing.is_under_way):
            self.schedule_turn()

    def stop(self, failure: BaseException) -> None:
        """End this member: nothing is answered, written or sent from now on."""
        if self._failure is not None:
            return
        self._failure = failure
        self._syncing.is_stopped = True
        self._hand_over()
        self._proposals.fail_all(Stopped())
        self._reads.fail_all(Stopped())
        self.keyspace.changed()
        self._stopped(failure)

    def replace_machine(self, machine: StateMachine, membership: Membership) -> None:
        """Go on with the keyspace of an installed snapshot, which is ahead of the present one.

        `membership` is the one at its applied index. Nobody can tell whether forwarded batches are
        part of the snapshot, so their outcome is unknown.
        """
        self.publishing.flush()  # the hub goes on from the new history
        self.keyspace.replace(machine)
        self._proposals.lose(ProposalConnectionLost)
        self.schedule_turn()
        self.roster.note_applied(membership)

    def move_machine(self, copy: StateMachine) -> None:
        """Go on with a copy of the keyspace that has applied the same entries."""
        self.keyspace.machine.move_to(copy)
        self.keyspace.changed()

    def _due_turn(self) -> None:
        self._turn_due = False
        self.turn(lets_disk_go_first=True)

    def _hand_over(self) -> None:
        gathered, self._gathered = self._gathered, []
        was_due, self._turn_due = self._turn_due, True  # by the turn under way
        for hand_over in gathered:
            hand_over()
        self._turn_due = was_due

    def _apply_rest(self) -> None:
        """Apply the entries that were put off: somebody is about to read, or it is time."""
        keyspace = self.keyspace
        if not keyspace.is_behind or self._failure is not None:
            return
        keyspace.is_behind = False
        try:
            self.consensus.apply()
        except Exception as failure:  # any error stops the member
            self.stop(failure)

    def _log_synced(self) -> None:
        # On a follower a turn would only apply, and the agenda decides about that.
        is_turn_due = self.consensus.log_durable() and self.consensus.is_leader
        self.links.flush()
        if is_turn_due or self._wal.has_unsynced or self._agenda.is_turn_due(is_syncing=False):
            self.turn()
        else:
            self.keyspace.is_behind = not self.consensus.is_leader

    # --- messages of peers

    def receive(self, sender: MemberId, channel: int, message: bytes) -> None:
        """Take a message of another member.

        Raises:
            ProtocolError: the message is malformed: close the link.
        """
        if self._failure is not None:
            return
        receiver = self.receivers.get(channel)
        if receiver is None:
            raise ProtocolError(f"message on unknown channel {channel}")
        try:
            is_turn_due = receiver(sender, message) is not False
        except ProtocolError:
            raise
        except Exception as failure:  # any error stops the member
            self.stop(failure)
            return
        if is_turn_due:
            self.schedule_turn()

    def peer_connected(self, member: MemberId) -> None:
        """A link to `member` is up."""
        self.roster.linked_since[member] = self._monotonic()
        self.consensus.peer_connected(member)
        self.schedule_turn()

    def peer_disconnected(self, member: MemberId) -> None:
        """The link to `member` is down: forwarded batches may or may not have arrived."""
        self.roster.linked_since.pop(member, None)
        self.meters.lost_links[member] += 1
        self.consensus.peer_disconnected(member)
        self._proposals.lose(ProposalConnectionLost, sent_to=member)

    def _receive_raft(self, sender: MemberId, message: bytes) -> bool:
        if self.consensus.receive(sender, message):
            return True
        self._reads.advance()  # reads whose round has ended need no turn
        return False

    # --- for Raft (ConsensusHost)

    def apply(self, entries: Sequence[Entry]) -> bool:
        """Start to apply committed entries in one transaction; mostly it ends before the return."""
        self.send_answers()  # clients go on meanwhile
        return self._applying.begin(self.keyspace.machine, entries)

    def _applied(self, applied: AppliedTurn, membership: Membership | None) -> None:
        self.keyspace.changed()
        if membership is not None:
            self.roster.note_applied(membership)
        self.publishing.tell(applied.changes)
        for batch_id, outcomes in applied.batches:
            self._admission.release(batch_id)
            self._proposals.applied(batch_id, outcomes)
        for listener in self.applied_listeners:
            listener()

    def send(self, member: MemberId, message: bytes) -> None:
        """Carry a message of Raft."""
        if not self.links.send(member, Channel.RAFT, message):
            self.meters.dropped_messages[member] += 1

    def leader_changed(self, leader: MemberId | None, term: Term) -> None:
        """Give up the batches of an earlier term, and start or stop a leader's duties."""
        logger.info("leader changed", extra={"leader": leader and f"{leader:x}", "term": term})
        if leader is None:
            if self._no_leader_since is None:
                self._no_leader_since = self._monotonic()
        else:
            self._no_leader_since = None
            self.leader_changes += 1
        self._proposing.leader_changed()
        # A follower that only misses its leader may hear from it again, and apply its batches.
        self._proposals.lose(ProposalLeaderLost, sent_to=self.id if term == self._term else None)
        self._term = term
        if not self.consensus.is_leader:
            self._proposals.withdraw()
        for listener in self.leadership_listeners:
            listener(leader == self.id)
        self.schedule_turn()

    def membership_changed(self, membership: Membership) -> None:
        """Keep links to the members in force."""
        self.roster.follow(membership)

    def snapshot_wanted(self, member: MemberId) -> None:
        """Have a snapshot sent to `member`: the log no longer holds the entries that it needs."""
        if self.snapshot_requests is not None:
            self.snapshot_requests(member)
