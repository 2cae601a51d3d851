"""Figure 2, AppendEntries: how a follower handles the leader's entries (§5.3)."""

from typing import NamedTuple

from kvstore.base.errors import Diverged, LogRolledBack
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.raft.consensus import Entry
from kvstore.raft.journal import Journal
from kvstore.raft.messages import HEARTBEAT_SEQUENCE, Ack, Append, Reject
from kvstore.raft.pre_vote import PreVotes
from kvstore.raft.pysyncobj_library import Library
from kvstore.raft.state import State


class Match(NamedTuple):
    """The check passed: with `entries`, the log matches the leader's up to `verified`."""

    verified: LogIndex
    entries: list[Entry]
    """The new entries, which replace the log from the first one's index on."""


class Mismatch(NamedTuple):
    """The consistency check failed; the leader should retry from `next_index`."""

    next_index: LogIndex


class Follower:
    """Appends the leader's entries, and acknowledges those that are durable.

    Invariant: an acknowledged prefix matches the log of the current term's leader, and is durable
    locally. The acknowledged index is computed at send time, so no response waits for an fsync.
    """

    def __init__(self, state: State, library: Library, pre_votes: PreVotes, limits: Limits) -> None:
        self._state = state
        self._library = library
        self._pre_votes = pre_votes
        self._verified = (Term(0), LogIndex(0))
        """A term, and the highest index known to match the log of that term's leader."""
        self._acknowledged = (Term(0), LogIndex(0))
        self._acknowledged_at = -float("inf")
        self._is_ack_requested = False
        self._unapplied_bytes_max = limits.journal_bytes_max // 2
        self._leader_commit = LogIndex(0)

    def on_append(self, leader: MemberId, append: Append) -> None:
        """Handle AppendEntries: check consistency, then append the new entries."""
        state, journal = self._state, self._state.journal
        # AppendEntries 1 (§5.1): `Raft` has already rejected a lower term.
        self._follow(leader)
        outcome = compare(journal, append, committed=state.committed)
        # AppendEntries 2 (§5.3): reject if the log does not contain the previous entry.
        if isinstance(outcome, Mismatch):
            if append.sequence == HEARTBEAT_SEQUENCE:  # it names an acknowledged entry
                raise LogRolledBack(
                    f"the write-ahead log lacks entry {append.previous_index}, which this member "
                    "has acknowledged: its end is lost, or the disk is an old image"
                )
            state.send(leader, Reject(state.term, append.sequence, outcome.next_index))
            return
        if outcome.entries:
            # AppendEntries 3 (§5.3): delete a conflicting entry and all that follow it.
            if outcome.entries[0].index <= journal.last_index:
                journal.truncate(outcome.entries[0].index)
            # AppendEntries 4: append the new entries.
            for entry in outcome.entries:
                journal.append(entry)
        self._leader_commit = append.commit
        self.verify(outcome.verified)
        # AppendEntries 5: advance the commit index, but only over verified entries (F7).
        state.commit(min(append.commit, outcome.verified))

    def on_contact(self, leader: MemberId) -> None:
        """Respond to a leader whose log no longer reaches back to this member's.

        The response counts toward the leader's quorum, and shows the leader when it can resume
        replication (F10). Committed entries are in every leader's log, so they are safe to
        acknowledge.
        """
        self._follow(leader)
        self.verify(self._state.committed)

    def _follow(self, leader: MemberId) -> None:
        """Follow the leader of the current term, and reset the election timer."""
        state = self._state
        if state.is_leader:
            raise Diverged(f"member {leader:x} and this one both lead term {state.term}")
        self._pre_votes.on_leader_contact(leader)
        if leader == state.leader and not state.is_transfer_target:
            state.election_at = state.now + state.election_timeout()
        else:
            self._library.follow(leader, state.term)

    # --- the result of AppendEntries ------------------------------------------------------------

    def verify(self, index: LogIndex) -> None:
        """Record that the log matches that of the current term's leader up to `index`."""
        term, (verified_term, known) = self._state.term, self._verified
        # Committed entries are in every leader's log.
        least = known if verified_term == term else self._state.committed
        self._verified = (term, max(index, least))
        self._is_ack_requested = True

    def acknowledge(self) -> None:
        """Send the leader the highest index that is verified and durable, if it has advanced.

        An unchanged index is resent in response to a message, at most twice per heartbeat interval.
        """
        state = self._state
        verified_term, verified = self._verified
        if state.leader is None or state.leader == state.me or verified_term != state.term:
            return
        index = min(verified, state.journal.durable_index)
        known_term, known = self._acknowledged
        if index < self._leader_commit and known_term == state.term and self._has_backlog():
            index = known  # no commit waits for these entries, and more would only fill the memory
        is_new = known_term != state.term or index > known
        is_late = self._is_ack_requested and (
            state.now - self._acknowledged_at >= state.timing.heartbeat_s / 2
        )
        self._is_ack_requested = False
        if is_new or is_late:
            self._acknowledged = (state.term, index)
            self._acknowledged_at = state.now
            state.send(state.leader, Ack(state.term, index))

    def _has_backlog(self) -> bool:
        state = self._state
        unapplied_bytes = state.journal.bytes_between(state.applied_index, state.commit_index)
        return unapplied_bytes > self._unapplied_bytes_max


def compare(journal: Journal, append: Append, *, committed: LogIndex) -> Match | Mismatch:
    """Run the consistency check for an `append` from the leader of the current term.

    A matching entry is never replaced, so that a delayed message cannot remove entries that a newer
    one brought. Nothing at or below `committed` is ever replaced.

    Raises:
        Diverged: the leader contradicts a committed entry.
    """
    previous, previous_term = append.previous_index, append.previous_term
    entries = list(append.entries)
    first = journal.first_index
    if previous < first:
        # Entries up to the base are committed, so they match any leader's.
        skip = first - previous
        if len(entries) < skip:
            return Match(first, [])
        entries = entries[skip:]
        previous, previous_term = first, journal.first_term
    if previous > journal.last_index:
        return Mismatch(LogIndex(journal.last_index + 1))
    here = journal.term_at(previous)
    if here != previous_term:
        if previous <= committed:
            raise Diverged(f"leader's term {previous_term} at {previous}, committed with {here}")
        return Mismatch(_start_of_term(journal, previous, above=committed))
    known = _known_entries(journal, entries)
    if known == len(entries):
        return Match(LogIndex(previous + known), [])
    if entries[known].index <= committed:
        raise Diverged(f"leader overwrites the committed entry {entries[known].index}")
    return Match(entries[-1].index, entries[known:])


def _known_entries(journal: Journal, entries: list[Entry]) -> int:
    """Return how many leading `entries` the log already contains."""
    for position, entry in enumerate(entries):
        if journal.term_at(entry.index) != entry.term:
            return position
    return len(entries)


def _start_of_term(journal: Journal, index: LogIndex, *, above: LogIndex) -> LogIndex:
    """Return the first index after `above` that has the same term as `index`.

    This conflict hint lets the leader back up over the whole term in one step.
    """
    term = journal.term_at(index)
    while index - 1 > above and journal.term_at(LogIndex(index - 1)) == term:
        index = LogIndex(index - 1)
    return index
