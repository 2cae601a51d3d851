"""Runs the linearizability search on each part of a history, and explains the result."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import TypeVar

from kvstore.check.history import Operation, Outcome
from kvstore.check.linearizability import Part, Placed, Search, SearchModel
from kvstore.check.shrink import shrunk
from kvstore.check.verdict import Budget, Finding, Verdict
from kvstore.check.wording import cut, described, operation_text

State = TypeVar("State")

_STATE_LENGTH_MAX = 400
_FIRST_TURN_STEPS = 64
_CONFIRMATION_STEPS = 10_000
_CONFIRMATION_STEPS_PER_OPERATION = 5


def linearizable(
    operations: Sequence[Operation],
    model: SearchModel[State],
    budget: Budget,
    describe: Callable[[Operation], str] = described,
) -> Finding:
    """Check the operations; a violation comes with its minimal failing part.

    Raises:
        MalformedHistory: the model does not support an operation.
    """
    guarantee = f"linearizable ({model.name})"
    parts = model.parts([o for o in operations if o.outcome is not Outcome.REFUSED])
    undecided = []
    for part, placed in _searched(parts, budget):
        if placed.verdict is Verdict.VIOLATED:
            failing = shrunk(part, placed, budget)
            by_index = {operation.index: operation for operation in operations}
            return Finding(
                guarantee=guarantee,
                verdict=Verdict.VIOLATED,
                summary=f"no order of the operations on {part.name} explains {failing.what}",
                operations=failing.operations,
                steps=(
                    *(
                        operation_text(by_index[index], describe)
                        + ("  <- fails" if index == failing.failed else "")
                        for index in failing.operations
                    ),
                    *_dead_end(model, part, placed),
                ),
            )
        if placed.verdict is Verdict.UNKNOWN:
            undecided.append(part.name)
    if undecided:
        return Finding(
            guarantee=guarantee,
            verdict=Verdict.UNKNOWN,
            summary=f"the budget was spent with {len(undecided)} of {len(parts)} parts "
            f"undecided, the first being {undecided[0]}",
        )
    count = sum(len(part.calls) for part in parts)
    return Finding(
        guarantee=guarantee,
        verdict=Verdict.HOLDS,
        summary=f"an order was found for {count} operations in {len(parts)} independent parts",
    )


def verdict_of(
    operations: Sequence[Operation], model: SearchModel[State], budget: Budget
) -> Verdict:
    """Check the operations, without the cost of explaining a violation."""
    parts = model.parts([o for o in operations if o.outcome is not Outcome.REFUSED])
    verdicts = (placed.verdict for _, placed in _searched(parts, budget))
    return next((verdict for verdict in verdicts if verdict is not Verdict.HOLDS), Verdict.HOLDS)


def confirmed(
    holds: Finding, operations: Sequence[Operation], model: SearchModel[State], budget: Budget
) -> Finding:
    """Search for a violation that rules have missed, in time linear in the number of operations.

    Without one, return the rules' finding `holds`, with a remark if the search was inconclusive.
    """
    steps = _CONFIRMATION_STEPS + _CONFIRMATION_STEPS_PER_OPERATION * len(operations)
    searched = linearizable(operations, model, budget.part(steps))
    if searched.verdict is Verdict.UNKNOWN:
        remark = f"one order for all of {model.name} was neither found nor ruled out"
        return replace(holds, summary=f"{holds.summary}; {remark}")
    return holds if searched.verdict is Verdict.HOLDS else searched


def _searched(
    parts: Sequence[Part[State]], budget: Budget
) -> Iterator[tuple[Part[State], Placed[State]]]:
    """Yield each part with its result, the easy ones first, so that a hard one cannot hide them.

    The parts take turns, which double in length. Each continues where it was, so no step is lost.
    """
    undecided, steps = [(part, Search(part, budget)) for part in parts], _FIRST_TURN_STEPS
    while undecided:
        paused = []
        for part, search in undecided:
            if (placed := search.advance(steps)) is None:
                paused.append((part, search))
            else:
                yield part, placed
        undecided, steps = paused, 2 * steps


def _dead_end(model: SearchModel[State], part: Part[State], placed: Placed[State]) -> list[str]:
    state = cut(model.describe(placed.state), _STATE_LENGTH_MAX)
    lines = [
        f"at best {len(placed.order)} of {len(part.calls)} operations linearize, "
        f"and result in: {state}"
    ]
    due = min(placed.stuck, key=lambda call: call.completed)
    if due.expects is not None and (expected := due.expects(placed.state)):
        lines.append(f"in that state, #{due.index} would have returned {expected}")
    return lines
