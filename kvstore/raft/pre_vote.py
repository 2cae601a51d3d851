"""Pre-Vote (thesis §9.6): a member that could not win an election does not increment its term.

Before campaigning, a member asks the voters whether they would vote for it. So a member that was
partitioned, or whose log is behind, cannot disrupt the current leader.

A leader that lost its link may be back with less than it had, from a damaged log or an old disk
image. Only a leader can tell that, so the others first try to elect one without it
(docs/internals/repair.md).
"""

from typing import Final

from kvstore.base.ids import MemberId, Term
from kvstore.raft.messages import PreVote, PreVoteRequest
from kvstore.raft.state import State

_DISTRUST_ELECTIONS: Final = 5
"""For how many election timeouts a lost leader is left out: enough for a split vote."""


class PreVotes:
    """Runs Pre-Vote rounds, and responds to those of other members.

    A round belongs to the term in which it began. It is retried until it is won, or a leader makes
    contact.
    """

    def __init__(self, state: State) -> None:
        self._state = state
        self._leader_contact_at = -float("inf")
        self._term: Term | None = None
        self._granted: set[MemberId] = set()
        self._is_won = False
        self._retry_at = 0.0
        self._last_leader: MemberId | None = None
        self._left_out_until = -float("inf")

    def on_leader_contact(self, leader: MemberId) -> None:
        """Record a message from the leader, and cancel the current round."""
        self._leader_contact_at = self._state.now
        self._last_leader, self._left_out_until = leader, -float("inf")
        self.end()

    def on_link_down(self, member: MemberId) -> None:
        """Record that a link is down, which matters the first time for the last leader's."""
        state = self._state
        if member == self._last_leader and self._left_out_until < self._leader_contact_at:
            self._left_out_until = state.now + _DISTRUST_ELECTIONS * state.timing.election_s

    def end(self) -> None:
        """Cancel the current round."""
        self._term = None
        self._is_won = False

    def take_win(self) -> bool:
        """Return whether a round was won in this term, and consume the result."""
        if not self._is_won or self._term != self._state.term:
            return False
        self.end()
        return True

    def advance(self) -> None:
        """Start or retry a round, if one is due and a majority is reachable."""
        state = self._state
        term, journal = state.term, state.journal
        is_early = self._term == term and state.now < self._retry_at
        if is_early or not journal.membership.has_majority(state.linked | {state.me}):
            return
        self._term = term
        self._granted = set()
        self._is_won = False
        self._retry_at = state.now + state.timing.heartbeat_s * (2 + 2 * state.entropy.fraction())
        for member in state.other_voters:
            state.send(member, PreVoteRequest(term, journal.last_index, journal.last_term))

    def on_request(self, sender: MemberId, request: PreVoteRequest) -> None:
        """Grant the request if this member would vote for `sender` and has no other live leader."""
        state, journal = self._state, self._state.journal
        follows_another = (
            state.leader is not None
            and state.leader != sender
            and state.now - self._leader_contact_at < state.timing.election_s
        )
        is_up_to_date = (request.last_term, request.last_index) >= (
            journal.last_term,
            journal.last_index,
        )
        granted = (
            not self._is_left_out(sender)
            and request.term >= state.term
            and is_up_to_date
            and state.reaches_floor(request.last_term, request.last_index)
            and not state.is_leader
            and not follows_another
            and not journal.is_stalled  # a real vote could not be saved
        )
        state.send(sender, PreVote(state.term, request.term, granted))

    def on_response(self, sender: MemberId, response: PreVote) -> None:
        """Count a granted pre-vote, if it belongs to the current round."""
        state = self._state
        if self._is_left_out(sender):
            return
        if response.granted and response.request_term == self._term:
            self._granted.add(sender)
            self._is_won = state.journal.membership.has_majority(self._granted | {state.me})

    def _is_left_out(self, member: MemberId) -> bool:
        """Whether `member` is the leader that was just lost, and the others are a majority."""
        state = self._state
        return (
            member == self._last_leader
            and state.now < self._left_out_until
            and state.journal.membership.has_majority((state.linked | {state.me}) - {member})
        )
