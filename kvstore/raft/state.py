"""Figure 2, State: the Raft state of one member.

| the paper | here |
|---|---|
| currentTerm, votedFor, log[] | `journal`; `term` is the in-memory copy of currentTerm |
| commitIndex | `committed`; `commit_index` is the part of it that is durable locally |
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
    """The state that all Raft rules share. pysyncobj also uses it, through `Library`."""

    def __init__(  # noqa: PLR0913, PLR0917  # injected dependencies
        self,
        member_id: MemberId,
        journal: Journal,
        host: ConsensusHost,
        entropy: Entropy,
        timing: RaftTiming,
        applied: Applied,
    ) -> None:
        """Start as a follower at the `applied` position; call `sync_membership` next."""
        self.me = member_id
        self.host = host
        self.entropy = entropy
        self.timing = timing
        self.now = 0.0
        """The start of the current step; time is frozen during a step."""

        # Persistent state on all servers
        self.journal = journal
        self.term = journal.term

        # Volatile state on all servers
        self.committed = max(applied.index, journal.first_index)
        """The highest index known to be committed; it may not be durable locally yet."""
        self.commit_index = LogIndex(0)
        """The highest index that is both committed and durable locally."""
        self.applied_index = applied.index
        """The last entry passed to the host for applying."""
        self.floor: tuple[int, int] = (0, 0)
        """The term and index of a committed entry that this log may lack.

        Every leader has it, so a log that ends earlier gets no vote, not even its own.
        """
        self.role = Role.FOLLOWER
        self.is_leader = False
        self.leader: MemberId | None = None
        """The leader of the current term; None if it is unknown or has timed out."""
        self.leader_contact_at = -float("inf")
        """When this member last heard from a leader, or as a former leader from a majority."""
        self.election_at = 0.0
        """The deadline of the election timer."""
        self.is_transfer_target = False
        """Whether the leader is transferring leadership to this member."""
        self.votes: set[MemberId] = set()
        """The votes that this member has as a candidate, including its own."""

        # Volatile state on leaders, for each other member
        self.next_index: dict[MemberId, LogIndex] = {}
        self.matches: dict[MemberId, LogIndex] = {}
        """The highest index known to be durable on each member."""
        self.last_contact_at: dict[MemberId, float] = {}
        self.heartbeat_at = 0.0
        """When the next heartbeat is due."""
        self.barred: set[MemberId] = set()
        """The members that have acknowledged another history's entries. They get no response."""
        self.first_own_index: LogIndex | None = None
        """The index of the no-op entry that began this member's latest term as leader."""

        # The other members (thesis §4)
        self.linked: frozenset[MemberId] = frozenset()
        """The members whose link is up."""
        self.reachable: list[MemberId] = []
        """The connected members that a leader replicates to."""
        self.other_voters: tuple[MemberId, ...] = ()
        self.non_voters: tuple[MemberId, ...] = ()
        """The members that receive entries but do not vote."""
        self._followed: Membership | None = None
        self._leaving: dict[MemberId, float] = {}
        """Removed members, and until when they still receive entries to learn of their removal."""

    # --- queries --------------------------------------------------------------------------------

    @property
    def is_own_term_committed(self) -> bool:
        """Whether this leader has committed an entry of its own term (thesis §6.4)."""
        first = self.first_own_index
        return self.is_leader and first is not None and self.commit_index >= first

    def reaches_floor(self, last_term: int, last_index: int) -> bool:
        """Whether a log with this last entry may be a leader's."""
        term, index = self.floor
        return last_term > term or (last_term == term and last_index >= index)

    def match_index(self, member: MemberId) -> LogIndex:
        """Return the highest index known to be durable on `member`; 0 unless this member leads."""
        if not self.is_leader:
            return LogIndex(0)
        if member == self.me:
            return self.journal.durable_index
        return self.matches.get(member, LogIndex(0))

    def leader_silence_s(self) -> float:
        """Return for how long no leader has been heard; on a leader, no majority."""
        return self.now - (
            self._majority_contact_at() if self.is_leader else self.leader_contact_at
        )

    def _majority_contact_at(self) -> float:
        contacts = [self.last_contact_at.get(voter, self.now) for voter in self.other_voters]
        return sorted([*contacts, self.now])[len(contacts) // 2]

    def election_timeout(self) -> float:
        """Return a randomized election timeout in seconds (§5.2)."""
        return self.timing.election_s * (1 + self.entropy.fraction())

    # --- changes --------------------------------------------------------------------------------

    def set_role(self, role: Role) -> None:
        """Become a follower, a candidate or a leader."""
        if self.is_leader:
            self.leader_contact_at = self._majority_contact_at()
        self.role = role
        self.is_leader = role is Role.LEADER
        if self.barred and not self.is_leader:
            self.barred.clear()
            self.refresh_reachable()

    def step_down(self) -> None:
        """Become a follower with no known leader."""
        self.set_role(Role.FOLLOWER)
        self.leader = None

    def commit(self, index: LogIndex) -> None:
        """Record that all entries up to `index` are committed."""
        self.committed = max(self.committed, index)
        self.settle_commit()

    def settle_commit(self) -> None:
        """Recompute `commit_index` after `committed` or the durable index has changed."""
        self.commit_index = min(self.committed, self.journal.durable_index)

    def send(self, member: MemberId, message: PeerMessage) -> None:
        """Encode a message and pass it to the host."""
        self.host.send(member, encode(message))

    # --- the other members (thesis §4) ----------------------------------------------------------

    def sync_membership(self) -> None:
        """Update the per-member state to the effective membership in the log (F11)."""
        membership = self.journal.membership
        if membership is self._followed:
            return
        if self._followed is not None:
            until = self.now + self.timing.election_s
            self._leaving |= dict.fromkeys(self._followed.members, until)
        self._followed = membership
        for member in membership.members | {self.me}:
            self._leaving.pop(member, None)
        # Sorted, so that simulation runs are deterministic.
        self.other_voters = tuple(sorted(membership.voters - {self.me}))
        without_vote = membership.learners | set(self._leaving)
        self.non_voters = tuple(sorted(without_vote - {self.me}))
        present = (*self.other_voters, *self.non_voters)
        for member in present:
            self.next_index.setdefault(member, LogIndex(self.journal.last_index + 1))
            self.matches.setdefault(member, LogIndex(0))
            self.last_contact_at.setdefault(member, self.now)
        for gone in self.matches.keys() - set(present):
            self.next_index.pop(gone)
            self.matches.pop(gone)
            self.last_contact_at.pop(gone, None)
        self.refresh_reachable()

    def expire_removed(self) -> None:
        """Stop replicating to members that were removed more than an election timeout ago."""
        if not self._leaving:
            return
        gone = [member for member, until in self._leaving.items() if until <= self.now]
        for member in gone:
            del self._leaving[member]
        if gone:
            self._followed = None
            self.sync_membership()

    def refresh_reachable(self) -> None:
        """Recompute `reachable` after the links or the membership have changed."""
        members = (self.journal.membership.members | set(self._leaving)) - {self.me}
        self.reachable = sorted((members & self.linked) - self.barred)
