"""Leadership transfer (thesis §3.10).

The leader rejects proposals, waits until the target's log is up to date, and sends it TimeoutNow.
If that takes longer than an election timeout, the transfer is aborted.
"""

from typing import NamedTuple

from kvstore.base.errors import BadLeaderTransferee
from kvstore.base.ids import MemberId, Term
from kvstore.raft.messages import TimeoutNow
from kvstore.raft.state import State


class _Attempt(NamedTuple):
    target: MemberId
    term: Term
    deadline: float


class Transfer:
    """Runs at most one leadership transfer at a time."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._attempt: _Attempt | None = None

    @property
    def is_under_way(self) -> bool:
        """Whether a transfer is in progress, during which proposals are rejected."""
        return self._attempt is not None

    def begin(self, target: MemberId | None) -> None:
        """Start a transfer to `target`, or else to the reachable voter with the longest log.

        Raises:
            BadLeaderTransferee: `target` is not another voter, or none is reachable.
        """
        state = self._state
        if target is None:
            reachable = [member for member in state.other_voters if member in state.linked]
            target = max(reachable, key=state.match_index, default=None)
        if target not in state.other_voters:
            raise BadLeaderTransferee(f"{target=}")
        assert target is not None
        self._attempt = _Attempt(target, state.term, state.now + state.timing.election_s)

    def advance(self) -> None:
        """Send the target TimeoutNow as soon as its log is up to date."""
        state, attempt = self._state, self._attempt
        if attempt is None:
            return
        is_possible = attempt.term == state.term and attempt.target in state.other_voters
        if not is_possible or state.now >= attempt.deadline:
            self._attempt = None
        elif state.match_index(attempt.target) == state.journal.last_index:
            state.send(attempt.target, TimeoutNow(state.term))

    def end(self) -> None:
        """Clear the transfer, because the leader has changed."""
        self._attempt = None
