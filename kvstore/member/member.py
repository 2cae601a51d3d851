"""A cluster member: its interface for the services, and its main loop.

Everything here runs on one event loop and never blocks. Requests, peer messages and completed syncs
only update state and schedule an iteration. `Member.iterate` then carries out one `Ready`: the
queued requests become one log entry, committed entries are applied in one transaction, and the
responses come from that transaction. Order matters: peer messages are handled before timeouts are
checked, and an entry is appended before Raft sends messages and the WAL syncs.
"""

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from kvstore.apply import ApplyResult, Outcome, StateMachine
from kvstore.apply.notices import Notice
from kvstore.base.clock import Clock
from kvstore.base.cluster_version import AUTHORS
from kvstore.base.errors import (
    ProposalConnectionLost,
    ProtocolError,
    RpcError,
    SpaceExceeded,
    Stopped,
    TooManyRequests,
)
from kvstore.base.ids import MemberId, Term
from kvstore.member.cluster import ClusterState, stored_membership
from kvstore.member.config import MemberConfig
from kvstore.member.failures import FailStopScheduler, FailStopWorker
from kvstore.member.interfaces import PeerLinks, Scheduler, Worker
from kvstore.member.keyspace import Keyspace
from kvstore.member.loop.admission import Admission
from kvstore.member.loop.applier import Applier
from kvstore.member.loop.commit_announcer import CommitAnnouncer
from kvstore.member.loop.proposals import Done, DoneEach, Payer, Proposals
from kvstore.member.loop.proposer import Proposer
from kvstore.member.loop.publisher import Publisher
from kvstore.member.loop.quorum_space import QuorumSpace
from kvstore.member.loop.reads import Read, Reads
from kvstore.member.loop.ready import ReadyPoller
from kvstore.member.loop.slow_leader import SlowLeader
from kvstore.member.loop.stalls import StallDetector
from kvstore.member.loop.syncer import Syncer
from kvstore.member.metrics import MemberMetrics
from kvstore.member.scans import ScanWorker
from kvstore.mvcc import Changes
from kvstore.raft.consensus import ConsensusHost, Entry, Membership
from kvstore.raft.raft import Raft
from kvstore.transport.session import Channel
from kvstore.wal import WriteAheadLog

logger = logging.getLogger(__name__)

_QUORUM_WAIT_ELECTIONS: Final = 3
"""How many election timeouts `read_best_effort` waits for a quorum."""

Receive = Callable[[MemberId, bytes], bool | None]
"""Handles a peer message. Returns False if the message needs no iteration."""


