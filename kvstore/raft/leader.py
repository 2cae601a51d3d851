"""Figure 2, Rules for Servers: what a leader does (§5.3, §5.4)."""

from collections.abc import Callable, Sequence

from kvstore.base.errors import NotLeader, ProtocolError
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.raft.consensus import Entry, EntryKind
from kvstore.raft.journal import ENTRY_OVERHEAD
from kvstore.raft.messages import HEARTBEAT_SEQUENCE, Ack, Append, Contact, Reject, encode
from kvstore.raft.state import State
from kvstore.raft.transfer import Transfer

RetainedWanted = Callable[[MemberId, LogIndex, int], None]
"""Gets a member, its next index and a number of bytes, again and again until they are sent."""


class Leader:
    """Replicates entries to the other members, and commits those that a majority has.

    Flow control invariant: within a term, the bytes in flight to a member stay below the window
    plus one message. They are counted from its match index, or from where replication to it last
    restarted. Retained entries have a window of their own.
    """

    def __init__(self, state: State, transfer: Transfer, limits: Limits) -> None:
        self._state = state
        self._transfer = transfer
        self._window_bytes = limits.peer_window_bytes
        self._message_bytes = limits.peer_frame_bytes_max
        self.is_announcement_due = False
        """Whether a follower is waiting for the commit index, which must be sent promptly."""
        self.retained_wanted: RetainedWanted = lambda *_: None
        self._term = Term(0)
        """The term that the following fields belong to."""
        self._sequence = 0
        """Incremented for each round of sending; a `Reject` echoes it."""
        self._started_at: dict[MemberId, LogIndex] = {}
        """For each member, the index after which replication last restarted."""
        self._read_after: dict[MemberId, LogIndex] = {}
        """For each member, the index before the retained entries that it was sent last."""
        self._announced: dict[MemberId, LogIndex] = {}
        """The commit index last sent to each member."""
        self._rejected_at: dict[MemberId, int] = {}
        """For each member, the sequence number at the time its last rejection was handled."""

    # --- Leaders 1 (§5.2): send heartbeats upon election, and then periodically -------------------

    def broadcast_heartbeat(self) -> None:
        """Send a heartbeat to every reachable member."""
        state = self._state
        state.heartbeat_at = state.now + state.timing.heartbeat_s
        for member in self.send(is_heartbeat=True, announces_commit=True):
            state.send(member, Contact(state.term))
            state.host.snapshot_wanted(member)

    # --- Leaders 2 (§5.3): append proposals; the member responds after applying them --------------

    def append(self, kind: EntryKind, data: bytes) -> LogIndex:
        """Append an entry, which the next `send` replicates.

        Raises:
            NotLeader: this member is not the leader, or is transferring leadership.
        """
        state = self._state
        if not state.is_leader or self._transfer.is_under_way:
            raise NotLeader
        index = LogIndex(state.journal.last_index + 1)
        state.journal.append(Entry(index, state.term, kind, data))
        return index

    # --- Leaders 3 (§5.3): send each member the entries from its next index on --------------------

    def send(self, *, is_heartbeat: bool, announces_commit: bool) -> list[MemberId]:
        """Send each reachable member its missing entries, as far as its window allows.

        A member that is up to date gets an empty append as a heartbeat, or if `announces_commit` is
        set and its commit index is stale. Members at the same position share the encoded message. A
        member with entries in flight also gets a heartbeat that may overtake them.

        Returns the members that need a snapshot, because their next entry is gone.
        """
        state, journal = self._state, self._state.journal
        self._follow_term()
        commit, next_index, announced = state.commit_index, state.next_index, self._announced
        if not is_heartbeat and not self.is_due(announces_commit=announces_commit):
            return []  # the common case
        first, last = journal.first_index, journal.last_index
        self._sequence += 1
        encoded: dict[LogIndex, tuple[bytes, LogIndex]] = {}
        behind: list[MemberId] = []
        for member in state.reachable:
            next_to_send = next_index[member]
            if next_to_send <= journal.oldest_index:
                behind.append(member)
                continue
            is_due = is_heartbeat or (announces_commit and announced.get(member) != commit)
            if next_to_send > last and not is_due:
                continue
            base = max(
                state.matches[member],
                self._started_at.setdefault(member, LogIndex(next_to_send - 1)),
            )
            if is_heartbeat and (base < next_to_send - 1 or state.matches[member] == last):
                self._send_heartbeat(member)
                is_due = state.matches[member] < last
            if next_to_send <= first and base >= self._read_after.get(member, 0):
                # Two reads in flight keep the link busy while the next one waits for the disk.
                self.retained_wanted(member, next_to_send, self._window_bytes // 2)
            while first < next_to_send <= last and (
                journal.bytes_between(base, LogIndex(next_to_send - 1)) < self._window_bytes
            ):
                if next_to_send not in encoded:
                    entries = journal.batch(next_to_send, self._message_bytes, upto=last)
                    message = self._encode(next_to_send, entries)
                    encoded[next_to_send] = message, LogIndex(entries[-1].index + 1)
                message, next_to_send = encoded[next_to_send]
                state.host.send(member, message)
                is_due = False
            next_index[member] = next_to_send
            if is_due:
                state.host.send(member, self._encode(next_to_send, []))
            announced[member] = commit
        return behind

    def _follow_term(self) -> None:
        if self._state.term != self._term:
            self._term = self._state.term
            self._started_at, self._rejected_at, self._read_after, self._announced = {}, {}, {}, {}

    def send_retained(self, member: MemberId, entries: list[Entry]) -> None:
        """Send entries that were read from the WAL, if they are still the member's next ones."""
        state, since = self._state, entries[0].index
        if (
            not state.is_leader
            or member not in state.reachable
            or state.next_index[member] != since
        ):
            return
        self._sequence += 1
        start = size = 0
        for end, entry in enumerate(entries, 1):
            size += len(entry.data) + ENTRY_OVERHEAD
            if end == len(entries) or size + len(entries[end].data) > self._message_bytes:
                state.host.send(member, self._encode(entries[start].index, entries[start:end]))
                start, size = end, 0
        self._started_at.setdefault(member, LogIndex(since - 1))
        self._read_after[member] = LogIndex(since - 1)
        state.next_index[member] = LogIndex(entries[-1].index + 1)

    def _send_heartbeat(self, member: MemberId) -> None:
        """Send a heartbeat that does not depend on the entries in flight.

        Its previous index is the member's match index, so it commits no further than that.
        """
        state = self._state
        match = state.matches[member]
        term = state.journal.known_term(match)
        if term is None:
            state.send(member, Contact(state.term))
        else:
            heartbeat = Append(state.term, state.commit_index, HEARTBEAT_SEQUENCE, match, term, [])
            state.send(member, heartbeat)

    def on_ack(self, sender: MemberId, ack: Ack) -> None:
        """Handle a successful AppendEntries: advance the member's match index and next index."""
        state, acked = self._state, ack.match_index
        if not state.is_leader or sender not in state.matches:
            return
        if acked > state.journal.last_index:
            # Once this log is as long, indexes and terms would no longer tell the two apart.
            state.barred.add(sender)
            state.refresh_reachable()
            raise ProtocolError(
                f"member {sender:x} acknowledges {acked}, which was never sent: it has another "
                "history, as after a revert of the other disks. Move its data directory away"
            )
        state.last_contact_at[sender] = state.now
        state.matches[sender] = max(state.matches[sender], acked)
        # Never decrease it, so that entries in flight are not sent again (F8).
        state.next_index[sender] = max(state.next_index[sender], LogIndex(acked + 1))

    def on_reject(self, sender: MemberId, reject: Reject) -> None:
        """Handle a rejected AppendEntries: move the member's next index back, to retry from there.

        After one lost or conflicting message, the member also rejects all those in flight behind
        it. Only the first of these rejections may move the next index.
        """
        state = self._state
        if not state.is_leader or sender not in state.matches:
            return
        state.last_contact_at[sender] = state.now
        if reject.echo <= self._rejected_at.get(sender, 0):
            return
        self._rejected_at[sender] = self._sequence
        self.reset_inflight(sender)
        least = state.matches[sender] + 1
        next_to_send = min(max(reject.next_index, least), state.journal.last_index + 1)
        state.next_index[sender] = LogIndex(next_to_send)
        if reject.next_index < least:
            # It may have lost acknowledged entries, which only a heartbeat tells it. None is due
            # while every round of sending follows a rejection.
            self._send_heartbeat(sender)

    def reset_inflight(self, member: MemberId) -> None:
        """Reset flow control for `member`: nothing sent so far counts as in flight."""
        self._started_at.pop(member, None)
        self._read_after.pop(member, None)

    def is_due(self, *, announces_commit: bool) -> bool:
        """Whether a reachable member needs entries or, optionally, the commit index."""
        state = self._state
        last, commit, next_index = state.journal.last_index, state.commit_index, state.next_index
        for member in state.reachable:
            if next_index[member] <= last:
                return True
            if announces_commit and self._announced.get(member) != commit:
                return True
        return False

    def _encode(self, next_to_send: LogIndex, entries: list[Entry]) -> bytes:
        # Even an empty append carries the previous index, so that a lost message is detected.
        state, previous = self._state, LogIndex(next_to_send - 1)
        previous_term = state.journal.known_term(previous)
        assert previous_term is not None, "the member needs a snapshot"
        return encode(
            Append(state.term, state.commit_index, self._sequence, previous, previous_term, entries)
        )

    # --- Leaders 4 (§5.3, §5.4): commit entries that a majority has -------------------------------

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

    # --- propagating the commit index -------------------------------------------------------------

    @property
    def announced_commit(self) -> LogIndex:
        """The lowest commit index sent to any reachable member; 0 if none is reachable."""
        sent = [self._announced.get(member, LogIndex(0)) for member in self._state.reachable]
        return min(sent, default=LogIndex(0))

    def announce_soon(self) -> None:
        """Schedule sending the commit index, unless every reachable member already has it."""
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
    """Return the new commit index, at least `known`; `term_at` looks up terms in the log.

    An entry of an earlier term is only committed indirectly, by a later entry of the leader's own
    term (§5.4.2, figure 8).
    """
    if not durable_on:
        return known
    index = majority_index(durable_on)
    if index > known and term_at(index) == term:
        return index
    return known
