"""Raft's invariants (figure 3), checked after every step of a member.

Clients would see most violations only if another fault followed at the right moment. These checks
draw no random numbers. A damaged disk is exempt from those that rely on a member's memory.
"""

from dataclasses import dataclass
from zlib import crc32

from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.raft.consensus import Entry, EntryKind, Membership
from kvstore.raft.journal import Journal
from kvstore.raft.raft import Raft
from tests.simulation.members.hosts import Host, Site


@dataclass(slots=True)
class _Checked:
    """The state of one process after its previous step."""

    raft: Raft
    membership: Membership
    last_index: int = 0
    last_term: int = 0
    committed: int = 0
    led_term: int = 0


class RaftInvariants:
    """The observer of one run."""

    def __init__(self, site: Site) -> None:
        self._hosts = site.hosts
        self._fail = site.oracle.fail
        self._checked: dict[MemberId, _Checked] = {}
        self._entries: dict[tuple[LogIndex, Term], tuple[int, Term | None]] = {}
        self._votes: dict[tuple[MemberId, Term], MemberId] = {}
        self._committed_terms: dict[int, Term] = {}
        self._committed = 0
        self._committed_in_term = 0

    def check(self, host: Host) -> None:
        """Check what the last step of a running member has changed."""
        raft, journal = host.node.member.consensus, host.journal
        before = self._checked.get(host.id)
        if before is None or before.raft is not raft:
            if before is not None and not host.is_damaged:
                self._check_recovery(before.raft, journal)
            before = self._checked[host.id] = _Checked(raft, journal.membership)
        if journal.vote is not None and not host.is_damaged:
            self._check_vote(host.id, journal.term, journal.vote)
        if journal.last_index != before.last_index or journal.last_term != before.last_term:
            self._check_log(raft, before)
            before.last_index, before.last_term = journal.last_index, journal.last_term
        if raft.is_leader and raft.term != before.led_term:
            self._check_leader(raft)
            before.led_term = raft.term
        if not max(before.committed, raft.applied_index) <= raft.committed <= journal.last_index:
            self._fail("commit_safety", f"{host.id} has lost entries up to {before.committed}")
        if raft.committed != before.committed:
            self._check_commit(raft, before)
        before.committed, before.membership = raft.committed, journal.membership

    def _check_recovery(self, former: Raft, journal: Journal) -> None:
        index = former.commit_index
        if index in self._committed_terms and not self._holds(journal, index):
            self._fail("commit_durability", f"{former.me} restarts without entry {index}")

    def _check_vote(self, voter: MemberId, term: Term, candidate: MemberId) -> None:
        known = self._votes.setdefault((voter, term), candidate)
        if known != candidate:
            self._fail("one_vote_a_term", f"{voter} votes for {known} and {candidate} in {term}")

    def _check_log(self, raft: Raft, before: _Checked) -> None:
        """Check that an index and a term identify an entry and its predecessor."""
        journal = raft.journal
        is_extended = journal.term_at(before.last_index) == before.last_term
        after = before.last_index if is_extended else journal.first_index
        for index in range(after + 1, journal.last_index + 1):
            (entry,) = journal.batch(index, 0, upto=index)
            content = (crc32(entry.data, entry.kind), journal.term_at(index - 1))
            if self._entries.setdefault((index, entry.term), content) != content:
                self._fail("log_matching", f"{raft.me} has another entry ({index}, {entry.term})")
            if entry.kind is EntryKind.MEMBERSHIP and raft.is_leader and entry.term == raft.term:
                self._check_change(raft, entry)

    def _check_change(self, leader: Raft, change: Entry) -> None:
        """Check that no other change can still win, not even one that this log lacks."""
        journal, committed = leader.journal, min(leader.committed, change.index - 1)
        is_settled = journal.membership_at(committed) == journal.membership_at(change.index - 1)
        if not is_settled or journal.term_at(committed) != change.term:
            self._fail("one_change_at_a_time", f"{leader.me} proposes {change.index} too early")

    def _check_leader(self, leader: Raft) -> None:
        is_later = leader.term > self._committed_in_term
        if is_later and not self._holds(leader.journal, self._committed):
            self._fail("leader_completeness", f"{leader.me} leads without {self._committed}")

    def _check_commit(self, raft: Raft, before: _Checked) -> None:
        journal = raft.journal
        for index in range(max(before.committed + 1, journal.first_index), raft.committed + 1):
            term = journal.term_at(index)
            if self._committed_terms.setdefault(index, term) != term:
                self._fail("commit_safety", f"{raft.me} commits another entry at {index}")
        if raft.committed <= self._committed:
            return
        self._committed, self._committed_in_term = raft.committed, raft.term
        if not raft.is_leader:
            return
        holders = {
            member
            for member, checked in self._checked.items()
            if self._hosts[member].is_damaged or self._holds(checked.raft.journal, raft.committed)
        }
        # One step may both commit an entry and change the membership.
        if not (before.membership.has_majority(holders) or raft.membership.has_majority(holders)):
            self._fail("commit_durability", f"{raft.committed} is only on {sorted(holders)}")

    def _holds(self, journal: Journal, index: int) -> bool:
        """Whether a log has this committed entry on disk, or begins after it."""
        return index <= journal.first_index or (
            index <= journal.durable_index
            and journal.term_at(index) == self._committed_terms[index]
        )
