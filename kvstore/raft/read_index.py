"""A safe read point for reads that must see every write acknowledged before them.

Raft thesis §6.4: the leader notes its commit index, has a majority confirm that it still leads, and
gives the reads that index. Any number of reads share a round; a read that arrives while one is open
waits for the next, whose index is noted later. On a follower a "round" is one question to the
leader, which needs no other answer if both are a majority.

A round asks all voters, and ends with the quickest majority. If that was very quick, the next round
asks only those members: between near members, waking a process up is most of what a round costs.
If their responses are late, all voters are asked again.
"""

from typing import Final

from kvstore.base.errors import ReadLeaderChanged, ReadTimedOut, RpcError
from kvstore.base.ids import LogIndex, MemberId
from kvstore.raft.consensus import ReadIndexCallback
from kvstore.raft.leading import Leading
from kvstore.raft.messages import ReadMessage, ReadPing, ReadPong, ReadReply, ReadRequest
from kvstore.raft.state import State

_SLOW_S: Final = 0.005
"""After a slower round, the next one asks all voters."""
_ASK_ALL_EVERY_ROUNDS: Final = 64
"""So that a member that was the quickest by chance does not stay the only one asked."""
_REPEATS_PER_HEARTBEAT: Final = 2


_new: Final = tuple.__new__
"""Makes a named tuple in half the time that calling its class takes."""


class _Read:
    __slots__ = ("callback", "deadline")

    def __init__(self, deadline: float, callback: ReadIndexCallback) -> None:
        self.deadline = deadline
        self.callback = callback


