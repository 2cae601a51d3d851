"""One member's Raft instance: RequestVote and the Rules for Servers of figure 2.

Everything is synchronous and single-threaded: callbacks to the `ConsensusHost` happen before the
member's call returns. Each call is one step. The clock is read once, and a new leader or membership
is reported at the end, when the state is consistent again.

pysyncobj runs the elections (see `pysyncobj_library`). This package works around its defects;
docs/internals/consensus.md lists each fix (F1-F23) and the failure that it prevents.
"""

from typing import Final

from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore.base.errors import NotLeader, StorageFull, TooManyRequests
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.raft import messages as wire
from kvstore.raft.consensus import (
    ConsensusHost,
    Entry,
    EntryKind,
    Membership,
    ReadIndexCallback,
    Role,
)
from kvstore.raft.follower import Follower
from kvstore.raft.journal import Applied, Journal
from kvstore.raft.leader import Leader, RetainedWanted
from kvstore.raft.membership import encode_membership, problem_with_change
from kvstore.raft.messages import ReadPing, ReadPong, ReadReply, ReadRequest
from kvstore.raft.pre_vote import PreVotes
from kvstore.raft.pysyncobj_library import Library
from kvstore.raft.read_index import ReadIndex
from kvstore.raft.state import State
from kvstore.raft.timing import RaftTiming
from kvstore.raft.transfer import Transfer

_EXPECTS_RESPONSE: Final = (
    wire.Append,
    wire.Contact,
    wire.VoteRequest,
    wire.TimeoutNow,
    ReadPing,
    ReadRequest,
)
"""The requests that get a `StaleTerm` response if their term is outdated."""


