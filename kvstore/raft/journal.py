"""What a member must remember: its log, its term and its vote (Raft figure 2, persistent state).

The entries are in memory, too; the write-ahead log keeps everything.

Invariants:
* positions are contiguous: entry k of the list has index `first_index + k`, and the list is never
  empty; the first entry is the base, which is applied and never replayed;
* a power cut loses nothing up to `durable_index`; a truncation lowers that at once, so that an
  acknowledgement never covers entries that are about to be replaced;
* term and vote are durable when `save_term` returns, and so are all entries before;
* the membership in force is the newest in the log, else the base's (Raft thesis §4.1).
"""

from bisect import bisect_right
from dataclasses import dataclass
from typing import Final

from kvstore.base.errors import CorruptKeyspace, RoomLost, StorageFull
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.raft.consensus import Entry, EntryKind, Membership
from kvstore.raft.membership import decode_membership, encode_membership
from kvstore.wal.recovery import WalBase
from kvstore.wal.write_ahead_log import Recovered, WriteAheadLog

FIRST_INDEX: Final = LogIndex(1)
_ENTRY_OVERHEAD: Final = 64
"""Counted for each entry beside its data, so that a bound on bytes also bounds their number."""

_STATE_BYTES: Final = 64
"""The most that a record of the whole state takes, without the membership."""


@dataclass(frozen=True, slots=True)
class Applied:
    """Where the keyspace stands when a member starts."""

    index: LogIndex
    term: Term
    membership: Membership
    """The one in force at `index`."""
    generation: int


