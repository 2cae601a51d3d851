"""ReadIndex: linearizable reads without a log entry (thesis §6.4).

The leader records its commit index, confirms its leadership with a majority, and returns that index
to the reads. Any number of reads share a round. A read that arrives during a round waits for the
next one, whose index is recorded after its arrival. On a follower, a round is one request to the
leader, which needs no further confirmation if the two are a majority.

A round pings all voters, and ends with the fastest majority. If that was very fast, the next round
pings only those members, because on a low-latency network waking the processes dominates the cost.
If their responses are late, all voters are pinged again.
"""

from typing import Final

from kvstore.base.errors import ReadLeaderChanged, ReadTimedOut, RpcError
from kvstore.base.ids import LogIndex, MemberId
from kvstore.raft.consensus import ReadIndexCallback
from kvstore.raft.leader import Leader
from kvstore.raft.messages import ReadMessage, ReadPing, ReadPong, ReadReply, ReadRequest
from kvstore.raft.state import State

_SLOW_S: Final = 0.005
"""After a round that took longer than this, the next one pings all voters."""
_PING_ALL_EVERY_ROUNDS: Final = 64
"""All voters are pinged periodically, in case a member was the fastest only by chance."""
_REPEATS_PER_HEARTBEAT: Final = 2


class _Read:
    __slots__ = ("callback", "deadline", "is_interrupted")

    def __init__(self, deadline: float, callback: ReadIndexCallback) -> None:
        self.deadline = deadline
        self.callback = callback
        self.is_interrupted = False