class Raft(State):
    """The Raft state of one member, and the rules that change it."""

    def __init__(  # noqa: PLR0913, PLR0917  # injected dependencies
        self,
        member_id: MemberId,
        journal: Journal,
        host: ConsensusHost,
        clock: Clock,
        entropy: Entropy,
        timing: RaftTiming,
        *,
        applied: Applied,
        limits: Limits | None = None,
    ) -> None:
        """Start as a follower at the `applied` position.

        Raises:
            CorruptKeyspace: the log begins after that position.
        """
        journal.agree_with(applied)
        super().__init__(member_id, journal, host, entropy, timing, applied)
        self._monotonic = clock.monotonic
        self._pre_votes = PreVotes(self)
        self._transfer = Transfer(self)
        limits = limits or Limits()
        self._step_bytes = limits.apply_step_bytes
        self._leader_rules = Leader(self, self._transfer, limits)
        nonce = entropy.bits(62)
        self._reads = ReadIndex(self, self._leader_rules, first_round=nonce)
        self._is_applying = False
        self.batch_end = LogIndex(0)
        """No applied batch goes past this index, so that the host sees the state at it."""
        self._advanced_commit = LogIndex(0)
        """The commit index at the end of the last `advance`."""
        self._enter()
        self._library = Library(self, nonce)
        self._follower_rules = Follower(self, self._library, self._pre_votes, limits)
        # The first election comes early, since a new cluster has no leader to wait for. In a
        # running cluster, Pre-Vote keeps this member from disrupting the leader.
        self.election_at = self.now + timing.heartbeat_s * (1 + 4 * entropy.fraction())
        self.settle_commit()
        self.sync_membership()
        if self.me in journal.membership.voters and not self.other_voters:
            self.election_at = 0.0  # a sole voter campaigns immediately
        self._reported_leader: MemberId | None = None
        self._reported_term = self.term
        self._reported_membership = journal.membership

    # --- RequestVote ----------------------------------------------------------------------------

    def _on_vote_request(self, candidate: MemberId, request: wire.VoteRequest) -> None:
        # RequestVote 1 (§5.1): `_enter_term` has already rejected a lower term.
        # RequestVote 2 (§5.2, §5.4): the library grants the vote if this member has not voted in
        # this term, and the candidate's log is at least as up-to-date as its own.
        if self.reaches_floor(request.last_term, request.last_index):
            self._library.on_vote_request(candidate, request)

    # --- Rules for all servers ------------------------------------------------------------------

    def apply(self) -> None:
        """Pass a bounded batch of committed, durable entries to the host.

        This is a separate step, so that messages and WAL syncs do not wait for it.
        """
        # All servers 1 (§5.3): apply committed entries.
        applied, commit = self.applied_index, self.commit_index
        if commit <= applied:
            return
        self._enter()
        upto = self.batch_end if applied < self.batch_end < commit else commit
        entries = self.journal.batch(LogIndex(applied + 1), self._step_bytes, upto=upto)
        # Stays set if the host raises: the member must stop rather than apply twice (F18).
        self._is_applying = True
        is_taken = self.host.apply(entries)
        self._is_applying = False
        if is_taken:
            self.applied_index = entries[-1].index
        self._report()
        if self.applied_index == upto < commit:
            self.apply()  # the rest of what would have been one batch

    def receive(self, sender: MemberId, message: bytes) -> bool:
        """Handle a Raft message from `sender`; return whether it left work for `advance`.

        Raises:
            ProtocolError: the message is malformed; the caller must close the link to `sender`.
            MemberFailed: the message contradicts a committed entry.
        """
        self._enter()
        if sender in self.barred:
            return False
        decoded, term = wire.decode(message), self.term
        if (
            isinstance(decoded, (ReadPing, ReadPong, ReadRequest, ReadReply))
            and decoded.term == term
        ):
            self._reads.receive(sender, decoded)  # never changes the log or the leader
            return self._leader_rules.is_announcement_due or self._reads.has_waiting
        try:
            if decoded.term == term or self._enter_term(sender, decoded):
                self._dispatch(sender, decoded)
        except StorageFull:
            self._revert_term()
            return True
        self.sync_membership()
        self._report()
        return not isinstance(decoded, wire.Ack) or self._has_work()

    def _enter_term(self, sender: MemberId, message: wire.PeerMessage) -> bool:
        """Adopt a higher term from `message`, or notify `sender` that its term is stale.

        Returns whether to process the message: those of earlier terms are dropped (F4).
        """
        if isinstance(message, wire.PreVoteRequest):
            return True  # a pre-vote does not change the term
        # All servers 2 (§5.1): adopt a higher term, and become a follower (F14).
        if message.term > self.term:
            self.term = message.term
            self.journal.save_term(message.term, None)
            self.is_transfer_target = False
            self.step_down()
            return True
        # Without this response, a member with a stale term could be excluded forever (F14).
        if isinstance(message, _EXPECTS_RESPONSE):
            self.send(sender, wire.StaleTerm(self.term))
        return isinstance(message, wire.PreVote)  # it names the term of its request

    def _dispatch(  # noqa: C901  # one case per message type
        self, sender: MemberId, message: wire.PeerMessage
    ) -> None:
        # Followers 1 (§5.2): respond to candidates and leaders.
        match message:
            case wire.Append():
                self._follower_rules.on_append(sender, message)
            case wire.Ack():
                self._leader_rules.on_ack(sender, message)
            case ReadPing() | ReadPong() | ReadRequest() | ReadReply():
                self._reads.receive(sender, message)
            case wire.Contact():
                self._follower_rules.on_contact(sender)
            case wire.Reject():
                self._leader_rules.on_reject(sender, message)
            case wire.VoteRequest():
                self._on_vote_request(sender, message)
            case wire.Vote():
                self._on_vote(sender)
            case wire.PreVoteRequest():
                self._pre_votes.on_request(sender, message)
            case wire.PreVote():
                self._pre_votes.on_response(sender, message)
            case wire.TimeoutNow():
                if self._may_lead():
                    self._library.on_timeout_now(sender, message.term)
            case wire.StaleTerm():
                pass  # `_enter_term` has adopted its term

    def _revert_term(self) -> None:
        """Revert to the saved term, because the WAL had no space for a new term or vote.

        The effect is that of a lost message, except that a leader still steps down: there may be a
        new leader by now.
        """
        self.term = max(self.journal.term, self.journal.last_term)
        self.step_down()
        self.election_at = self.now + self.election_timeout()
        self._report()

    # --- Rules for followers and candidates (§5.2) ----------------------------------------------

    def _on_election_timeout(self) -> None:
        """Handle a timeout or a closed link to the leader: campaign, if this member may."""
        # Followers 2 (§5.2): no leader made contact and no vote was granted: become a candidate.
        if not self._may_campaign():
            if self.now > self.election_at:
                self.leader = None  # the leader has timed out
            return
        self.election_at = 0.0  # the library campaigns only after the timer
        self._pre_votes.end()
        # Candidates 1 (§5.2): the library increments the term, votes for this member, resets the
        # election timer and sends RequestVote to the other voters.
        self.votes = {self.me}
        self._library.campaign()

    def _may_campaign(self) -> bool:
        """Whether this member may campaign now; runs a Pre-Vote round if it needs one."""
        if not self._is_eligible():
            return False
        if self.is_transfer_target or not self.other_voters or self._pre_votes.take_win():
            return True
        self._pre_votes.advance()
        return False

    def _is_eligible(self) -> bool:
        if not self._may_lead() or self.journal.is_stalled:
            return False
        return self.reaches_floor(self.journal.last_term, self.journal.last_index)

    def _may_lead(self) -> bool:
        """Whether this member is a voter, or its removal is not committed yet (thesis §4.2.2).

        Its log may be the only one with the removal. If its vote is needed for a majority, it will
        not vote for a shorter log, so it must be able to lead.
        """
        journal = self.journal
        if self.me in journal.membership.voters:
            return True
        since = journal.membership_index
        return (
            since > self.committed and self.me in journal.membership_at(LogIndex(since - 1)).voters
        )

    def _on_vote(self, voter: MemberId) -> None:
        # Candidates 2 (§5.2): become leader with the votes of a majority. The library's own count
        # would treat every candidate as a voter, and count duplicate votes (F5, F23).
        if self.role is not Role.CANDIDATE:
            return
        self.votes.add(voter)
        if self.journal.membership.has_majority(self.votes):
            self._library.lead()
            self._leader_rules.broadcast_heartbeat()

    # Candidates 3 (§5.2): an append from the new leader makes this member a follower (`Follower`).
    # Candidates 4 (§5.2): another election timeout calls `_on_election_timeout` again.

    # --- leader operations (`leader.py` has the rules) ------------------------------------------

    def propose(self, command: bytes) -> LogIndex:
        """Append a command to the leader's log; the next `advance` replicates it.

        Raises:
            NotLeader: this member is not the leader, or is transferring leadership.
        """
        return self._leader_rules.append(EntryKind.COMMAND, command)

    def propose_noop(self) -> LogIndex:
        """Append a no-op entry; see `propose`."""
        return self._leader_rules.append(EntryKind.NOOP, b"")

    def propose_membership(self, membership: Membership) -> LogIndex:
        """Append a membership that differs by at most one voter (thesis §4.1).

        It takes effect immediately. A leader cannot remove itself: it starts a leadership transfer
        and rejects the change (F22).

        Raises:
            NotLeader: as for `propose`, or the change removes this leader.
            BadLeaderTransferee: the change removes this leader, and no other voter is reachable.
            TooManyRequests: an earlier change, or this term's first entry, is not committed yet.
            ValueError: the change is not safe in one step.
        """
        self._enter()
        if not self.is_leader:
            raise NotLeader
        if problem := problem_with_change(self.journal.membership, membership):
            raise ValueError(problem)
        is_settled = self.journal.membership_index <= self.commit_index
        if not self.is_own_term_committed or not is_settled:
            raise TooManyRequests("the previous membership change is not committed yet")
        if self.me not in membership.voters:
            self._transfer.begin(None)
            raise NotLeader("the leader transfers leadership before it can be removed")
        index = self._leader_rules.append(EntryKind.MEMBERSHIP, encode_membership(membership))
        self.sync_membership()
        self._report()
        return index

    def transfer_leadership(self, target: MemberId | None = None) -> None:
        """Start a leadership transfer to `target`, or to the most up-to-date voter (thesis §3.10).

        Proposals are rejected until it succeeds or an election timeout has passed.

        Raises:
            NotLeader: this member is not the leader.
            BadLeaderTransferee: `target` is not another voter, or none is reachable.
        """
        self._enter()
        if not self.is_leader:
            raise NotLeader
        if target != self.me:
            self._transfer.begin(target)

    def resign(self) -> None:
        """Step down immediately, and send TimeoutNow to an up-to-date voter if there is one."""
        self._enter()
        if any(member in self.linked for member in self.other_voters):
            self._transfer.begin(None)
            self._transfer.advance()
        self.step_down()
        self.election_at = self.now + self.election_timeout()
        self._report()

    @property
    def is_transferring(self) -> bool:
        """Whether a leadership transfer is in progress, during which proposals are rejected."""
        return self._transfer.is_under_way

    @property
    def announced_commit(self) -> LogIndex:
        """On the leader, the lowest commit index sent to any reachable follower."""
        return self._leader_rules.announced_commit

    def announce_commit(self) -> None:
        """On the leader, send the commit index to every follower that does not have it yet."""
        self._enter()
        if self.is_leader:
            self._leader_rules.send(is_heartbeat=False, announces_commit=True)

    def on_retained_wanted(self, read: RetainedWanted) -> None:
        """Register who reads retained entries, and passes them to `send_retained`."""
        self._leader_rules.retained_wanted = read

    def send_retained(self, member: MemberId, entries: list[Entry]) -> None:
        """Send entries that were read from the WAL, and are still retained."""
        self._enter()
        self._leader_rules.send_retained(member, entries)

    def slowest_match(self) -> LogIndex | None:
        """Return the lowest match index of the other members; None unless this member leads.

        Members that are unresponsive or need a snapshot are ignored; None if no member is left.
        """
        if not self.is_leader:
            return None
        self._enter()
        oldest, silent_since = self.journal.oldest_index, self.now - self.timing.election_s
        return min(
            (
                match
                for member, match in self.matches.items()
                if match >= oldest and self.last_contact_at.get(member, 0.0) > silent_since
            ),
            default=None,
        )

    # --- operations in any role -----------------------------------------------------------------

    def advance(self, *, announces_commit: bool = True) -> None:
        """Campaign, commit and send, as far as each is due. The caller calls `apply` afterwards.

        Call it after receiving messages and proposing. Followers learn a new commit index from the
        next append; with `announces_commit`, those that are up to date receive it immediately.
        """
        assert not self._is_applying, "an earlier apply failed"
        self._enter()
        self.expire_removed()
        due_at = self.heartbeat_at if self.is_leader else self.election_at
        if self.now > due_at or (
            self.leader not in self.linked and not self.is_leader and self._pre_votes.is_leader_gone
        ):
            try:
                self._on_timer()
            except StorageFull:
                self._revert_term()
        if self.is_leader:
            self._leader_rules.commit()
        self.settle_commit()  # term changes and defragmentation also sync the WAL
        self.sync_membership()
        if self.is_leader:
            self._transfer.advance()
            self._reads.lead()
            announces_commit = announces_commit or self._leader_rules.is_announcement_due
            self._leader_rules.send(is_heartbeat=False, announces_commit=announces_commit)
            if self.me not in self.journal.membership.voters and not self._may_lead():
                self.step_down()  # its removal is committed (F23)
        else:
            self._follower_rules.acknowledge()
            self._reads.request_index()
        self._leader_rules.is_announcement_due = False
        self._advanced_commit = self.commit_index
        self._report()

    def _on_timer(self) -> None:
        if self.is_leader:
            self._library.check_quorum()
        else:
            self._on_election_timeout()
        if self.is_leader:
            self._leader_rules.broadcast_heartbeat()

    def _has_work(self) -> bool:
        """Commit; return whether `advance` has anything else to do. Most acks leave nothing."""
        if self.is_leader:
            self._leader_rules.commit()
            if self._transfer.is_under_way or self._leader_rules.is_due(announces_commit=False):
                return True
        return self.commit_index > self._advanced_commit

    def log_durable(self) -> bool:
        """Acknowledge or commit the synced entries; return whether `advance` is due."""
        self._enter()
        self.journal.refresh_durable_index()
        self.settle_commit()
        if not self.is_leader:
            self._follower_rules.acknowledge()
        return self._has_work()

    def read_index(self, callback: ReadIndexCallback) -> None:
        """Request the index to apply before a linearizable local read (thesis §6.4).

        Works in any role; a follower asks the leader. Waiting reads share one round, and a read is
        never served by a round that began before it arrived.
        """
        self._enter()
        self._reads.join(callback)

    def peer_connected(self, member: MemberId) -> None:
        """Record that the link to `member` is up in both directions."""
        self._enter()
        self.linked |= {member}
        self.refresh_reachable()
        if match := self.match_index(member):
            # Messages that were in flight on the old link may be lost.
            self.next_index[member] = LogIndex(match + 1)
            self._leader_rules.reset_inflight(member)

    def peer_disconnected(self, member: MemberId) -> None:
        """Record that the link to `member` is down; messages in flight may be lost."""
        self._enter()
        self._pre_votes.on_link_down(member)
        self.linked -= {member}
        self.refresh_reachable()
        if self._pre_votes.is_leader_gone and self._is_eligible():
            self._pre_votes.advance()  # before any rival's request, so that the two are ranked

    # --- the log --------------------------------------------------------------------------------

    @property
    def last_index(self) -> LogIndex:
        """The index of the last log entry."""
        return self.journal.last_index

    @property
    def membership(self) -> Membership:
        """The membership in effect."""
        return self.journal.membership

    @property
    def unapplied_bytes(self) -> int:
        """The size of the entries that are committed but not applied yet."""
        return self.journal.bytes_between(self.applied_index, self.commit_index)

    def compact(self, upto: LogIndex) -> None:
        """Discard the entries below `upto`, which must be applied and durable in the keyspace."""
        assert upto <= self.applied_index, "only applied entries can be compacted"
        self.journal.compact(upto)

    def install_snapshot(
        self, index: LogIndex, term: Term, membership: Membership, generation: int
    ) -> bool:
        """Durably reset the log to a received snapshot at (`index`, `term`).

        The caller has already built the keyspace `generation` from the snapshot, durably, and
        switches to it if this returns True. False means that the log is not behind the snapshot,
        which the caller then discards.

        Raises:
            StorageFull: the WAL has no space to record the switch; nothing changed.
        """
        self._enter()
        if index <= self.committed:
            return False
        if self.journal.term_at(index) == term:
            self.commit(index)
            return False  # the log already contains the snapshot's entries
        self.journal.reset(index, term, membership, generation=generation)
        self.commit(index)
        self.applied_index = index
        self.sync_membership()
        self._follower_rules.verify(index)
        self._report()
        return True

    # --- start and end of a step ----------------------------------------------------------------

    def _enter(self) -> None:
        self.now = self._monotonic()

    def _report(self) -> None:
        leader, term = self.leader, self.term
        if leader != self._reported_leader or term != self._reported_term:
            self._reported_leader, self._reported_term = leader, term
            self._transfer.end()
            self._reads.leader_changed()
            self.host.leader_changed(leader, term)
        membership = self.journal.membership
        if membership is not self._reported_membership:
            self._reported_membership = membership
            self.host.membership_changed(membership)