class Journal:
    _log: list[Entry]
    _sequences: list[int]
    """For each entry, the number of its record in the write-ahead log; 0 if recovered."""
    _ends: list[int]
    """For each entry, the bytes up to its end, counted from an arbitrary start."""
    _memberships: list[tuple[LogIndex, Membership]]
    """Memberships, and the entry that put each in force; for the first one, the base."""
    # Read many times a turn, so kept instead of computed:
    first_index: LogIndex
    """The base: its term is known, its content is not needed any more."""
    last_index: LogIndex
    """The newest entry."""
    membership: Membership
    """The membership in force."""

    def __init__(self, wal: WriteAheadLog, recovered: Recovered) -> None:
        """Take over a log that `begin_new` created and `recovered` describes."""
        self._wal = wal
        base = recovered.base
        self._begin(LogIndex(base.index), Term(base.term), decode_membership(base.membership))
        for index, term, kind, data in recovered.entries:
            entry = Entry(LogIndex(index), Term(term), EntryKind(kind), data)
            self._remember(entry, sequence=0)
        self.term = Term(recovered.term)
        """The newest term that was saved; entries may be of a newer one."""
        self.vote = MemberId(recovered.vote) if recovered.vote else None
        """Who got this member's vote in `term`."""
        self.durable_index: LogIndex = self.last_index
        """The last index that a power cut cannot take back."""
        self.is_stalled = False
        """Whether a sync hangs. Changes that would wait for it on the loop are refused meanwhile,
        as on a full disk."""

    @staticmethod
    def begin_new(wal: WriteAheadLog, membership: Membership, *, generation: int) -> Recovered:
        """Begin an empty log durably, with the entry 1 that every log begins with.

        `membership` is the whole initial cluster; a member that joins a cluster knows nothing yet,
        and starts with an empty one.
        """
        encoded = encode_membership(membership)
        wal.append_reset(FIRST_INDEX, 0, encoded, generation)
        wal.sync()
        base = WalBase(FIRST_INDEX, 0, encoded, generation)
        return Recovered(base=base, entries=[], term=0, vote=0, is_new=True, failure="", notes=[])

    # --- questions ------------------------------------------------------------------------------

    @property
    def first_term(self) -> Term:
        """The base's term."""
        return self._log[0].term

    @property
    def last_term(self) -> Term:
        """The newest entry's term."""
        return self._log[-1].term

    @property
    def membership_index(self) -> LogIndex:
        """The entry that put the membership in force, or the base."""
        return self._memberships[-1][0]

    @property
    def is_alone(self) -> bool:
        """Whether no other member may need entries: one that joins gets the whole keyspace."""
        return len(self.membership.members) == 1

    def membership_at(self, index: LogIndex) -> Membership:
        """Return the membership in force at `index`, which is not below the base."""
        found = self._memberships[0][1]
        for since, membership in self._memberships:
            if since > index:
                break
            found = membership
        return found

    def term_at(self, index: LogIndex) -> Term | None:
        """Return the term of the entry at `index`, or None outside the log."""
        position = index - self.first_index
        if 0 <= position < len(self._log):
            return self._log[position].term
        return None

    def bytes_between(self, after: LogIndex, upto: LogIndex) -> int:
        """Return the bytes of the entries in (`after`, `upto`]."""
        first = self.first_index
        return self._ends[upto - first] - self._ends[max(after - first, 0)]

    def batch(self, since: LogIndex, bytes_max: int, *, upto: LogIndex) -> list[Entry]:
        """Return entries from `since` on, up to `upto` and `bytes_max`, but at least one.

        The cost does not grow with the rest of the log.
        """
        first = self.first_index
        position = since - first
        end = bisect_right(
            self._ends, self._ends[position - 1] + bytes_max, lo=position, hi=upto - first + 1
        )
        return self._log[position : max(end, position + 1)]

    def tail_start(self, upto: LogIndex, limits: Limits) -> LogIndex:
        """Return how far to compact once the durable keyspace holds all up to `upto`.

        A tail stays for members that do not answer now.
        """
        if self.is_alone:
            return max(upto, self.first_index)
        return self.trim_point(
            upto, entries_max=limits.retained_entries, bytes_max=limits.retained_bytes
        )

    def trim_point(self, upto: LogIndex, *, entries_max: int, bytes_max: int) -> LogIndex:
        """Return how far to compact so that the entries kept up to `upto` are within the bounds."""
        first = self.first_index
        position = upto - first
        if position <= 0:
            return first
        by_count = position - entries_max
        by_bytes = bisect_right(self._ends, self._ends[position] - bytes_max - 1, hi=position + 1)
        return LogIndex(first + min(max(by_count, by_bytes, 0), position))

    # --- changes --------------------------------------------------------------------------------

    def append(self, entry: Entry) -> None:
        """Add the next entry; durable once the log has synced."""
        assert entry.index == self.last_index + 1, "a gap in the log"
        sequence = self._wal.append_entry(entry.index, entry.term, entry.kind, entry.data)
        self._remember(entry, sequence)

    def truncate(self, index: LogIndex) -> None:
        """Remove the entries from `index` on, if there are any: a leader contradicts them."""
        position = index - self.first_index
        if position >= len(self._log):
            return
        assert position > 0, "the base is committed"
        self._wal.append_truncation(index)
        del self._log[position:]
        del self._sequences[position:]
        del self._ends[position:]
        self.last_index = self._log[-1].index
        while self._memberships[-1][0] >= index:
            self._memberships.pop()
        self.membership = self._memberships[-1][1]
        self.durable_index = min(self.durable_index, self.last_index)

    def save_term(self, term: Term, vote: MemberId | None) -> None:
        """Make term and vote durable, with everything appended before.

        Raises:
            StorageFull: the log has no room for them. Do not act on them.
        """
        if (term, vote) == (self.term, self.vote):
            return
        self._make_room(0)
        self._wal.append_hard_state(term, vote or 0)
        self._wal.sync()
        self.term, self.vote = term, vote
        self.note_durable()

    def note_durable(self) -> None:
        """Move `durable_index` up to the last entry that is synced."""
        known = bisect_right(self._sequences, self._wal.durable_sequence)
        if known:
            self.durable_index = LogIndex(self.first_index + known - 1)

    def compact(self, upto: LogIndex) -> None:
        """Forget the entries below `upto`, which becomes the base."""
        position = upto - self.first_index
        if not 0 < position < len(self._log):
            return
        base_membership = self.membership_at(upto)
        base = self._log[position]
        # Its data are not needed any more, and may be large.
        self._log[: position + 1] = [Entry(upto, base.term, base.kind, b"")]
        del self._sequences[:position]
        del self._ends[:position]
        newer = [known for known in self._memberships if known[0] > upto]
        self._memberships = [(upto, base_membership), *newer]
        self.first_index = upto
        self._wal.release(upto, base.term, encode_membership(base_membership))

    def reset(
        self, index: LogIndex, term: Term, membership: Membership, *, generation: int
    ) -> None:
        """Begin again at (index, term), durably: a snapshot replaced all that was before.

        Raises:
            StorageFull: the log has no room for that; nothing was changed.
        """
        encoded = encode_membership(membership)
        self._make_room(_STATE_BYTES + len(encoded))
        self._wal.append_reset(index, term, encoded, generation)
        self._begin(index, term, membership)
        self._sync_promise()
        self.durable_index = index

    def switch_generation(self, generation: int) -> None:
        """Name another directory as the keyspace in force, durably; the log stays as it is.

        Raises:
            StorageFull: the log has no room for that; nothing was changed.
        """
        self._make_room(_STATE_BYTES + len(encode_membership(self._memberships[0][1])))
        self._wal.append_generation(generation)
        self._sync_promise()
        self.note_durable()

    def agree_with(self, applied: Applied) -> None:
        """Check at start that the log and the keyspace fit, or bring the log up to the keyspace.

        Raises:
            CorruptKeyspace: the log begins after `applied`: the entries between are lost.
        """
        if applied.index < self.first_index:
            raise CorruptKeyspace(
                f"applied up to {applied.index}, but the log begins at {self.first_index}"
            )
        if self.term_at(applied.index) != applied.term:
            # A crash fell between two steps of installing a snapshot: the keyspace came first.
            self.reset(
                applied.index, applied.term, applied.membership, generation=applied.generation
            )

    # --- state ----------------------------------------------------------------------------------

    def _make_room(self, data_bytes: int) -> None:
        if self.is_stalled:
            raise StorageFull("the log cannot be written: an earlier sync has not returned")
        self._wal.make_room(data_bytes)

    def _sync_promise(self) -> None:
        """Sync records that cannot be taken back; there was room for them a moment ago."""
        try:
            self._wal.sync()
        except StorageFull as problem:
            raise RoomLost(str(problem)) from problem

    def _begin(self, index: LogIndex, term: Term, membership: Membership) -> None:
        self._log = [Entry(index, term, EntryKind.NOOP, b"")]
        self._sequences = [0]
        self._ends = [0]
        self._memberships = [(index, membership)]
        self.first_index, self.last_index, self.membership = index, index, membership

    def _remember(self, entry: Entry, sequence: int) -> None:
        self._log.append(entry)
        self.last_index = entry.index
        self._sequences.append(sequence)
        self._ends.append(self._ends[-1] + len(entry.data) + _ENTRY_OVERHEAD)
        if entry.kind is EntryKind.MEMBERSHIP:
            self.membership = decode_membership(entry.data)
            self._memberships.append((entry.index, self.membership))
