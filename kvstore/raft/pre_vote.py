"""Pre-Vote (thesis §9.6): a member that could not win an election does not increment its term.

Before campaigning, a member asks the voters whether they would vote for it. So a member that was
partitioned, or whose log is behind, cannot disrupt the current leader.

A member whose link to the leader closes does not wait for its timer: it asks, and grants, at once.
That deposes the leader only if a majority has lost it. So that members which ask together do not
split the vote, they are ranked by their logs and IDs for two heartbeats. After that any may win,
because the best one may be unable to.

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
_RANKED_HEARTBEATS: Final = 2
_NEVER: Final = -float("inf")


class PreVotes:
    """Runs Pre-Vote rounds, and responds to those of other members.

    A round belongs to the term in which it began. It is retried until it is won, or a leader makes
    contact.
    """

    def __init__(self, state: State) -> None:
        self._state = state
        self._term: Term | None = None
        self._granted: set[MemberId] = set()
        self._responded: set[MemberId] = set()
        self._is_won = False
        self._retry_at = 0.0
        self._last_leader: MemberId | None = None
        self._left_out_until = _NEVER
        self._closed_at = _NEVER
        self._closed_term = Term(0)
        """When, and in which term, a closed link last began an election."""
        self._has_link_closed = False
        self._ranked_term: Term | None = None
        self._ranked_until = _NEVER
        self._yields_until = _NEVER

    @property
    def is_leader_gone(self) -> bool:
        """Whether the link to the leader has closed, so that the election timer does not count."""
        state = self._state
        return (
            self._has_link_closed
            and state.term == self._closed_term
            and state.leader is not None
            and state.leader not in state.linked
        )

    def on_leader_contact(self, leader: MemberId) -> None:
        """Record a message from the leader, and cancel the current round."""
        self._state.leader_contact_at = self._state.now
        self._last_leader, self._left_out_until = leader, _NEVER
        self._has_link_closed, self._ranked_term, self._yields_until = False, None, _NEVER
        self.end()

    def on_link_down(self, member: MemberId) -> None:
        """Record that a link is down, which matters only for the last leader's."""
        state = self._state
        if member == self._last_leader and self._left_out_until == _NEVER:
            self._left_out_until = state.now + _DISTRUST_ELECTIONS * state.timing.election_s
        # Links that keep closing depose at most one leader per election timeout.
        is_rested = state.now >= self._closed_at + state.timing.election_s
        if member == state.leader and (is_rested or state.term == self._closed_term):
            self._has_link_closed, self._closed_at, self._closed_term = True, state.now, state.term

    def end(self) -> None:
        """Cancel the current round."""
        self._term = None
        self._is_won = False

    def take_win(self) -> bool:
        """Return whether a round was won in this term, and consume the result."""
        if not self._is_won or self._term != self._state.term or self._awaits_rivals():
            return False
        self.end()
        return True

    def advance(self) -> None:
        """Start or retry a round, if one is due and a majority is reachable."""
        state = self._state
        term, journal = state.term, state.journal
        is_early = state.now < (self._retry_at if self._term == term else self._yields_until)
        if is_early or not journal.membership.has_majority(state.linked | {state.me}):
            return
        self._term = term
        self._granted, self._responded = set(), set()
        self._is_won = False
        self._retry_at = state.now + state.timing.heartbeat_s * (2 + 2 * state.entropy.fraction())
        self._begin_ranking()
        for member in state.other_voters:
            self._ask(member)

    def on_request(self, sender: MemberId, request: PreVoteRequest) -> None:
        """Grant the request if this member would vote for `sender` and has no other live leader."""
        state, journal = self._state, self._state.journal
        follows_another = (
            state.leader is not None
            and state.leader != sender
            and state.now - state.leader_contact_at < state.timing.election_s
            and not self.is_leader_gone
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
        is_rival = not (follows_another or state.is_leader or self._is_left_out(sender))
        if is_rival and request.term == state.term:
            granted = self._rank(sender, request, would_grant=granted)
        state.send(sender, PreVote(state.term, request.term, granted))

    def on_response(self, sender: MemberId, response: PreVote) -> None:
        """Count a granted pre-vote, if it belongs to the current round."""
        state = self._state
        if self._is_left_out(sender):
            return
        self._responded.add(sender)
        if response.granted and response.request_term == self._term:
            self._granted.add(sender)
            self._is_won = state.journal.membership.has_majority(self._granted | {state.me})

    def _ask(self, member: MemberId) -> None:
        state, journal = self._state, self._state.journal
        state.send(member, PreVoteRequest(state.term, journal.last_index, journal.last_term))

    def _begin_ranking(self) -> None:
        """Rank once per term and loss of a leader. At a start, candidates are staggered."""
        state = self._state
        if self._ranked_term != state.term and state.leader_contact_at != _NEVER:
            self._ranked_term = state.term
            self._ranked_until = state.now + _RANKED_HEARTBEATS * state.timing.heartbeat_s

    def _rank(self, rival: MemberId, request: PreVoteRequest, *, would_grant: bool) -> bool:
        """Let only one of this member and `rival` go on; return whether to grant its request."""
        state, journal = self._state, self._state.journal
        self._begin_ranking()
        if state.now >= self._ranked_until:
            return would_grant
        own_rank = (journal.last_term, journal.last_index, state.me)
        if self._term == state.term and (request.last_term, request.last_index, rival) < own_rank:
            self._ask(rival)  # it may have refused while it still had the leader
            return False
        if would_grant:
            self.end()
            self._yields_until = self._ranked_until
        else:
            state.election_at = 0.0  # the rival cannot win, so do not leave it to wait
        return would_grant

    def _awaits_rivals(self) -> bool:
        """Whether a better candidate may yet be heard, since all notice a closed link together."""
        state = self._state
        return (
            self.is_leader_gone
            and state.now < self._closed_at + state.timing.heartbeat_s
            and not self._responded.issuperset(state.linked.intersection(state.other_voters))
        )

    def _is_left_out(self, member: MemberId) -> bool:
        """Whether `member` is the leader that was just lost, and the others are a majority."""
        state = self._state
        return (
            member == self._last_leader
            and state.now < self._left_out_until
            and state.journal.membership.has_majority((state.linked | {state.me}) - {member})
        )