class ReadIndex:
    """The reads that wait for an index, on a leader or a follower.

    Invariant: each callback is called exactly once.
    """

    def __init__(self, state: State, leading: Leading, *, first_round: int) -> None:
        self._state = state
        self._leading = leading
        self._timeout_s = state.timing.read_timeout_s
        self._repeat_s = state.timing.heartbeat_s / _REPEATS_PER_HEARTBEAT
        self._round = first_round
        self._waiting: list[_Read] = []
        """Sorted by deadline, as is `_open`."""
        self._open: list[_Read] = []
        self._index: LogIndex | None = None
        """The index that the open round gives its reads; None if the leader is asked for it."""
        self._confirmed: set[MemberId] = set()
        self._asked_at = 0.0
        self._repeat_at = 0.0
        self._quickest: set[MemberId] = set()
        """The majority that confirmed the last round; empty if that round was slow."""

    @property
    def has_waiting(self) -> bool:
        """Whether reads wait for the next round."""
        return bool(self._waiting)

    def join(self, callback: ReadIndexCallback) -> None:
        """Take part in the next round, which begins now if none is open."""
        state = self._state
        self._waiting.append(_Read(state.now + self._timeout_s, callback))
        if not self._open:
            if state.is_leader:
                self._open_round()
            else:
                self.ask()

    def receive(self, sender: MemberId, message: ReadMessage) -> None:
        """Take another member's question or answer."""
        if isinstance(message, ReadPing):
            self.on_ping(sender, message)
        elif isinstance(message, ReadPong):
            self.on_pong(sender, message)
        elif isinstance(message, ReadRequest):
            self.on_request(sender, message)
        else:
            self.on_reply(sender, message)

    # --- leading

    def lead(self) -> None:
        """Open a round if reads wait, or repeat the question of the open one."""
        if not self._is_busy():
            return
        if not self._open:
            self._open_round()
        elif self._state.now >= self._repeat_at:
            self._ask_for_pongs(list(self._state.other_voters))

    def on_pong(self, sender: MemberId, pong: ReadPong) -> None:
        """Count the confirmation of a voter."""
        state = self._state
        if state.is_leader and sender in state.matches:
            state.heard_at[sender] = state.now
            if pong.round == self._round:
                self._confirm(sender)
            if self._waiting and not self._open:
                self._open_round()

    def on_request(self, sender: MemberId, request: ReadRequest) -> None:
        """Answer a follower's reads, at once if it and this leader are a majority; else they join.

        The follower was in this term after its reads had begun, and this member is still. So no
        majority had elected another leader by then: the question says what a round would ask.
        """
        state = self._state
        if not state.is_leader:
            return
        term = state.term

        def reply(outcome: LogIndex | RpcError) -> None:
            # On a failure the follower learns of the new leader, or asks again.
            if not isinstance(outcome, RpcError):
                state.send(sender, ReadReply(term, request.request, outcome))
                # Without the commit index the follower would wait for the next append.
                self._leading.announce_soon()

        is_confirmed = state.journal.membership.has_majority({state.me, sender})
        if is_confirmed and state.is_own_term_committed:
            reply(state.commit_index)
        else:
            self.join(reply)

    # --- following

    def ask(self) -> None:
        """Ask the leader on behalf of all that wait, or ask again."""
        state = self._state
        if not self._is_busy() or state.leader is None or state.leader == state.me:
            return
        if not self._open or state.now >= self._repeat_at:
            self._begin()
            self._repeat_at = state.now + state.timing.read_retry_s
            state.send(state.leader, ReadRequest(state.term, self._round))

    def on_reply(self, sender: MemberId, reply: ReadReply) -> None:
        """The leader has answered."""
        if sender == self._state.leader and reply.request == self._round:
            self._finish(reply.read_index)

    def on_ping(self, sender: MemberId, ping: ReadPing) -> None:
        """Confirm that this member is in the leader's term."""
        self._state.send(sender, _new(ReadPong, (ping.term, ping.round)))

    # --- either

    def leader_changed(self) -> None:
        """Fail the open round's reads. Those that wait for the next one go on waiting."""
        self._index = None
        failed, self._open = self._open, []
        for read in failed:
            read.callback(ReadLeaderChanged())

    def _is_busy(self) -> bool:
        """Fail the reads that have waited too long; return whether any are left."""
        reads = self._open or self._waiting
        if not reads:
            return False
        now = self._state.now
        if reads[0].deadline > now:
            return True
        late = [read for read in (*self._open, *self._waiting) if read.deadline <= now]
        self._open = [read for read in self._open if read.deadline > now]
        self._waiting = [read for read in self._waiting if read.deadline > now]
        for read in late:
            read.callback(ReadTimedOut())
        return bool(self._open or self._waiting)

    def _open_round(self) -> None:
        """Begin a round as the leader, unless no entry of this term is committed yet."""
        state = self._state
        if state.is_own_term_committed:
            self._begin()
            self._index = state.commit_index
            self._confirm(state.me)
            if self._open:
                self._ask_for_pongs(self._first_asked())

    def _ask_for_pongs(self, members: list[MemberId]) -> None:
        state = self._state
        self._repeat_at = state.now + self._repeat_s
        ping = _new(ReadPing, (state.term, self._round))
        for member in members:
            state.send(member, ping)

    def _begin(self) -> None:
        self._open += self._waiting
        self._waiting = []
        self._round += 1
        self._asked_at = self._state.now
        self._confirmed = set()

    def _first_asked(self) -> list[MemberId]:
        """Return the voters of the last quick round if they still are a majority, or else all."""
        state = self._state
        quick = [one for one in state.other_voters if one in self._quickest and one in state.linked]
        is_enough = len(quick) >= (len(state.other_voters) + 1) // 2
        if is_enough and self._round % _ASK_ALL_EVERY_ROUNDS:
            return quick
        return list(state.other_voters)

    def _confirm(self, member: MemberId) -> None:
        if self._index is None:
            return
        self._confirmed.add(member)
        # Only today's voters count: an answer of one that has left since is worth nothing.
        if self._state.journal.membership.has_majority(self._confirmed):
            self._finish(self._index)

    def _finish(self, index: LogIndex) -> None:
        is_quick = self._state.now - self._asked_at <= _SLOW_S
        self._quickest = self._confirmed if is_quick else set()
        self._index = None
        done, self._open = self._open, []
        for read in done:
            read.callback(index)
