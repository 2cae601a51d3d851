"""The ground truth: what the members actually applied."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import NoReturn
from zlib import crc32

from kvstore.apply.command import BatchId, decode_entry
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.mvcc import Changes, Event
from kvstore.raft.consensus import ConsensusHost, Entry, EntryKind, Membership
from kvstore.simulation.fakes.simulator import START, Simulator


class Violation(AssertionError):
    """A guarantee was violated."""

    def __init__(self, guarantee: str, detail: str) -> None:
        super().__init__(f"{guarantee}: {detail}")
        self.guarantee = guarantee


def with_previous(changes: Iterable[Changes]) -> list[tuple[int, list[Event]]]:
    """Return committed changes as events, with their previous values."""
    return [
        (main, [Event(e.is_delete, e.key, e.key_value, e.previous, e.is_create) for e in events])
        for main, events in changes
    ]


@dataclass(frozen=True, slots=True)
class Revision:
    """One revision of the history, and when the first member applied it."""

    events: list[Event]
    applied_at: float


class Oracle:
    """Observes every member's entries, revisions and leaderships, and checks that they agree."""

    def __init__(self, sim: Simulator) -> None:
        self._sim = sim
        self._entries: dict[LogIndex, tuple[Term, int]] = {}
        self._batches: dict[BatchId, LogIndex] = {}
        self._leaders: dict[Term, MemberId] = {}
        self.first_use: dict[int, LogIndex] = {}
        """The first entry that holds each kind of operation."""
        self.history: dict[int, Revision] = {}
        self.counts: Counter[str] = Counter()
        self.before_apply: Callable[[Sequence[Entry]], None] = lambda entries: None
        """Sees committed entries before a member applies them, so most of them several times."""
        self.on_revision: Callable[[int, list[Event]], None] = lambda revision, events: None
        """Sees each revision once."""

    def fail(self, guarantee: str, detail: str) -> NoReturn:
        raise Violation(guarantee, f"{detail} (at {self._sim.now - START:.4f} s)")

    def record(self, what: str, count: int = 1) -> None:
        """Count an event that should occur in some seeds."""
        self.counts[what] += count

    @property
    def last_revision(self) -> int:
        return 1 + len(self.history)

    def entries_committed(self, member: MemberId, entries: Sequence[Entry]) -> None:
        """Check that all members apply the same entries, and no batch twice."""
        for entry in entries:
            seen = (entry.term, crc32(entry.data, entry.kind))
            known = self._entries.get(entry.index)
            if known == seen:
                continue
            if known is not None:
                self.fail("state_equality", f"{member} applies another entry at {entry.index}")
            self._entries[entry.index] = seen
            if entry.kind is not EntryKind.COMMAND:
                continue
            for batch in decode_entry(entry.data):
                for kind, _ in batch.operations:
                    self.first_use.setdefault(kind, entry.index)
                index = self._batches.setdefault(batch.id, entry.index)
                if index != entry.index:
                    self.fail("applied_once", f"batch {batch.id} at {index} and {entry.index}")

    def revisions_applied(self, member: MemberId, applied: Sequence[Changes]) -> None:
        """Check that a revision has the same events on all members, also when replayed."""
        for revision, events in with_previous(applied):
            known = self.history.get(revision)
            if known is None:
                self.history[revision] = Revision(events, self._sim.now)
                if revision != self.last_revision:
                    self.fail("state_equality", f"{member} applies {revision} before others")
                self._sim.log(member, "applies revision", revision)
                self.on_revision(revision, events)
            elif known.events != events:
                self.fail("state_equality", f"{member} has other events at revision {revision}")

    def leads(self, member: MemberId, term: Term) -> None:
        """Check that a term has only one leader."""
        known = self._leaders.setdefault(term, member)
        if known != member:
            self.fail("one_leader_a_term", f"{known} and {member} lead term {term}")
        self.record("election")


class ObservedHost:
    """Wraps a member's `ConsensusHost` interface to report calls to the oracle.

    It does not inherit from `ConsensusHost`, because mypyc forbids that and `make sim` runs
    compiled code.
    """

    def __init__(self, host: ConsensusHost, me: MemberId, oracle: Oracle) -> None:
        self._host = host
        self._me = me
        self._oracle = oracle

    def send(self, member: MemberId, message: bytes) -> None:
        self._host.send(member, message)

    def membership_changed(self, membership: Membership) -> None:
        self._host.membership_changed(membership)

    def apply(self, entries: Sequence[Entry]) -> bool:
        self._oracle.before_apply(entries)
        is_taken = self._host.apply(entries)
        if is_taken:
            self._oracle.entries_committed(self._me, entries)
        return is_taken

    def leader_changed(self, leader: MemberId | None, term: Term) -> None:
        if leader == self._me:
            self._oracle.leads(self._me, term)
        self._host.leader_changed(leader, term)

    def snapshot_wanted(self, member: MemberId) -> None:
        self._oracle.record("snapshot wanted")
        self._host.snapshot_wanted(member)
