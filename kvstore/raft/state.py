"""Figure 2, State: what one member of a cluster knows.

| the paper | here |
|---|---|
| currentTerm, votedFor, log[] | `journal` makes them durable; `term` is the same in memory |
| commitIndex | `committed`; `commit_index` is how much of that this member's own disk has |
| lastApplied | `applied_index` |
| nextIndex[], matchIndex[] | `next_index`, `matches` |
"""

from kvstore.base.entropy import Entropy
from kvstore.base.ids import LogIndex, MemberId
from kvstore.raft.consensus import ConsensusHost, Membership, Role
from kvstore.raft.journal import Applied, Journal
from kvstore.raft.messages import PeerMessage, encode
from kvstore.raft.timing import RaftTiming


class State:
    """The state that the rules share. pysyncobj reads and changes it, too (`pysyncobj_library`)."""

    def __init__(  # noqa: PLR0913, PLR0917 - its parts, each of another kind
        self,
        member_id: MemberId,
        journal: Journal,
        host: ConsensusHost,
        entropy: Entropy,
        timing: RaftTiming,
        applied: Applied,
    ) -> None:
        """Begin as a follower whose keyspace stands at `applied`; call `follow_membership` next."""
        self.me = member_id
        self.host = host
        self.entropy = entropy
        self.timing = timing
        self.now = 0.0
        """When the present step began; time stands still during a step."""

        # Persistent state on all servers
        self.journal = journal
        self.term = journal.term

        # Volatile state on all servers
        self.committed = max(applied.index, journal.first_index)
        """The highest index known to be committed; this member's disk may not have it yet."""
        self.commit_index = LogIndex(0)
        """The highest index that is known to be committed and durable here."""
        self.applied_index = applied.index
        """The last entry given to the host; those up to `commit_index` come next."""
        self.role = Role.FOLLOWER
        self.is_leader = False
        self.leader: MemberId | None = None
        """The leader of the current term; None if unknown, or silent for too long."""
        self.election_at = 0.0
        """When this member has waited long enough for a leader."""
        self.is_told_to_campaign = False
        """Whether the leader is handing its leadership over to this member."""
        self.votes: set[MemberId] = set()
        """As a candidate: who votes for this member, itself included."""

        # Volatile state on leaders; kept for each other member
        self.next_index: dict[MemberId, LogIndex] = {}
        self.matches: dict[MemberId, LogIndex] = {}
        """The highest entry known to be durable there."""
        self.heard_at: dict[MemberId, float] = {}
        self.heartbeat_at = 0.0
        """When the next heartbeat is due."""
        self.first_own_index: LogIndex | None = None
        """The entry with which this member's last leadership began."""

        # The other members (thesis §4)
        self.linked: frozenset[MemberId] = frozenset()
        """Members to which a link is up."""
        self.reachable: list[MemberId] = []
        """The linked members to which a leader sends entries."""
        self.other_voters: tuple[MemberId, ...] = ()
        self.listeners: tuple[MemberId, ...] = ()
        """Members that are sent entries but have no vote."""
        self._followed: Membership | None = None
        self._leaving: dict[MemberId, float] = {}
        """Members that left, and until when they are sent entries, so that they learn of it."""

    # --- questions ------------------------------------------------------------------------------

    @property
    def is_own_term_committed(self) -> bool:
        """Whether this leader has committed an entry; before, its commit index may be old."""
        first = self.first_own_index
        return self.is_leader and first is not None and self.commit_index >= first

    def match_index(self, member: MemberId) -> LogIndex:
        """Return the highest entry known to be durable on `member`; 0 unless leading."""
        if not self.is_leader:
            return LogIndex(0)
        if member == self.me:
            return self.journal.durable_index
        return self.matches.get(member, LogIndex(0))

    def election_timeout(self) -> float:
        """Draw how many seconds to wait for a leader (§5.2)."""
        return self.timing.election_s * (1 + self.entropy.fraction())

    # --- changes --------------------------------------------------------------------------------

    def take_role(self, role: Role) -> None:
        """Become a follower, a candidate or a leader."""
        self.role = role
        self.is_leader = role is Role.LEADER

    def step_down(self) -> None:
        """Become a follower that knows no leader."""
        self.take_role(Role.FOLLOWER)
        self.leader = None

    def commit(self, index: LogIndex) -> None:
        """Note that all entries up to `index` are committed."""
        self.committed = max(self.committed, index)
        self.settle_commit()

    def settle_commit(self) -> None:
        """Recompute `commit_index`: `committed` or the durable index has changed."""
        self.commit_index = min(self.committed, self.journal.durable_index)

    def send(self, member: MemberId, message: PeerMessage) -> None:
        """Encode a message and hand it to the host."""
        self.host.send(member, encode(message))

    # --- the other members (thesis §4) ----------------------------------------------------------

    def follow_membership(self) -> None:
        """Take over the membership that is in force in the log (F11)."""
        membership = self.journal.membership
        if membership is self._followed:
            return
        if self._followed is not None:
            until = self.now + self.timing.election_s
            self._leaving |= dict.fromkeys(self._followed.members, until)
        self._followed = membership
        for member in membership.members | {self.me}:
            self._leaving.pop(member, None)
        # Sorted, so that a replayed run does not depend on the order of sets.
        self.other_voters = tuple(sorted(membership.voters - {self.me}))
        without_vote = membership.learners | set(self._leaving)
        self.listeners = tuple(sorted(without_vote - {self.me}))
        present = (*self.other_voters, *self.listeners)
        for member in present:
            self.next_index.setdefault(member, LogIndex(self.journal.last_index + 1))
            self.matches.setdefault(member, LogIndex(0))
            self.heard_at.setdefault(member, self.now)
        for gone in self.matches.keys() - set(present):
            self.next_index.pop(gone)
            self.matches.pop(gone)
            self.heard_at.pop(gone, None)
        self.refresh_reachable()

    def let_go(self) -> None:
        """Stop sending to members that left an election timeout ago."""
        if not self._leaving:
            return
        gone = [member for member, until in self._leaving.items() if until <= self.now]
        for member in gone:
            del self._leaving[member]
        if gone:
            self._followed = None
            self.follow_membership()

    def refresh_reachable(self) -> None:
        """Recompute `reachable`: the links or the membership have changed."""
        members = (self.journal.membership.members | set(self._leaving)) - {self.me}
        self.reachable = sorted(members & self.linked)
