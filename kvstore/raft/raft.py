"""A member's part in the Raft of its cluster: RequestVote, and the Rules for Servers of figure 2.

Everything is synchronous and single-threaded: the member calls in, and is called back on its
`ConsensusHost` before the call returns. Each call is one step: the time is read once, and the host
hears of a new leader or membership at the end, when all state is consistent again.

pysyncobj holds the elections (`pysyncobj_library`). What it gets wrong is mended here and in the
other parts: docs/decisions/consensus.md lists each fix (F1-F23) and what happens without it.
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
    EntryKind,
    Membership,
    ReadIndexCallback,
    Role,
)
from kvstore.raft.following import Following
from kvstore.raft.journal import Applied, Journal
from kvstore.raft.leading import Leading
from kvstore.raft.membership import encode_membership, problem_with_change
from kvstore.raft.messages import ReadPing, ReadPong, ReadReply, ReadRequest
from kvstore.raft.pre_vote import PreVotes
from kvstore.raft.pysyncobj_library import Library
from kvstore.raft.read_index import ReadIndex
from kvstore.raft.state import State
from kvstore.raft.timing import RaftTiming
from kvstore.raft.transfer import Transfer

_EXPECTS_ANSWER: Final = (
    wire.Append,
    wire.Contact,
    wire.VoteRequest,
    wire.TimeoutNow,
    ReadPing,
    ReadRequest,
)
"""The messages whose sender is told if its term is over."""


class Raft(State):
    """The state of one member, and the rules that change it."""

    def __init__(  # noqa: PLR0913, PLR0917 - its parts, each of another kind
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
        """Start as a follower whose keyspace stands at `applied`.

        Raises:
            CorruptKeyspace: the log does not reach back to it.
        """
        journal.agree_with(applied)
        super().__init__(member_id, journal, host, entropy, timing, applied)
        self._monotonic = clock.monotonic
        self._pre_votes = PreVotes(self)
        self._transfer = Transfer(self)
        limits = limits or Limits()
        self._step_bytes = limits.apply_step_bytes
        self._leading = Leading(self, self._transfer, limits)
        self._reads = ReadIndex(self, self._leading, first_round=entropy.bits(62))
        self._is_applying = False
        self._turned_commit = LogIndex(0)
        """The commit index at the end of the last turn."""
        self._enter()
        self._library = Library(self)
        self._following = Following(self, self._library, self._pre_votes)
        # A new cluster need not wait for a leader that it never had. In a running one the pre-vote
        # keeps this member from deposing the leader.
        self.election_at = self.now + timing.heartbeat_s * (1 + 4 * entropy.fraction())
        self.settle_commit()
        self.follow_membership()
        if self.me in journal.membership.voters and not self.other_voters:
            self.election_at = 0.0  # nobody to wait for
        self._reported_leader: MemberId | None = None
        self._reported_term = self.term
        self._reported_membership = journal.membership

    # --- RequestVote ----------------------------------------------------------------------------

    def _on_vote_request(self, candidate: MemberId, request: wire.VoteRequest) -> None:
        # RequestVote 1 (§5.1): `_enter_term` has refused a lower term.
        # RequestVote 2 (§5.2, §5.4): the library votes for `candidate` if it has not voted in this
        # term, and if the candidate's log is at least as up-to-date as this one.
        self._library.judge_vote_request(candidate, request)

    # --- Rules for all servers ------------------------------------------------------------------

    def apply(self) -> None:
        """Give the host a bounded amount of committed, durable entries.

        Separate from `turn`, so that messages and syncs need not wait for it.
        """
        # All servers 1 (§5.3): apply what is committed.
        applied, commit = self.applied_index, self.commit_index
        if commit <= applied:
            return
        self._enter()
        entries = self.journal.batch(LogIndex(applied + 1), self._step_bytes, upto=commit)
        # Stays set if the host raises: the member must stop, not apply them again (F18).
        self._is_applying = True
        is_taken = self.host.apply(entries)
        self._is_applying = False
        if is_taken:
            self.applied_index = entries[-1].index
        self._report()

    def receive(self, sender: MemberId, message: bytes) -> bool:
        """Take a message of `sender`'s Raft; return whether it calls for a `turn`.

        Raises:
            ProtocolError: the message is malformed: close the link to `sender`.
            MemberFailed: it contradicts an entry that is committed here.
        """
        self._enter()
        decoded, term = wire.decode(message), self.term
        if (
            isinstance(decoded, (ReadPing, ReadPong, ReadRequest, ReadReply))
            and decoded.term == term
        ):
            self._reads.receive(sender, decoded)  # which changes neither the log nor the leader
            return self._leading.is_announcement_due or self._reads.has_waiting
        try:
            if decoded.term == term or self._enter_term(sender, decoded):
                self._take(sender, decoded)
        except StorageFull:
            self._keep_term()
            return True
        self.follow_membership()
        self._report()
        return not isinstance(decoded, wire.Ack) or self._is_turn_due()

    def _enter_term(self, sender: MemberId, message: wire.PeerMessage) -> bool:
        """Follow the term of `message`, or tell `sender` that its own is over.

        Returns whether the message still counts: one of an earlier term does not (F4).
        """
        if isinstance(message, wire.PreVoteRequest):
            return True  # it asks about a term that has not begun
        # All servers 2 (§5.1): follow a higher term (F14).
        if message.term > self.term:
            self.term = message.term
            self.journal.save_term(message.term, None)
            self.is_told_to_campaign = False
            self.step_down()
            return True
        # Without an answer a member that lags would be left out for ever (F14).
        if isinstance(message, _EXPECTS_ANSWER):
            self.send(sender, wire.StaleTerm(self.term))
        return isinstance(message, wire.PreVote)  # it names the term that it answers

    def _take(  # noqa: C901 - a case for each message
        self, sender: MemberId, message: wire.PeerMessage
    ) -> None:
        # Followers 1 (§5.2): answer candidates and leaders.
        match message:
            case wire.Append():
                self._following.on_append(sender, message)
            case wire.Ack():
                self._leading.on_ack(sender, message)
            case ReadPing() | ReadPong() | ReadRequest() | ReadReply():
                self._reads.receive(sender, message)
            case wire.Contact():
                self._following.on_contact(sender)
            case wire.Reject():
                self._leading.on_reject(sender, message)
            case wire.VoteRequest():
                self._on_vote_request(sender, message)
            case wire.Vote():
                self._on_vote(sender)
            case wire.PreVoteRequest():
                self._pre_votes.on_request(sender, message)
            case wire.PreVote():
                self._pre_votes.on_answer(sender, message)
            case wire.TimeoutNow():
                if self._may_lead():
                    self._library.take_over(sender, message.term)
            case wire.StaleTerm():
                pass  # it has done its work: this member is in that term

    def _keep_term(self) -> None:
        """Stay in the term that the log holds: there was no room for a higher one, or for a vote.

        It is as if the message had been lost. A leader steps down all the same, since another one
        may lead by now.
        """
        self.term = max(self.journal.term, self.journal.last_term)
        self.step_down()
        self.election_at = self.now + self.election_timeout()
        self._report()

    # --- Rules for followers and candidates (§5.2) ----------------------------------------------

    def _look_for_leader(self) -> None:
        """Campaign if this member may: the election timeout has passed."""
        # Followers 2 (§5.2): become a candidate if no leader was heard, and no vote was given.
        if not self._may_campaign():
            self.leader = None  # silent for too long
            return
        self._pre_votes.end()
        # Candidates 1 (§5.2): the library begins a term, votes for this member, sets the election
        # timer anew and sends the others a RequestVote.
        self.votes = {self.me}
        self._library.campaign()

    def _may_campaign(self) -> bool:
        """Whether this member would be elected; asks the others if that is not known."""
        if not self._may_lead() or self.journal.is_stalled:
            return False
        if self.is_told_to_campaign or not self.other_voters or self._pre_votes.take_win():
            return True
        self._pre_votes.advance()
        return False

    def _may_lead(self) -> bool:
        """Whether this member is a voter, or one whose removal is not committed (thesis §4.2.2).

        Perhaps no other log has the removal yet. Where the removed member's vote is needed, it
        votes for no shorter log, so it has to lead itself.
        """
        journal = self.journal
        if self.me in journal.membership.voters:
            return True
        since = journal.membership_index
        return (
            since > self.committed and self.me in journal.membership_at(LogIndex(since - 1)).voters
        )

    def _on_vote(self, voter: MemberId) -> None:
        # Candidates 2 (§5.2): lead with the votes of a majority. The library would take every
        # candidate for a voter, and count a repeated vote (F5, F23).
        if self.role is not Role.CANDIDATE:
            return
        self.votes.add(voter)
        if self.journal.membership.has_majority(self.votes):
            self._library.lead()
            self._leading.beat()

    # Candidates 3 (§5.2): an append of the new leader makes this member follow it (`Following`).
    # Candidates 4 (§5.2): after another election timeout `turn` calls `_look_for_leader` again.

    # --- what a leader is asked for (`leading` has the rules for leaders) -----------------------

    def propose(self, command: bytes) -> LogIndex:
        """Append a command to the leader's log; it leaves for the followers in the next `turn`.

        Raises:
            NotLeader: this member does not lead, or is handing its leadership over.
        """
        return self._leading.append(EntryKind.COMMAND, command)

    def propose_noop(self) -> LogIndex:
        """Append an entry that changes nothing; see `propose`."""
        return self._leading.append(EntryKind.NOOP, b"")

    def propose_membership(self, membership: Membership) -> LogIndex:
        """Append a membership that differs by at most one voter, in force at once (thesis §4.1).

        A leader cannot remove itself: it hands its leadership over, and refuses (F22).

        Raises:
            NotLeader: as for `propose`, or the change removes this leader.
            BadLeaderTransferee: the change removes this leader, and no other voter is reachable.
            TooManyRequests: an earlier change, or this leadership's first entry, is not committed.
            ValueError: the change is not safe in one step.
        """
        self._enter()
        if not self.is_leader:
            raise NotLeader
        if problem := problem_with_change(self.journal.membership, membership):
            raise ValueError(problem)
        is_settled = self.journal.membership_index <= self.commit_index
        if not self.is_own_term_committed or not is_settled:
            raise TooManyRequests("a membership change needs the one before to be committed")
        if self.me not in membership.voters:
            self._transfer.begin(None)
            raise NotLeader("leadership is handed over before its holder is removed")
        index = self._leading.append(EntryKind.MEMBERSHIP, encode_membership(membership))
        self.follow_membership()
        self._report()
        return index

    def transfer_leadership(self, target: MemberId | None = None) -> None:
        """Start handing leadership to `target`, or to the most advanced voter (thesis §3.10).

        Proposals are refused until it succeeds or an election timeout has passed.

        Raises:
            NotLeader: this member does not lead.
            BadLeaderTransferee: `target` is not another voter, or none is reachable.
        """
        self._enter()
        if not self.is_leader:
            raise NotLeader
        if target != self.me:
            self._transfer.begin(target)

    def resign(self) -> None:
        """Stop leading at once. A voter that has the whole log is told to campaign now."""
        self._enter()
        if any(member in self.linked for member in self.other_voters):
            self._transfer.begin(None)
            self._transfer.advance()
        self.step_down()
        self.election_at = self.now + self.election_timeout()
        self._report()

    @property
    def is_transferring(self) -> bool:
        """Whether this leader is handing its leadership over, and refuses proposals meanwhile."""
        return self._transfer.is_under_way

    @property
    def announced_commit(self) -> LogIndex:
        """As the leader: the commit index that every reachable follower has been sent."""
        return self._leading.announced_commit

    def announce_commit(self) -> None:
        """As the leader, send the commit index to every follower that has not been sent it."""
        self._enter()
        if self.is_leader:
            self._leading.send(is_heartbeat=False, announces_commit=True)

    def slowest_match(self) -> LogIndex | None:
        """Return how much of the log the slowest member has; None unless leading.

        Members that are silent or need a snapshot don't count; None if no other is left.
        """
        if not self.is_leader:
            return None
        self._enter()
        first, silent_since = self.journal.first_index, self.now - self.timing.election_s
        return min(
            (
                match
                for member, match in self.matches.items()
                if match >= first and self.heard_at.get(member, 0.0) > silent_since
            ),
            default=None,
        )

    # --- what any member does -------------------------------------------------------------------

    def turn(self, *, announces_commit: bool = True) -> None:
        """Campaign, commit and send, as far as each is due. The caller calls `apply` afterwards.

        Call it after taking the peers' messages and proposing. Followers learn a new commit index
        from the next append. With `announces_commit`, those that miss nothing else are sent it at
        once.
        """
        assert not self._is_applying, "an earlier apply failed"
        self._enter()
        self.let_go()
        if self.now > (self.heartbeat_at if self.is_leader else self.election_at):
            try:
                self._on_time()
            except StorageFull:
                self._keep_term()
        if self.is_leader:
            self._leading.commit()
        self.settle_commit()  # a new term and a defragmentation sync the log, too
        self.follow_membership()
        if self.is_leader:
            self._transfer.advance()
            self._reads.lead()
            announces_commit = announces_commit or self._leading.is_announcement_due
            self._leading.send(is_heartbeat=False, announces_commit=announces_commit)
            if self.me not in self.journal.membership.voters and not self._may_lead():
                self.step_down()  # its removal is committed: the others go on without it (F23)
        else:
            self._following.acknowledge()
            self._reads.ask()
        self._leading.is_announcement_due = False
        self._turned_commit = self.commit_index
        self._report()

    def _on_time(self) -> None:
        if self.is_leader:
            self._library.check_quorum()
        else:
            self._look_for_leader()
        if self.is_leader:
            self._leading.beat()

    def _is_turn_due(self) -> bool:
        """Commit; return whether a turn has anything else to do. Most acks leave nothing."""
        if self.is_leader:
            self._leading.commit()
            if self._transfer.is_under_way or self._leading.is_due(announces_commit=False):
                return True
        return self.commit_index > self._turned_commit

    def log_durable(self) -> bool:
        """Acknowledge or commit the synced entries; return whether a `turn` is due."""
        self._enter()
        self.journal.note_durable()
        self.settle_commit()
        if not self.is_leader:
            self._following.acknowledge()
        return self._is_turn_due()

    def read_index(self, callback: ReadIndexCallback) -> None:
        """Find the index to apply before a linearizable local read (thesis §6.4).

        Works on any member: a follower asks the leader. All reads that wait share one round; a
        round that began before a read joined does not answer it.
        """
        self._enter()
        self._reads.join(callback)

    def peer_connected(self, member: MemberId) -> None:
        """Note that a link to `member` is up, in both directions."""
        self._enter()
        self.linked |= {member}
        self.refresh_reachable()
        if match := self.match_index(member):
            # Messages under way on the old link may be lost.
            self.next_index[member] = LogIndex(match + 1)
            self._leading.begin_again(member)

    def peer_disconnected(self, member: MemberId) -> None:
        """Note that the link to `member` is down; messages under way may be lost."""
        self.linked -= {member}
        self.refresh_reachable()

    # --- the log --------------------------------------------------------------------------------

    @property
    def last_index(self) -> LogIndex:
        """The newest entry of the log."""
        return self.journal.last_index

    @property
    def membership(self) -> Membership:
        """The membership in force."""
        return self.journal.membership

    @property
    def unapplied_bytes(self) -> int:
        """Bytes of the entries that are committed and not applied yet."""
        return self.journal.bytes_between(self.applied_index, self.commit_index)

    def compact(self, upto: LogIndex) -> None:
        """Forget entries below `upto`, which is applied and durable in the keyspace."""
        assert upto <= self.applied_index, "only what is applied can be forgotten"
        self.journal.compact(upto)

    def install_snapshot(
        self, index: LogIndex, term: Term, membership: Membership, generation: int
    ) -> bool:
        """Reset the log to a received snapshot, which stands at (index, term); durable on return.

        The caller has built the keyspace `generation` from it, durably, and switches to that if
        this returns True. False: the log is not behind the snapshot; nothing changed, and the
        caller drops it.

        Raises:
            StorageFull: the log has no room to record the switch; nothing changed.
        """
        self._enter()
        if index <= self.committed:
            return False
        if self.journal.term_at(index) == term:
            self.commit(index)
            return False  # the log has it all, and is applied from there
        self.journal.reset(index, term, membership, generation=generation)
        self.commit(index)
        self.applied_index = index
        self.follow_membership()
        self._following.verify(index)
        self._report()
        return True

    # --- a step ---------------------------------------------------------------------------------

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