class ReadIndex:
    """The reads that are waiting for a read index, on a leader or a follower.

    Invariant: each callback is called exactly once.
    """

    def __init__(self, state: State, leader: Leader, *, first_round: int) -> None:
        self._state = state
        self._leader_rules = leader
        self._timeout_s = state.timing.read_timeout_s
        self._repeat_s = state.timing.heartbeat_s / _REPEATS_PER_HEARTBEAT
        self._round = first_round
        self._waiting: list[_Read] = []
        """Sorted by deadline, as is `_open`."""
        self._open: list[_Read] = []
        self._index: LogIndex | None = None
        """The read index of the open round; None if it was requested from the leader."""
        self._confirmed: set[MemberId] = set()
        self._started_at = 0.0
        self._repeat_at = 0.0
        self._fastest: set[MemberId] = set()
        """The majority that confirmed the last round; empty if that round was slow."""

    @property
    def has_waiting(self) -> bool:
        """Whether any reads are waiting for the next round."""
        return bool(self._waiting)

    def join(self, callback: ReadIndexCallback) -> None:
        """Add a read to the next round, which starts immediately if none is open."""
        state = self._state
        self._waiting.append(_Read(state.now + self._timeout_s, callback))
        if not self._open:
            if state.is_leader:
                self._open_round()
            else:
                self.request_index()

    def receive(self, sender: MemberId, message: ReadMessage) -> None:
        """Dispatch a ReadIndex message from another member."""
        if isinstance(message, ReadPing):
            self.on_ping(sender, message)
        elif isinstance(message, ReadPong):
            self.on_pong(sender, message)
        elif isinstance(message, ReadRequest):
            self.on_request(sender, message)
        else:
            self.on_reply(sender, message)

    # --- on the leader

    def lead(self) -> None:
        """Start a round if reads are waiting, or resend the pings of the open one."""
        if not self._is_busy():
            return
        if not self._open:
            self._open_round()
        elif self._state.now >= self._repeat_at:
            self._ping(list(self._state.other_voters))

    def on_pong(self, sender: MemberId, pong: ReadPong) -> None:
        """Count a voter's confirmation."""
        state = self._state
        if state.is_leader and sender in state.matches:
            state.last_contact_at[sender] = state.now
            if pong.round == self._round:
                self._confirm(sender)
            if self._waiting and not self._open:
                self._open_round()

    def on_request(self, sender: MemberId, request: ReadRequest) -> None:
        """Serve a follower's request: immediately if the two are a majority, or else after a round.

        The follower was in this term after its reads began, and this member still is. So no
        majority had elected another leader by then: the request itself is the confirmation.
        """
        state = self._state
        if not state.is_leader:
            return
        term = state.term

        def reply(outcome: LogIndex | RpcError) -> None:
            # After a failure, the follower learns of the new leader or retries.
            if not isinstance(outcome, RpcError):
                state.send(sender, ReadReply(term, request.request, outcome))
                # Without the commit index the follower would wait for the next append.
                self._leader_rules.announce_soon()

        is_confirmed = state.journal.membership.has_majority({state.me, sender})
        if is_confirmed and state.is_own_term_committed:
            reply(state.commit_index)
        else:
            self.join(reply)

    # --- on a follower

    def request_index(self) -> None:
        """Request a read index from the leader for all waiting reads, or retry that request."""
        state = self._state
        if not self._is_busy() or state.leader == state.me:
            return
        if state.leader is None:
            if state.leader_silence_s() >= state.timing.give_up_s:
                self._fail_interrupted()
        elif not self._open or state.now >= self._repeat_at:
            self._begin()
            self._repeat_at = state.now + state.timing.read_retry_s
            state.send(state.leader, ReadRequest(state.term, self._round))

    def on_reply(self, sender: MemberId, reply: ReadReply) -> None:
        """Finish the open round with the leader's read index."""
        if sender == self._state.leader and reply.request == self._round:
            self._finish(reply.read_index)

    def on_ping(self, sender: MemberId, ping: ReadPing) -> None:
        """Confirm that this member is in the leader's term."""
        self._state.send(sender, ReadPong(ping.term, ping.round))

    # --- on both

    def leader_changed(self) -> None:
        """Abandon the open round, whose reads join the first one of the next leader."""
        self._index = None
        for read in self._open:
            read.is_interrupted = True
        self._waiting, self._open = self._open + self._waiting, []

    def _fail_interrupted(self) -> None:
        """Fail the reads that have lost their leader, which clients retry on another member."""
        failed = [read for read in self._waiting if read.is_interrupted]
        self._waiting = [read for read in self._waiting if not read.is_interrupted]
        for read in failed:
            read.callback(ReadLeaderChanged())

    def _is_busy(self) -> bool:
        """Fail the reads that have timed out; return whether any remain."""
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
        """Start a round as the leader, once an entry of the current term is committed."""
        state = self._state
        if state.is_own_term_committed:
            self._begin()
            self._index = state.commit_index
            self._confirm(state.me)
            if self._open:
                self._ping(self._preferred_voters())

    def _ping(self, members: list[MemberId]) -> None:
        state = self._state
        self._repeat_at = state.now + self._repeat_s
        ping = ReadPing(state.term, self._round)
        for member in members:
            state.send(member, ping)

    def _begin(self) -> None:
        self._open += self._waiting
        self._waiting = []
        self._round += 1
        self._started_at = self._state.now
        self._confirmed = set()

    def _preferred_voters(self) -> list[MemberId]:
        """Return the voters of the last fast round if they are still a majority, or all."""
        state = self._state
        quick = [
            peer for peer in state.other_voters if peer in self._fastest and peer in state.linked
        ]
        is_enough = len(quick) >= (len(state.other_voters) + 1) // 2
        if is_enough and self._round % _PING_ALL_EVERY_ROUNDS:
            return quick
        return list(state.other_voters)

    def _confirm(self, member: MemberId) -> None:
        if self._index is None:
            return
        self._confirmed.add(member)
        # Only current voters count, not members that have been removed since they responded.
        if self._state.journal.membership.has_majority(self._confirmed):
            self._finish(self._index)

    def _finish(self, index: LogIndex) -> None:
        is_quick = self._state.now - self._started_at <= _SLOW_S
        self._fastest = self._confirmed if is_quick else set()
        self._index = None
        done, self._open = self._open, []
        for read in done:
            read.callback(index)
