"""Handing leadership over (Raft thesis §3.10).

The leader refuses proposals, waits until the target has the whole log, and tells it to campaign. If
that takes longer than an election timeout, it goes on leading.
"""

from typing import NamedTuple

from kvstore.base.errors import BadLeaderTransferee
from kvstore.base.ids import MemberId, Term
from kvstore.raft.messages import TimeoutNow
from kvstore.raft.state import State


class _Handover(NamedTuple):
    target: MemberId
    term: Term
    deadline: float


class Transfer:
    """At most one handover at a time."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._handover: _Handover | None = None

    @property
    def is_under_way(self) -> bool:
        """Whether leadership is being handed over, and proposals are refused."""
        return self._handover is not None

    def begin(self, target: MemberId | None) -> None:
        """Start handing over to `target`, or to the reachable voter with the longest log.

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
        self._handover = _Handover(target, state.term, state.now + state.timing.election_s)

    def advance(self) -> None:
        """Tell the target to campaign as soon as it has the whole log."""
        state, handover = self._state, self._handover
        if handover is None:
            return
        is_possible = handover.term == state.term and handover.target in state.other_voters
        if not is_possible or state.now >= handover.deadline:
            self._handover = None
        elif state.match_index(handover.target) == state.journal.last_index:
            state.send(handover.target, TimeoutNow(state.term))

    def end(self) -> None:
        """Forget the handover: the leader has changed."""
        self._handover = None
