"""Pre-vote (thesis §9.6): a member that would not be elected leaves the term alone.

Before a member raises its term it asks the others whether they would vote for it. So a member that
was cut off, or whose log is old, deposes nobody.
"""

from kvstore.base.ids import MemberId, Term
from kvstore.raft.messages import PreVote, PreVoteRequest
from kvstore.raft.state import State


class PreVotes:
    """Asks the voters, in rounds, whether they would vote for this member.

    A round belongs to the term in which it began. It is repeated until it is won or a leader is
    heard.
    """

    def __init__(self, state: State) -> None:
        self._state = state
        self._leader_heard_at = -float("inf")
        self._term: Term | None = None
        self._granted: set[MemberId] = set()
        self._is_won = False
        self._retry_at = 0.0

    def leader_heard(self) -> None:
        """End the round: a leader is alive."""
        self._leader_heard_at = self._state.now
        self.end()

    def end(self) -> None:
        """Forget the round."""
        self._term = None
        self._is_won = False

    def take_win(self) -> bool:
        """Whether a round of this term is won. A win is used once."""
        if not self._is_won or self._term != self._state.term:
            return False
        self.end()
        return True

    def advance(self) -> None:
        """Ask the voters, or ask again, if it is time and a majority can be reached."""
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
        """Grant it if this member would vote for `sender`, and hears no other leader."""
        state, journal = self._state, self._state.journal
        follows_another = (
            state.leader is not None
            and state.leader != sender
            and state.now - self._leader_heard_at < state.timing.election_s
        )
        is_up_to_date = (request.last_term, request.last_index) >= (
            journal.last_term,
            journal.last_index,
        )
        granted = (
            request.term >= state.term
            and is_up_to_date
            and not state.is_leader
            and not follows_another
            and not journal.is_stalled  # it could not save the vote
        )
        state.send(sender, PreVote(state.term, request.term, granted))

    def on_answer(self, sender: MemberId, answer: PreVote) -> None:
        """Count it, if it answers the round under way."""
        state = self._state
        if answer.granted and answer.asked == self._term:
            self._granted.add(sender)
            self._is_won = state.journal.membership.has_majority(self._granted | {state.me})
