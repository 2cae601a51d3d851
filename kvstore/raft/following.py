"""Figure 2, AppendEntries: what a follower does with a leader's entries (§5.3)."""

from typing import NamedTuple

from kvstore.base.errors import Diverged
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.raft.consensus import Entry
from kvstore.raft.journal import Journal
from kvstore.raft.messages import Ack, Append, Reject
from kvstore.raft.pre_vote import PreVotes
from kvstore.raft.pysyncobj_library import Library
from kvstore.raft.state import State


class Fits(NamedTuple):
    """The log equals the leader's up to `verified`, once it has `entries`, which are new."""

    verified: LogIndex
    entries: list[Entry]
    """They replace all from the first of them on."""


class Misses(NamedTuple):
    """The message does not fit; the leader is to send from `next_index` on."""

    next_index: LogIndex


class Following:
    """Takes a leader's messages, and acknowledges what its own disk has.

    Invariant: what is acknowledged equals the log of this term's leader, and is durable here. It is
    computed when it is due, so no answer waits for a sync.
    """

    def __init__(self, state: State, library: Library, pre_votes: PreVotes) -> None:
        self._state = state
        self._library = library
        self._pre_votes = pre_votes
        self._verified = (Term(0), LogIndex(0))
        """(term, highest index known to equal the log of that term's leader)."""
        self._acknowledged = (Term(0), LogIndex(0))
        self._acknowledged_at = -float("inf")
        self._is_asked = False

    def on_append(self, leader: MemberId, append: Append) -> None:
        """Append the entries that fit and are new."""
        state, journal = self._state, self._state.journal
        # AppendEntries 1 (§5.1): `Raft` has refused a lower term.
        self._hear(leader)
        found = compare(journal, append, committed=state.committed)
        # AppendEntries 2 (§5.3): refuse what follows on an entry that is not here.
        if isinstance(found, Misses):
            state.send(leader, Reject(state.term, append.sequence, found.next_index))
            return
        if found.entries:
            # AppendEntries 3 (§5.3): remove entries that conflict, and all behind them.
            if found.entries[0].index <= journal.last_index:
                journal.truncate(found.entries[0].index)
            # AppendEntries 4: append what is new.
            for entry in found.entries:
                journal.append(entry)
        self.verify(found.verified)
        # AppendEntries 5: commit, but only what was verified against this very leader's log (F7).
        state.commit(min(append.commit, found.verified))

    def on_contact(self, leader: MemberId) -> None:
        """Answer a leader that has only a snapshot for this member.

        The answer counts for the leader's quorum, and tells it when its log reaches far enough
        again (F10). Committed entries are in every leader's log, so they may be acknowledged.
        """
        self._hear(leader)
        self.verify(self._state.committed)

    def _hear(self, leader: MemberId) -> None:
        """Follow the leader of this term, and wait an election timeout for its next message."""
        state = self._state
        if state.is_leader:
            raise Diverged(f"member {leader:x} leads term {state.term}, as this one does")
        self._pre_votes.leader_heard()
        if leader == state.leader and not state.is_told_to_campaign:
            state.election_at = state.now + state.election_timeout()
        else:
            self._library.follow(leader, state.term)

    # --- the result of AppendEntries ------------------------------------------------------------

    def verify(self, index: LogIndex) -> None:
        """Note that the leader of this term has the same log up to `index`."""
        term, (verified_term, known) = self._state.term, self._verified
        # All leaders have what is committed.
        least = known if verified_term == term else self._state.committed
        self._verified = (term, max(index, least))
        self._is_asked = True

    def acknowledge(self) -> None:
        """Tell the leader how far the verified log is durable here, if it does not know.

        If it does, it is told again when it has sent something, but at most twice a heartbeat.
        """
        state = self._state
        verified_term, verified = self._verified
        if state.leader is None or state.leader == state.me or verified_term != state.term:
            return
        index = min(verified, state.journal.durable_index)
        known_term, known = self._acknowledged
        is_new = known_term != state.term or index > known
        is_late = self._is_asked and (
            state.now - self._acknowledged_at >= state.timing.heartbeat_s / 2
        )
        self._is_asked = False
        if is_new or is_late:
            self._acknowledged = (state.term, index)
            self._acknowledged_at = state.now
            state.send(state.leader, Ack(state.term, index))


def compare(journal: Journal, append: Append, *, committed: LogIndex) -> Fits | Misses:
    """Return how `append`, from the leader of the current term, relates to the log here.

    A matching entry is never replaced: an older message must not remove entries that a newer one
    brought. Nothing at or below `committed` is ever replaced.

    Raises:
        Diverged: the leader contradicts a committed entry.
    """
    previous, previous_term = append.previous_index, append.previous_term
    entries = list(append.entries)
    first = journal.first_index
    if previous < first:
        # At and below the base all is committed, hence equal to any leader's.
        skip = first - previous
        if len(entries) < skip:
            return Fits(first, [])
        entries = entries[skip:]
        previous, previous_term = first, journal.first_term
    if previous > journal.last_index:
        return Misses(LogIndex(journal.last_index + 1))
    here = journal.term_at(previous)
    if here != previous_term:
        if previous <= committed:
            raise Diverged(f"leader's term {previous_term} at {previous}, committed with {here}")
        return Misses(_start_of_term(journal, previous, above=committed))
    known = _known_entries(journal, entries)
    if known == len(entries):
        return Fits(LogIndex(previous + known), [])
    if entries[known].index <= committed:
        raise Diverged(f"leader overwrites the committed entry {entries[known].index}")
    return Fits(entries[-1].index, entries[known:])


def _known_entries(journal: Journal, entries: list[Entry]) -> int:
    """Return how many of `entries`, from the first on, the log already has."""
    for position, entry in enumerate(entries):
        if journal.term_at(entry.index) != entry.term:
            return position
    return len(entries)


def _start_of_term(journal: Journal, index: LogIndex, *, above: LogIndex) -> LogIndex:
    """Return the first index after `above` that has the same term as `index`.

    The leader has another term there, so it can step back over the whole term at once.
    """
    term = journal.term_at(index)
    while index - 1 > above and journal.term_at(LogIndex(index - 1)) == term:
        index = LogIndex(index - 1)
    return index
