"""Raft's persistent state (figure 2): the log, the current term and the vote.

Entries are kept in memory and in the write-ahead log. Entries up to the base can be *retained*:
they are then only in the WAL, and of their terms only the changes are in memory.

Invariants:
* indexes are contiguous: entry k of the list has index `first_index + k`. The list is never empty;
  its first entry is the base, which is already applied and never replayed;
* entries up to `durable_index` survive a power loss. A truncation lowers it immediately, so that an
  acknowledgment never covers entries that are about to be replaced;
* when `save_term` returns, term, vote and all earlier entries are durable;
* the effective membership is the latest in the log, or else the base's (thesis §4.1).
"""

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from kvstore.base.errors import CorruptKeyspace, DiskSpaceLost, StorageFull
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.raft.consensus import Entry, EntryKind, Membership
from kvstore.raft.membership import decode_membership, encode_membership
from kvstore.wal.recovery import WalBase, WalEntry
from kvstore.wal.write_ahead_log import Recovered, WriteAheadLog

FIRST_INDEX: Final = LogIndex(1)
ENTRY_OVERHEAD: Final = 64
"""Added to each entry's size, so that a limit on bytes also limits the number of entries."""

_STATE_BYTES: Final = 64
"""The maximum size of a WAL state record, excluding the membership."""


@dataclass(frozen=True, slots=True)
class Applied:
    """The applied position of the keyspace at startup."""

    index: LogIndex
    term: Term
    membership: Membership
    """The membership in effect at `index`."""
    generation: int


