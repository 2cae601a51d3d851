"""Minimizes a failing history for the report.

The search has found the first return that no order explains: the *failed* call. The last point of
its longest order at which that call would have fit is the *anchor*, and all calls up to there stay
as recorded. The calls in between are not removed but *relaxed*: they may take effect at any time
after their invocation, or never. Any linearization of the full history is also one of the relaxed
history, so if that has none, the violation is proved.

The failing part is the anchor and those later calls of which none can be relaxed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Generic, NamedTuple, TypeVar

from kvstore.check.history import FOREVER
from kvstore.check.linearizability import Call, Part, Placed, Search
from kvstore.check.verdict import Budget, Verdict

State = TypeVar("State")

_STEPS_PER_TRY = 20_000
_STEPS_PER_CALL = 10
_WIDTHS = (0, 1, 2, 4, 8)
"""How many calls after the anchor, and before the failed call, are tried as the failing part."""
_RECENT = 8


class FailingPart(NamedTuple):
    """The operations that show a violation."""

    operations: tuple[int, ...]
    """Their indexes, in the order of invocation."""
    failed: int | None
    """The one whose result cannot be explained; None if it is a watch's observation."""
    what: str
    """Describes that result or observation."""
    fixed: frozenset[int]
    """The earlier operations that stay as recorded; all others may be relaxed."""


def shrunk(part: Part[State], placed: Placed[State], budget: Budget) -> FailingPart:
    """Return the failing part of a violation. This costs a few searches, each with a step limit."""
    failed = min(placed.stuck, key=_completion)
    earlier = [call for call in placed.order if call.completed < failed.invoked]
    fitting = {id(call) for call in placed.order[: _last_fit(part, placed, failed)]}
    anchored = [call for call in earlier if id(call) in fitting]
    trial = _Trial(part, failed.completed, placed.steps, budget)
    fixed, needed = anchored, trial.needed(anchored)
    if needed is None and len(earlier) - _RECENT > len(anchored):
        # Too many relaxed calls make the search explode, so only the latest ones are relaxed.
        fixed = earlier[:-_RECENT]
        needed = trial.needed(fixed)
    if needed is None:
        fixed = [call for call in part.calls if call.completed < failed.completed]
        needed = [call for call in part.calls if call.completed == failed.completed]
    if not any(call is failed for call in needed):  # another call returned at the same instant
        failed = needed[-1]
    shown = {call.index: call for call in (*anchored[-1:], *needed)}.values()
    return FailingPart(
        tuple(_indexes(sorted(shown, key=lambda call: call.invoked))),
        failed.index,
        failed.text or f"the result of #{failed.index}",
        frozenset(_indexes(fixed)),
    )


def _completion(call: Call[State]) -> float:
    return call.completed


def _indexes(calls: Sequence[Call[State]]) -> Iterator[int]:
    return (call.index for call in calls if call.index is not None)


def _last_fit(part: Part[State], placed: Placed[State], failed: Call[State]) -> int:
    """Return the length of the longest prefix of the order that `failed` could follow, or 0."""
    state, last = part.initial, 0
    for length, call in enumerate(placed.order, start=1):
        after = call.step(state)
        assert after is not None, "steps are deterministic"
        state = after
        if failed.step(state) is not None:
            last = length
    return last


class _Trial(Generic[State]):
    """Searches the history up to the failure, with different calls relaxed."""

    def __init__(self, part: Part[State], end: float, steps: int, budget: Budget) -> None:
        self._part = part
        self._calls = [(c, replace(c, completed=FOREVER)) for c in part.calls if c.invoked <= end]
        self._returned = sorted((c for c in part.calls if c.completed <= end), key=_completion)
        self._steps = _STEPS_PER_TRY + 2 * steps + _STEPS_PER_CALL * len(self._calls)
        self._budget = budget

    def needed(self, fixed: Sequence[Call[State]]) -> list[Call[State]] | None:
        """Return a minimal set of calls that fails with `fixed`; None if no small one is found."""
        known = set(map(id, fixed))
        window = [call for call in self._returned if id(call) not in known]
        for width in _WIDTHS:
            if 2 * width + 1 >= len(window):
                return self._minimal(fixed, window)
            kept = [*window[:width], *window[-width - 1 :]]
            verdict = self._verdict([*fixed, *kept])
            if verdict is Verdict.VIOLATED:
                return self._minimal(fixed, kept)
            if verdict is Verdict.UNKNOWN:
                break
        return self._minimal(fixed, window) if len(window) <= 2 * _RECENT else None

    def _minimal(self, fixed: Sequence[Call[State]], kept: list[Call[State]]) -> list[Call[State]]:
        # Reads are relaxed first, since a write explains a violation better than a read of it.
        for call in sorted(kept, key=lambda call: not call.is_read_only):
            rest = [other for other in kept if other is not call]
            if rest and self._verdict([*fixed, *rest]) is Verdict.VIOLATED:
                kept = rest
        return kept

    def _verdict(self, required: Sequence[Call[State]]) -> Verdict:
        known = set(map(id, required))
        calls = tuple(call if id(call) in known else relaxed for call, relaxed in self._calls)
        placed = Search(replace(self._part, calls=calls), self._budget.part(self._steps)).run()
        self._budget.steps_left -= placed.steps
        return placed.verdict
