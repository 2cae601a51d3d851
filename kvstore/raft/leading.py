"""Figure 2, Rules for Servers: what a leader does (§5.3, §5.4)."""

from collections.abc import Callable, Sequence
from typing import Final

from kvstore.base.errors import NotLeader, ProtocolError
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.raft.consensus import Entry, EntryKind
from kvstore.raft.messages import HEARTBEAT_SEQUENCE, Ack, Append, Contact, Reject, encode
from kvstore.raft.state import State
from kvstore.raft.transfer import Transfer

_new: Final = tuple.__new__
"""Makes a named tuple in a third of the time that calling its class takes."""


class Leading:
    """Sends entries to the other members, and commits what a majority has.

    Invariant: in one term, the bytes sent to a member beyond what it acknowledged, or beyond where
    sending to it last began, stay below the window plus one message.
    """

    def __init__(self, state: State, transfer: Transfer, limits: Limits) -> None:
        self._state = state
        self._transfer = transfer
        self._window_bytes = limits.peer_window_bytes
        self._message_bytes = limits.peer_frame_bytes_max
        self.is_announcement_due = False
        """Whether somebody waits for the commit index, which the next turn is to send."""
        self._term = Term(0)
        """The term in which all that follows was sent."""
        self._sequence = 0
        """Grows with each round of sending; a `Reject` echoes it."""
        self._started_at: dict[MemberId, LogIndex] = {}
        """For each member, the entry after which sending to it last began."""
        self._announced: dict[MemberId, LogIndex] = {}
        """The commit index that each member was last sent."""
        self._rejected_at: dict[MemberId, int] = {}
        """The newest round when each member's last reject was taken."""

    # --- Leaders 1 (§5.2): send a heartbeat once elected, and again whenever it is due ------------

    def beat(self) -> None:
        """Send something to every reachable member."""
        state = self._state
        state.heartbeat_at = state.now + state.timing.heartbeat_s
        for member in self.send(is_heartbeat=True, announces_commit=True):
            state.send(member, Contact(state.term))
            state.host.snapshot_wanted(member)

    # --- Leaders 2 (§5.3): append what the member proposes; it answers once it has applied it -----

    def append(self, kind: EntryKind, data: bytes) -> LogIndex:
        """Append an entry; it leaves for the others with the next `send`.

        Raises:
            NotLeader: this member does not lead, or is handing its leadership over.
        """
        state = self._state
        if not state.is_leader or self._transfer.is_under_way:
            raise NotLeader
        index = LogIndex(state.journal.last_index + 1)
        state.journal.append(Entry(index, state.term, kind, data))
        return index

    # --- Leaders 3 (§5.3): send each member the entries from its next index on --------------------

    def send(self, *, is_heartbeat: bool, announces_commit: bool) -> list[MemberId]:
        """Send each reachable member what it lacks, as far as its window allows.

        One that lacks nothing gets an empty append for a heartbeat, or if `announces_commit` and it
        has not been sent the commit index. Members at the same position share the bytes. One with
        entries in flight also gets a heartbeat that can overtake them.

        Returns the members that need a snapshot: the log does not reach back to where they are.
        """
        state, journal = self._state, self._state.journal
        commit, next_index, announced = state.commit_index, state.next_index, self._announced
        if state.term != self._term:
            self._term = state.term
            self._started_at, self._rejected_at = {}, {}
            announced = self._announced = {}
        if not is_heartbeat and not self.is_due(announces_commit=announces_commit):
            return []  # as in most turns
        first, last = journal.first_index, journal.last_index
        self._sequence += 1
        encoded: dict[LogIndex, tuple[bytes, LogIndex]] = {}
        behind: list[MemberId] = []
        for member in state.reachable:
            following = next_index[member]
            if following <= first:
                behind.append(member)
                continue
            is_due = is_heartbeat or (announces_commit and announced.get(member) != commit)
            if following > last and not is_due:
                continue
            base = max(
                state.matches[member],
                self._started_at.setdefault(member, LogIndex(following - 1)),
            )
            if is_heartbeat and (base < following - 1 or state.matches[member] == last):
                self._send_heartbeat(member)
                is_due = state.matches[member] < last
            while following <= last and (
                journal.bytes_between(base, LogIndex(following - 1)) < self._window_bytes
            ):
                if following not in encoded:
                    entries = journal.batch(following, self._message_bytes, upto=last)
                    message = self._encode(following, entries)
                    encoded[following] = message, LogIndex(entries[-1].index + 1)
                message, following = encoded[following]
                state.host.send(member, message)
                is_due = False
            next_index[member] = following
            if is_due:
                state.host.send(member, self._encode(following, []))
            announced[member] = commit
        return behind

    def _send_heartbeat(self, member: MemberId) -> None:
        """Send a heartbeat that does not depend on the entries in flight.

        It follows the last entry that `member` has acknowledged, and commits up to that at most.
        """
        state = self._state
        match = state.matches[member]
        term = state.journal.term_at(match)
        if term is None:
            state.send(member, Contact(state.term))
        else:
            heartbeat = Append(state.term, state.commit_index, HEARTBEAT_SEQUENCE, match, term, [])
            state.send(member, heartbeat)

    def on_ack(self, sender: MemberId, ack: Ack) -> None:
        """If successful: move the member's next index and match index up."""
        state, acked = self._state, ack.match_index
        if not state.is_leader or sender not in state.matches:
            return
        if acked > state.journal.last_index:
            raise ProtocolError(f"member {sender:x} acknowledges {acked}, which was never sent")
        state.heard_at[sender] = state.now
        state.matches[sender] = max(state.matches[sender], acked)
        # Never back: entries under way beyond the acknowledged index are not sent again (F8).
        state.next_index[sender] = max(state.next_index[sender], LogIndex(acked + 1))

    def on_reject(self, sender: MemberId, reject: Reject) -> None:
        """If the entries did not fit: move the member's next index back, and send again.

        One lost or conflicting message makes the member reject all that was in flight behind it:
        only the first of these rejects may move the next index.
        """
        state = self._state
        if not state.is_leader or sender not in state.matches:
            return
        state.heard_at[sender] = state.now
        if reject.echo <= self._rejected_at.get(sender, 0):
            return
        self._rejected_at[sender] = self._sequence
        self.begin_again(sender)
        least = state.matches[sender] + 1
        following = min(max(reject.next_index, least), state.journal.last_index + 1)
        state.next_index[sender] = LogIndex(following)

    def begin_again(self, member: MemberId) -> None:
        """Count nothing that was sent to `member` so far as in flight."""
        self._started_at.pop(member, None)

    def is_due(self, *, announces_commit: bool) -> bool:
        """Whether a reachable member lacks entries, or the commit index, which it was not sent."""
        state = self._state
        last, commit, next_index = state.journal.last_index, state.commit_index, state.next_index
        for member in state.reachable:
            if next_index[member] <= last:
                return True
            if announces_commit and self._announced.get(member) != commit:
                return True
        return False

    def _encode(self, following: LogIndex, entries: list[Entry]) -> bytes:
        # Even without entries it names the position before, so that a lost message is noticed.
        state, previous = self._state, LogIndex(following - 1)
        previous_term = state.journal.term_at(previous)
        assert previous_term is not None, "the member needs a snapshot"
        position = (self._sequence, previous, previous_term)
        return encode(_new(Append, (state.term, state.commit_index, *position, entries)))

    # --- Leaders 4 (§5.3, §5.4): commit what a majority has ---------------------------------------

    def commit(self) -> None:
        """Commit the entries that are durable on a majority."""
        state, journal = self._state, self._state.journal
        if state.committed >= journal.last_index:
            return
        durable_on = [state.matches[member] for member in state.other_voters]
        if state.me in journal.membership.voters:
            durable_on.append(journal.durable_index)
        known = state.committed
        state.commit(
            leader_commit(durable_on, known=known, term=state.term, term_at=journal.term_at)
        )

    # --- the commit index, for followers ----------------------------------------------------------

    @property
    def announced_commit(self) -> LogIndex:
        """The commit index that every reachable member was sent; 0 if there is none."""
        sent = [self._announced.get(member, LogIndex(0)) for member in self._state.reachable]
        return min(sent, default=LogIndex(0))

    def announce_soon(self) -> None:
        """Send the commit index in this turn, unless every reachable member has it."""
        if self.announced_commit < self._state.commit_index:
            self.is_announcement_due = True


def majority_index(durable_on: Sequence[LogIndex]) -> LogIndex:
    """Return the highest index that is durable on a majority; `durable_on` has one per voter."""
    return sorted(durable_on)[(len(durable_on) - 1) // 2]


def leader_commit(
    durable_on: Sequence[LogIndex],
    *,
    known: LogIndex,
    term: Term,
    term_at: Callable[[LogIndex], Term | None],
) -> LogIndex:
    """Return the new commit index, which is at least `known`; `term_at` is the log's.

    An entry of an older term is committed only by a later one of the leader's own term (§5.4.2,
    figure 8).
    """
    if not durable_on:
        return known
    index = majority_index(durable_on)
    if index > known and term_at(index) == term:
        return index
    return known