class Journal:
    _log: list[Entry]
    _sequences: list[int]
    """For each entry, the sequence number of its WAL record; 0 for recovered entries."""
    _ends: list[int]
    """For each entry, the cumulative size up to its end, from an arbitrary origin."""
    _memberships: list[tuple[LogIndex, Membership]]
    """Each membership with the index of its entry; the first one has the index of the base."""
    term_starts: list[Entry]
    """The entries above the base that hold a leader's token (`kvstore.apply.term_marks`)."""
    _retained_after: LogIndex | None
    _retained_terms: list[tuple[LogIndex, Term]]
    """Each term between `oldest_index` and the base, with an index from which on it holds."""
    oldest_index: LogIndex
    """The entries after this one can be read. It is `first_index` unless entries are retained."""
    # Cached, because they are read many times per loop iteration:
    first_index: LogIndex
    """The index of the base entry, of which only the term is kept."""
    last_index: LogIndex
    """The index of the last entry."""
    membership: Membership
    """The membership in effect."""

    def __init__(self, wal: WriteAheadLog, recovered: Recovered) -> None:
        """Load the `recovered` state of a WAL that `begin_new` initialized."""
        self._wal = wal
        base = recovered.base
        self._begin(LogIndex(base.index), Term(base.term), decode_membership(base.membership))
        for stored in recovered.entries:
            self._remember(_entry_of(stored), sequence=0)
        self.term = Term(recovered.term)
        """The last saved term; entries may have a later one."""
        self.vote = MemberId(recovered.vote) if recovered.vote else None
        """The candidate that this member voted for in `term`."""
        self.durable_index: LogIndex = self.last_index
        """The last index that is guaranteed to survive a power loss."""
        self.is_stalled = False
        """Whether an fsync hangs.

        Changes that would block the event loop on it are rejected meanwhile, as on a full disk.
        """

    @staticmethod
    def begin_new(wal: WriteAheadLog, membership: Membership, *, generation: int) -> Recovered:
        """Durably initialize an empty WAL with the base entry at index 1.

        `membership` is the initial cluster, or empty for a member that joins an existing cluster.
        """
        encoded = encode_membership(membership)
        wal.append_reset(FIRST_INDEX, 0, encoded, generation)
        wal.sync()
        base = WalBase(FIRST_INDEX, 0, encoded, generation)
        return Recovered(base=base, entries=[], term=0, vote=0, is_new=True, failure="", notes=[])

    # --- queries --------------------------------------------------------------------------------

    @property
    def first_term(self) -> Term:
        """The term of the base entry."""
        return self._log[0].term

    @property
    def last_term(self) -> Term:
        """The term of the last entry."""
        return self._log[-1].term

    @property
    def membership_index(self) -> LogIndex:
        """The index of the entry with the effective membership, or that of the base."""
        return self._memberships[-1][0]

    @property
    def is_alone(self) -> bool:
        """Whether this is the only member, so that no entries need to be kept for others."""
        return len(self.membership.members) == 1

    def membership_at(self, index: LogIndex) -> Membership:
        """Return the membership in effect at `index`, which must not be below the base."""
        latest = self._memberships[0][1]
        for since, membership in self._memberships:
            if since > index:
                break
            latest = membership
        return latest

    def term_at(self, index: LogIndex) -> Term | None:
        """Return the term of the entry at `index`, or None outside the log."""
        position = index - self.first_index
        if 0 <= position < len(self._log):
            return self._log[position].term
        return None

    def known_term(self, index: LogIndex) -> Term | None:
        """Like `term_at`, but back to `oldest_index`."""
        if self.oldest_index <= index < self.first_index:
            terms = self._retained_terms
            return terms[bisect_right(terms, (index + 1, -1)) - 1][1]
        return self.term_at(index)

    def reader(self, since: LogIndex, bytes_max: int) -> Callable[[], list[Entry]]:
        """Return a function for any thread that reads retained entries; see `ReadJob.run`."""
        assert self.oldest_index < since <= self.first_index, "the entry is not retained"
        job = self._wal.begin_read(since, self.first_index, bytes_max)
        return lambda: [_entry_of(stored) for stored in job.run()]

    def bytes_between(self, after: LogIndex, upto: LogIndex) -> int:
        """Return the total size of the entries in (`after`, `upto`]."""
        first = self.first_index
        return self._ends[upto - first] - self._ends[max(after - first, 0)]

    def batch(self, since: LogIndex, bytes_max: int, *, upto: LogIndex) -> list[Entry]:
        """Return the entries from `since` to `upto`, limited to `bytes_max` but at least one.

        The cost is independent of the length of the remaining log.
        """
        first = self.first_index
        position = since - first
        end = bisect_right(
            self._ends, self._ends[position - 1] + bytes_max, lo=position, hi=upto - first + 1
        )
        return self._log[position : max(end, position + 1)]

    def tail_start(self, upto: LogIndex, limits: Limits) -> LogIndex:
        """Return the index to compact to, given that the keyspace is durable up to `upto`.

        Some entries are retained for members that are currently unreachable.
        """
        if self.is_alone:
            return max(upto, self.first_index)
        return self.trim_point(
            upto, entries_max=limits.retained_entries, bytes_max=limits.retained_bytes
        )

    def trim_point(self, upto: LogIndex, *, entries_max: int, bytes_max: int) -> LogIndex:
        """Return the index to compact to, so that the entries kept up to `upto` fit the limits."""
        first = self.first_index
        position = upto - first
        if position <= 0:
            return first
        by_count = position - entries_max
        by_bytes = bisect_right(self._ends, self._ends[position] - bytes_max - 1, hi=position + 1)
        return LogIndex(first + min(max(by_count, by_bytes, 0), position))

    # --- changes --------------------------------------------------------------------------------

    def append(self, entry: Entry) -> None:
        """Append the next entry, which becomes durable with the next WAL sync."""
        assert entry.index == self.last_index + 1, "a gap in the log"
        sequence = self._wal.append_entry(entry.index, entry.term, entry.kind, entry.data)
        self._remember(entry, sequence)

    def truncate(self, index: LogIndex) -> None:
        """Delete the entries from `index` on, which conflict with the leader's log."""
        position = index - self.first_index
        if position >= len(self._log):
            return
        assert position > 0, "the base is committed"
        self._wal.append_truncation(index)
        del self._log[position:]
        del self._sequences[position:]
        del self._ends[position:]
        self.term_starts = [entry for entry in self.term_starts if entry.index < index]
        self.last_index = self._log[-1].index
        while self._memberships[-1][0] >= index:
            self._memberships.pop()
        self.membership = self._memberships[-1][1]
        self.durable_index = min(self.durable_index, self.last_index)

    def save_term(self, term: Term, vote: MemberId | None) -> None:
        """Make term and vote durable, along with all entries appended so far.

        Raises:
            StorageFull: the WAL is out of space; the caller must not act on the new term or vote.
        """
        if (term, vote) == (self.term, self.vote):
            return
        self._reserve(0)
        self._wal.append_hard_state(term, vote or 0)
        self._wal.sync()
        self.term, self.vote = term, vote
        self.refresh_durable_index()

    def refresh_durable_index(self) -> None:
        """Advance `durable_index` to the last synced entry."""
        known = bisect_right(self._sequences, self._wal.durable_sequence)
        if known:
            self.durable_index = LogIndex(self.first_index + known - 1)

    def retain(self, after: LogIndex | None) -> None:
        """Keep the entries after this index in the WAL when they are compacted; None keeps none."""
        self._retained_after = after
        self._wal.retain(after)
        self._advance_oldest()

    def compact(self, upto: LogIndex) -> None:
        """Discard the entries below `upto`, which becomes the base."""
        position = upto - self.first_index
        if not 0 < position < len(self._log):
            return
        base_membership = self.membership_at(upto)
        base = self._log[position]
        terms = self._retained_terms
        if base.term != terms[-1][1]:
            for entry in self._log[: position + 1]:
                if entry.term != terms[-1][1]:
                    terms.append((entry.index, entry.term))
        # The base's payload is no longer needed, and may be large.
        self._log[: position + 1] = [Entry(upto, base.term, base.kind, b"")]
        del self._sequences[:position]
        del self._ends[:position]
        self.term_starts = [entry for entry in self.term_starts if entry.index > upto]
        newer = [known for known in self._memberships if known[0] > upto]
        self._memberships = [(upto, base_membership), *newer]
        self.first_index = upto
        self._advance_oldest()
        self._wal.release(upto, base.term, encode_membership(base_membership))

    def reset(
        self, index: LogIndex, term: Term, membership: Membership, *, generation: int
    ) -> None:
        """Durably replace the whole log with a snapshot's base at (`index`, `term`).

        Raises:
            StorageFull: the WAL is out of space; nothing was changed.
        """
        encoded = encode_membership(membership)
        self._reserve(_STATE_BYTES + len(encoded))
        self._wal.append_reset(index, term, encoded, generation)
        self._begin(index, term, membership)
        self._sync_reserved()
        self.durable_index = index

    def switch_generation(self, generation: int) -> None:
        """Durably record `generation` as the current keyspace directory; the log is unchanged.

        Raises:
            StorageFull: the WAL is out of space; nothing was changed.
        """
        self._reserve(_STATE_BYTES + len(encode_membership(self._memberships[0][1])))
        self._wal.append_generation(generation)
        self._sync_reserved()
        self.refresh_durable_index()

    def agree_with(self, applied: Applied) -> None:
        """At startup, check the log against the keyspace, and reset it if the keyspace is ahead.

        Raises:
            CorruptKeyspace: the log begins after `applied`, so the entries in between are lost.
        """
        if applied.index < self.first_index:
            raise CorruptKeyspace(
                "the keyspace is missing, or older than the WAL: it has applied up to "
                f"{applied.index}, but the log begins at {self.first_index}"
            )
        if self.term_at(applied.index) != applied.term:
            # A crash interrupted a snapshot installation after the keyspace was replaced.
            self.reset(
                applied.index, applied.term, applied.membership, generation=applied.generation
            )

    # --- state ----------------------------------------------------------------------------------

    def _reserve(self, data_bytes: int) -> None:
        if self.is_stalled:
            raise StorageFull("the log cannot be written: an earlier sync has not returned")
        self._wal.ensure_space(data_bytes)

    def _sync_reserved(self) -> None:
        """Sync records that cannot be rolled back, and whose space has just been reserved."""
        try:
            self._wal.sync()
        except StorageFull as problem:
            raise DiskSpaceLost(str(problem)) from problem

    def _begin(self, index: LogIndex, term: Term, membership: Membership) -> None:
        self._log = [Entry(index, term, EntryKind.NOOP, b"")]
        self._sequences = [0]
        self._ends = [0]
        self.term_starts = []
        self._memberships = [(index, membership)]
        self.first_index, self.last_index, self.membership = index, index, membership
        self.oldest_index, self._retained_after, self._retained_terms = index, None, [(index, term)]

    def _advance_oldest(self) -> None:
        after = self.first_index if self._retained_after is None else self._retained_after
        self.oldest_index = max(self.oldest_index, min(after, self.first_index))
        terms = self._retained_terms
        while len(terms) > 1 and terms[1][0] <= self.oldest_index:
            del terms[0]

    def _remember(self, entry: Entry, sequence: int) -> None:
        self._log.append(entry)
        self.last_index = entry.index
        self._sequences.append(sequence)
        self._ends.append(self._ends[-1] + len(entry.data) + ENTRY_OVERHEAD)
        if entry.kind is EntryKind.MEMBERSHIP:
            self.membership = decode_membership(entry.data)
            self._memberships.append((entry.index, self.membership))
        elif entry.kind is EntryKind.NOOP and entry.data:
            self.term_starts.append(entry)


def _entry_of(stored: WalEntry) -> Entry:
    index, term, kind, data = stored
    return Entry(LogIndex(index), Term(term), EntryKind(kind), data)