class Member(ConsensusHost):
    """Owns a member's log, its keyspace, and the requests that wait for them."""

    def __init__(  # noqa: PLR0913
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
        scan_worker: Worker,
        clock: Clock,
        stopped: Callable[[BaseException], None],
        publish: Callable[[Iterable[Changes]], None],
        has_watchers: Callable[[], bool],
        flush_responses: Callable[[], None],
        round_confirmed: Callable[[], None] | None,
    ) -> None:
        """`publish` passes applied changes to the watch hub. `Node` describes the other hooks."""
        self.config = config
        self.clock = clock
        self._monotonic = clock.monotonic
        self._request_timeout_s = config.request_timeout_s
        self._unapplied_max = config.limits.unapplied_entries_max
        self.incarnation = incarnation
        self.links = links
        self.scheduler: Scheduler = FailStopScheduler(scheduler, self)
        self.scans = ScanWorker(FailStopWorker(scan_worker, self))
        self._wal = wal
        self._stopped = stopped
        self._failure: BaseException | None = None
        self._is_scheduled = False
        self._gathered: list[Callable[[], None]] = []
        self._flush_responses = flush_responses
        self.keyspace = Keyspace(machine, self._apply_deferred)
        """All reads of keys, leases, alarms and users go through this."""
        self.cluster = ClusterState(
            config,
            stored_membership(machine.backend),
            links=links,
            scheduler=self.scheduler,
            stop=self.stop,
        )
        self._proposals = Proposals(config.member_id, incarnation, config.limits)
        self._no_leader_since: float | None = clock.monotonic()
        self.leader_changes = 0
        self.is_recovering = False
        """Whether the keyspace may lack what clients have seen, so it must not serve them yet."""
        self.started_empty = False
        """Whether it is recovering from a start without a log. `Recovery` owns both."""
        self.before_apply: Callable[[Entry], None] | None = None
        """Gets the last of the entries that are about to be applied."""
        self.on_notice: Callable[[Notice], None] = lambda _: None
        """Gets each applied change of alarms, users and roles."""
        self.metrics = MemberMetrics()
        self._applier = Applier(
            config.limits,
            clock=clock,
            scheduler=self.scheduler,
            metrics=self.metrics,
            is_awaited=self._proposals.is_own,
            charge=self._proposals.charge,
            applied=self._applied,
            ended=self.schedule_iteration,
        )
        self.publisher = Publisher(
            clock=clock,
            scheduler=self.scheduler,
            apply_deferred=self._apply_deferred,
            publish=publish,
            has_watchers=has_watchers,
        )
        self._leadership_listeners: list[Callable[[bool], None]] = []
        self._applied_listeners: list[Callable[[], None]] = []
        self._snapshot_listeners: list[Callable[[MemberId], None]] = []
        self.consensus = consensus(self)
        self._announcer = CommitAnnouncer(
            self.consensus, self.cluster, links=links, scheduler=self.scheduler
        )
        self._admission = Admission(
            clock, config.limits.request_bytes_max, transfer_leadership=self._on_disk_full
        )
        self._quorum_space = QuorumSpace(self.consensus, links, clock)
        self._proposer = Proposer(
            config,
            self.consensus,
            self._proposals,
            admission=self._admission,
            quorum_space=self._quorum_space,
            keyspace=self.keyspace,
            announcer=self._announcer,
            links=links,
            wal=wal,
        )
        self._syncer = Syncer(
            wal,
            FailStopWorker(log_worker, self),
            clock=clock,
            scheduler=self.scheduler,
            metrics=self.metrics,
            synced=self._log_synced,
            disk_full=self._on_disk_full,
            failed=self.stop,
        )
        self.stalls = StallDetector(self.consensus)
        self._slow_leader = SlowLeader(self.consensus)
        self._receivers: dict[int, Receive] = {
            Channel.RAFT: self._receive_raft,
            Channel.FORWARD: self._proposer.receive,
        }
        self._reads = Reads(
            self.consensus.read_index,
            lambda: self.keyspace.machine.applied.index,
            links=links,
            scheduler=self.scheduler,
            schedule_iteration=self.schedule_iteration,
            flush_responses=flush_responses,
            round_confirmed=round_confirmed,
        )
        self._ready = ReadyPoller(
            config.limits,
            keyspace=self.keyspace,
            consensus=self.consensus,
            proposals=self._proposals,
            proposer=self._proposer,
            reads=self._reads,
            applier=self._applier,
            publisher=self.publisher,
            syncer=self._syncer,
            links=links,
            wal=wal,
        )

    def register(
        self,
        *,
        receivers: Mapping[int, Receive] | None = None,
        on_leader_change: Callable[[bool], None] | None = None,
        on_applied: Callable[[], None] | None = None,
        on_snapshot_needed: Callable[[MemberId], None] | None = None,
        on_removed: Callable[[], None] | None = None,
    ) -> None:
        """Register the callbacks of a service that is built on top of this member.

        `receivers` handle peer messages, by channel. `on_leader_change` gets whether this member is
        now the leader, `on_snapshot_needed` a follower whose next entry is no longer in the log.
        """
        if receivers is not None:
            self._receivers.update(receivers)
        if on_leader_change is not None:
            self._leadership_listeners.append(on_leader_change)
        if on_applied is not None:
            self._applied_listeners.append(on_applied)
        if on_snapshot_needed is not None:
            self._snapshot_listeners.append(on_snapshot_needed)
        if on_removed is not None:
            self.cluster.removal_listeners.append(on_removed)

    # --- for the services

    @property
    def id(self) -> MemberId:
        """This member's ID."""
        return self.config.member_id

    @property
    def is_learner(self) -> bool:
        """Whether clients see this member as a learner, which serves few methods."""
        return self.cluster.is_learner

    @property
    def machine(self) -> StateMachine:
        """The state machine, for code that changes or replaces it.

        On a follower it may lack committed entries. Serve clients from `keyspace`.
        """
        return self.keyspace.machine

    @property
    def proposals(self) -> Proposals:
        """The pending write requests."""
        return self._proposals

    @property
    def reads(self) -> Reads:
        """The pending linearizable reads."""
        return self._reads

    @property
    def log_bytes(self) -> int:
        """The total number of bytes appended to the WAL."""
        return self._wal.position

    @property
    def is_applying(self) -> bool:
        """Whether a write transaction is open across loop iterations."""
        return self._applier.is_under_way

    @property
    def is_apply_blocked(self) -> bool:
        """Whether committed entries wait for disk space."""
        return self._applier.is_disk_full

    @property
    def is_waiting_for_space(self) -> bool:
        """Whether an open write transaction is blocked by a full disk."""
        return self._applier.is_under_way and self._applier.is_disk_full

    @property
    def failure(self) -> BaseException | None:
        """The error that stopped this member, or None."""
        return self._failure

    @property
    def is_leader(self) -> bool:
        """Whether this member considers itself the leader. Reads must still confirm that."""
        return self.consensus.is_leader

    def propose(self, kind: int, payload: bytes, done: Done, *, leader_only: bool = False) -> None:
        """Propose a request. `done` gets the outcome once, possibly before this returns.

        `leader_only`: the request depends on this leader's local state, and must not be forwarded
        to its successor.
        """
        self.propose_each(
            kind, [payload], lambda _, outcomes: done(outcomes[0]), leader_only=leader_only
        )

    def propose_each(  # noqa: PLR0913
        self,
        kind: int,
        payloads: list[bytes],
        done: DoneEach,
        *,
        leader_only: bool = False,
        changes: int | None = None,
        addresses: list[str] | None = None,
        payer: Payer | None = None,
    ) -> None:
        """Propose requests that arrived together; see `propose`.

        `addresses` are those of clients without a user name, and become the authors.
        `changes` bounds the number of keys changed. Pass it only if the requests name all of these
        keys and carry their values: admission then does not decode them.
        """
        if self._failure is not None:
            done(0, [Stopped()] * len(payloads))
            return
        machine = self.keyspace.machine
        if machine.cluster_version < AUTHORS:
            addresses = None
        try:
            if self.consensus.commit_index - machine.applied.index > self._unapplied_max:
                raise TooManyRequests  # noqa: TRY301  # handled below with the other refusals
            if self._syncer.is_disk_full:
                raise SpaceExceeded  # noqa: TRY301
            done = self._admission.admit(machine.backend, kind, payloads, changes, done)
            deadline = self._monotonic() + self._request_timeout_s
            self._proposals.add(
                kind,
                payloads,
                done,
                deadline=deadline,
                leader_only=leader_only,
                addresses=addresses,
                payer=payer,
            )
        except (TooManyRequests, SpaceExceeded) as refusal:
            if len(payloads) == 1 or isinstance(refusal, TooManyRequests):
                done(0, [refusal] * len(payloads))
                return
            for index, payload in enumerate(payloads):  # some may fit on their own
                done_one = partial(_offset_done, done, index)
                own = None if addresses is None else [addresses[index]]
                pays = None if payer is None else partial(_offset_payer, payer, index)
                self.propose_each(
                    kind, [payload], done_one, leader_only=leader_only, addresses=own, payer=pays
                )
            return
        if not self._syncer.is_under_way or not self.consensus.is_leader:
            self.schedule_iteration()  # otherwise the completed sync starts one

    def read(self, read: Read) -> None:
        """Call `read` with None once a linearizable read is possible, or else with an error."""
        if self._failure is not None:
            read(Stopped())
            return
        self._reads.join(read, deadline=self._monotonic() + self._request_timeout_s)

    def read_best_effort(self, read: Callable[[], None]) -> None:
        """Call `read` once this member has applied all writes acknowledged so far.

        Without a quorum, `read` is called after a timeout and sees only the local state: backups
        are needed most when the cluster is broken.
        """

        def done(is_confirmed: bool) -> None:  # noqa: FBT001
            if not is_confirmed:
                logger.warning("no quorum: a backup or hash may lack the latest writes")
                self.metrics.unconfirmed_reads += 1
            read()

        election_s = self.config.election_timeout_s
        if self.seconds_without_leader() > election_s:
            done(False)  # noqa: FBT003
        else:
            self.wait_until_applied(done, timeout_s=_QUORUM_WAIT_ELECTIONS * election_s)

    def wait_until_applied(self, done: Callable[[bool], None], *, timeout_s: float) -> None:
        """Call `done(True)` once this member has applied all writes acknowledged so far.

        That needs a quorum. Without one, `done(False)` is called after the timeout.
        """
        is_waiting = True

        def confirmed(error: RpcError | None) -> None:
            nonlocal is_waiting
            if not is_waiting:
                return
            if error is None or self._failure is not None:
                is_waiting = False
                done(True)  # noqa: FBT003
            else:  # retry with the next leader
                self.scheduler.soon(lambda: self.read(confirmed))

        def give_up() -> None:
            nonlocal is_waiting
            if is_waiting:
                is_waiting = False
                done(False)  # noqa: FBT003

        self.read(confirmed)
        self.scheduler.later(timeout_s, give_up)

    def before_iteration(self, flush: Callable[[], None]) -> None:
        """Call `flush` once at the start of the next iteration.

        A service uses this to propose the requests that it has collected as one batch.
        """
        if self._failure is not None:
            flush()
            return
        self._gathered.append(flush)
        self.schedule_iteration()

    def seconds_without_leader(self) -> float:
        """Return how long this member has been without a known leader; 0 if it has one.

        A leader counts until an election timeout after its last message, so that nothing is refused
        during a quick election.
        """
        if self._no_leader_since is None:
            return 0.0
        return max(self._monotonic() - self._no_leader_since, 0.0)

    def schedule_iteration(self) -> None:
        """Schedule a call of `iterate`, unless one is already scheduled."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self.scheduler.soon(self._run_scheduled)

    # --- the loop

    def tick(self) -> None:
        """Run the timers. Called a few times per heartbeat interval."""
        self._admission.tick()
        if self._failure is None:
            self.stalls.check(self._monotonic(), self._syncer.started_at)
            self._slow_leader.check(self._monotonic(), self._syncer.slow_s)
            self._quorum_space.tick(self.keyspace.machine, is_log_full=self._syncer.is_disk_full)
            self._proposer.tick()
        self.iterate()
        self._apply_deferred()
        if not self._applier.is_under_way or self._applier.is_disk_full:
            # Requests do not time out while they wait for a long delete to be applied.
            now = self._monotonic()
            self._proposals.expire(now)
            self._reads.expire(now)

    def iterate(self, *, prefers_sync: bool = False) -> None:
        """Carry out one `Ready`, and schedule another iteration if work remains."""
        if self._failure is not None:
            return
        try:
            if self._gathered:
                self._flush_gathered()
            ready = self._ready.poll(prefers_sync=prefers_sync)
            self.keyspace.is_behind = ready.defer_apply
            if ready.propose:
                self._proposer.propose()
            if ready.read_index:
                self._reads.begin()
            self.consensus.advance(announces_commit=False)
            self._announcer.poll()
            self.links.flush()  # peers work while this member applies
            if ready.apply:
                self.consensus.apply()
            self._reads.serve()
            if ready.sync:
                self._syncer.begin()
        except Exception as failure:  # any error stops the member
            self.stop(failure)
            return
        if self._ready.poll(prefers_sync=True).has_work:
            self.schedule_iteration()

    def stop(self, failure: BaseException) -> None:
        """Stop this member: fail the pending requests, and write and send nothing more."""
        if self._failure is not None:
            return
        self._failure = failure
        self._syncer.is_stopped = True
        self._flush_gathered()
        self._proposals.fail_all(Stopped())
        self._reads.fail_all(Stopped())
        self.keyspace.changed()
        self._stopped(failure)

    def replace_machine(self, machine: StateMachine, membership: Membership) -> None:
        """Switch to the state machine of an installed snapshot, which is ahead of the current one.

        `membership` is as of its applied index. Forwarded batches may or may not be part of the
        snapshot, so their outcome is unknown.
        """
        self.publisher.flush()  # before the hub switches to the new history
        self.keyspace.replace(machine)
        self._proposals.lose(ProposalConnectionLost)
        self.schedule_iteration()
        self.cluster.set_applied(membership)

    def move_machine(self, copy: StateMachine) -> None:
        """Switch to a copy of the keyspace that has applied the same entries."""
        self.keyspace.machine.move_to(copy)
        self.keyspace.changed()

    def _run_scheduled(self) -> None:
        self._is_scheduled = False
        self.iterate(prefers_sync=True)

    def _flush_gathered(self) -> None:
        gathered, self._gathered = self._gathered, []
        was_due, self._is_scheduled = self._is_scheduled, True  # no new iteration needed
        for flush in gathered:
            flush()
        self._is_scheduled = was_due

    def _apply_deferred(self) -> None:
        """Apply the deferred entries, before a read or on a tick."""
        keyspace = self.keyspace
        if not keyspace.is_behind or self._failure is not None:
            return
        keyspace.is_behind = False
        try:
            self.consensus.apply()
        except Exception as failure:  # any error stops the member
            self.stop(failure)

    def _log_synced(self) -> None:
        # Raft has sent a follower's acknowledgment by now; `Ready` decides about applying.
        raft_has_work = self.consensus.log_durable() and self.consensus.is_leader
        self.links.flush()
        if raft_has_work or (ready := self._ready.poll(prefers_sync=False)).has_work:
            self.iterate()
        else:
            self.keyspace.is_behind = ready.defer_apply

    def _on_disk_full(self) -> None:
        self._proposer.transfer_leadership()

    # --- peer messages

    def receive(self, sender: MemberId, channel: int, message: bytes) -> None:
        """Handle a message from a peer.

        Raises:
            ProtocolError: the message is malformed, and the caller must close the link.
        """
        if self._failure is not None:
            return
        receiver = self._receivers.get(channel)
        if receiver is None:
            raise ProtocolError(f"message on unknown channel {channel}")
        try:
            has_work = receiver(sender, message) is not False
        except ProtocolError:
            raise
        except Exception as failure:  # any error stops the member
            self.stop(failure)
            return
        if has_work:
            self.schedule_iteration()

    def peer_connected(self, member: MemberId) -> None:
        """Handle a new link to `member`."""
        self.cluster.linked_since[member] = self._monotonic()
        self.consensus.peer_connected(member)
        self._quorum_space.peer_connected(member)
        self._proposer.peer_connected(member)
        self.schedule_iteration()

    def peer_disconnected(self, member: MemberId) -> None:
        """Handle a lost link to `member`."""
        self.cluster.linked_since.pop(member, None)
        self.metrics.lost_links[member] += 1
        self.consensus.peer_disconnected(member)
        self._proposer.peer_disconnected(member)
        self.schedule_iteration()

    def _receive_raft(self, sender: MemberId, message: bytes) -> bool:
        if self.consensus.receive(sender, message):
            return True
        self._reads.advance()  # serving confirmed reads needs no iteration
        return False

    # --- for Raft (ConsensusHost)

    def apply(self, entries: Sequence[Entry]) -> bool:
        """Start applying committed entries in one transaction; see `Applier.begin`."""
        self._flush_responses()  # so that clients continue during the apply
        if self.before_apply is not None:
            self.before_apply(entries[-1])
        return self._applier.begin(self.keyspace.machine, entries)

    def _applied(self, applied: ApplyResult, membership: Membership | None) -> None:
        self.keyspace.changed()
        if membership is not None:
            self.cluster.set_applied(membership)
        for notice in applied.notices:
            self.on_notice(notice)
        self.publisher.publish(applied.changes)
        for batch_id, outcomes in applied.batches:
            self._admission.release(batch_id)
            self._proposals.applied(batch_id, outcomes)
        if self._proposals.requeue_passed(self.keyspace.machine.applied.term):
            self.schedule_iteration()
        for listener in self._applied_listeners:
            listener()

    def send(self, member: MemberId, message: bytes) -> None:
        """Send a Raft message to `member`."""
        if not self.links.send(member, Channel.RAFT, message):
            self.metrics.dropped_messages[member] += 1

    def leader_changed(self, leader: MemberId | None, term: Term) -> None:
        """Notify the proposer and the services."""
        logger.info("leader changed", extra={"leader": leader and f"{leader:x}", "term": term})
        if leader is None:
            if self._no_leader_since is None:
                grace_s = self.config.election_timeout_s - self.consensus.leader_silence_s()
                self._no_leader_since = self._monotonic() + max(grace_s, 0.0)
        else:
            self._no_leader_since = None
            self.leader_changes += 1
        self._proposer.leader_changed()
        for listener in self._leadership_listeners:
            listener(leader == self.id)
        self.schedule_iteration()

    def membership_changed(self, membership: Membership) -> None:
        """Update the peer links to match the active membership."""
        self.cluster.follow(membership)

    def snapshot_wanted(self, member: MemberId) -> None:
        """Request a snapshot for `member`, whose next entry is no longer in the log."""
        for listener in self._snapshot_listeners:
            listener(member)


def _offset_done(done: DoneEach, offset: int, first: int, outcomes: Sequence[Outcome]) -> None:
    done(offset + first, outcomes)


def _offset_payer(payer: Payer, offset: int, first: int, seconds: list[float]) -> None:
    payer(offset + first, seconds)
