"""Invariants that are checked after every step, named as in docs/reference/guarantees.md."""

from collections import Counter
from dataclasses import dataclass
from typing import NoReturn
from zlib import crc32

from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.raft.consensus import Entry, EntryKind
from kvstore.simulation.fakes.simulator import START, Simulator
from kvstore.simulation.oracle import Violation


@dataclass(frozen=True, slots=True)
class Committed:
    """The highest entry known to be committed, and the voters at that time."""

    index: LogIndex
    term: Term
    leader_term: Term
    voters: frozenset[MemberId]


class Checkers:
    """The oracle of one run, which observes all nodes."""

    def __init__(self, sim: Simulator) -> None:
        self._sim = sim
        self._entries: dict[tuple[int, int], tuple[int, int]] = {}
        self._leaders: dict[Term, MemberId] = {}
        self._votes: dict[tuple[MemberId, Term], MemberId] = {}
        self._applied: dict[int, int] = {1: 0}
        self._index_of: dict[bytes, int] = {}
        self._committed_terms: dict[int, Term] = {}
        self.committed = Committed(LogIndex(1), Term(0), Term(0), frozenset())
        self.acknowledged_index = 1
        self.counts: Counter[str] = Counter()

    def fail(self, guarantee: str, detail: str) -> NoReturn:
        raise Violation(guarantee, f"{detail} (at {self._sim.now - START:.4f} s)")

    def record(self, what: str) -> None:
        """Count an event that should occur in some seeds."""
        self.counts[what] += 1

    def entry_appended(self, node: MemberId, entry: Entry, previous_term: Term) -> None:
        """Check log matching: (index, term) identifies an entry and its predecessor (figure 3)."""
        seen = (crc32(entry.data, entry.kind), previous_term)
        known = self._entries.setdefault((entry.index, entry.term), seen)
        if known != seen:
            self.fail("log_matching", f"{node} appends another entry ({entry.index}, {entry.term})")

    def vote_sent(self, node: MemberId, term: Term, candidate: MemberId) -> None:
        """Check that a node votes at most once per term, even across restarts (Raft §5.2)."""
        known = self._votes.setdefault((node, term), candidate)
        if known != candidate:
            self.fail("one_vote_a_term", f"{node} votes for {known} and {candidate} in {term}")

    def leads(self, node: MemberId, term: Term, term_of_committed: Term | None) -> None:
        """Check that a term has one leader, which holds all entries committed in earlier terms.

        `term_of_committed` is the term in its log at the committed index. An index below the log's
        base counts as held.
        """
        known = self._leaders.get(term)
        if known == node:
            return
        if known is not None:
            self.fail("one_leader_a_term", f"{known} and {node} lead term {term}")
        self._leaders[term] = node
        self.record("election")
        committed = self.committed
        if term > committed.leader_term and term_of_committed != committed.term:
            self.fail(
                "leader_completeness",
                f"{node} leads term {term} without ({committed.index}, {committed.term})",
            )

    def commits(
        self,
        node: MemberId,
        index: LogIndex,
        term: Term,
        *,
        node_term: Term,
        voters: frozenset[MemberId],
    ) -> bool:
        """Check that all nodes commit the same entries; return whether `index` is a new maximum."""
        known = self._committed_terms.setdefault(index, term)
        if known != term:
            self.fail("commit_safety", f"{node} commits ({index}, {term}), was term {known}")
        if index <= self.committed.index:
            return False
        self.committed = Committed(index, term, node_term, voters)
        return True

    def durable_on(self, holders: frozenset[MemberId], why: str) -> None:
        """Check that the committed entry is durable on a majority."""
        committed = self.committed
        if committed.voters and len(holders) * 2 <= len(committed.voters):
            self.fail(
                "commit_durability",
                f"{why}: ({committed.index}, {committed.term}) is durable on {len(holders)} of "
                f"{len(committed.voters)}",
            )

    def applies(self, node: MemberId, entry: Entry, before: int) -> int:
        """Check that commands apply once, in the same order everywhere; return the new hash."""
        if self._applied.get(entry.index - 1) != before:
            self.fail("state_equality", f"{node} applies {entry.index} to a wrong state")
        after = crc32(entry.data, before ^ entry.index ^ entry.term)
        known = self._applied.setdefault(entry.index, after)
        if known != after:
            self.fail("state_equality", f"{node} applies another entry at {entry.index}")
        if entry.kind is EntryKind.COMMAND:
            index = self._index_of.setdefault(entry.data, entry.index)
            if index != entry.index:
                self.fail("applied_once", f"{entry.data!r} at {index} and {entry.index}")
        return after

    def acknowledges(self, node: MemberId, command: bytes) -> None:
        """Check that an acknowledged command has been applied."""
        index = self._index_of.get(command)
        if index is None:
            self.fail("no_false_acknowledgement", f"{node}: {command!r}")
        self.record("write acknowledged")
        self.acknowledged_index = max(self.acknowledged_index, index)

    def reads(self, node: MemberId, applied: LogIndex, acknowledged_before: int) -> None:
        """Check that a read sees every write acknowledged before it started."""
        self.record("read served")
        if applied < acknowledged_before:
            self.fail("no_stale_read", f"{node} at {applied}, {acknowledged_before} was known")
