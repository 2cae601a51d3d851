"""Linearizability by search: is there an order of the operations that explains their results?

The algorithm is Wing and Gong's, with Lowe's cache of configurations ("Testing for
linearizability", 2017) and Horn and Kroening's P-compositionality ("Faster linearizability
checking", 2015): a model partitions the history, and each part is searched separately.

A configuration is the set of operations linearized ("placed") so far, and the resulting state. The
next operation can be any that was invoked before the first unplaced one returned. Three rules prune
the search without losing an order:

* A read-only operation whose result matches is placed immediately: any order that places it later
  also works with it here. A write of the current value is not read-only, since it could change the
  state later.
* Operations of unknown outcome are optional: as few as possible are placed before a known one.
* A configuration is skipped if an earlier one had the same state, the same known operations and a
  subset of the unknown ones, because that one subsumes it.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Generic, NamedTuple, Protocol, TypeAlias, TypeVar

from kvstore.check.history import FOREVER, Operation, Outcome
from kvstore.check.verdict import Budget, Finding, Verdict

State = TypeVar("State")


@dataclass(frozen=True, slots=True)
class Call(Generic[State]):
    """An operation as the search sees it."""

    index: int | None
    """The operation's index; None for an action of the store itself, such as a lease expiry."""
    invoked: float
    completed: float
    """`FOREVER` if the outcome is unknown, which makes the call optional."""
    step: Callable[[State], State | None]
    """Returns the next state, or None if the call cannot have had its result in the given state.

    If nothing changes, it returns an equal state.
    """
    text: str = ""
    """Describes an action of the store itself; empty for an operation."""
    is_read_only: bool = False
    """Whether the call leaves unchanged every state in which it can have had its result."""


@dataclass(frozen=True, slots=True)
class Part(Generic[State]):
    """Operations that are independent of all others, with their initial state."""

    name: str
    initial: State
    calls: tuple[Call[State], ...]


class Model(Protocol[State]):
    """The sequential specification of a store. States are immutable and hashable."""

    name: str

    def parts(self, operations: Sequence[Operation]) -> list[Part[State]]:
        """Partition the operations (none of them refused) into independent parts.

        Raises:
            MalformedHistory: the model does not support an operation.
        """
        ...

    def describe(self, state: State) -> str:
        """Describe a state for a report."""
        ...


class _Node(NamedTuple, Generic[State]):
    """A configuration: the required calls below `base` and those in `window` are placed."""

    base: int
    window: int
    """A bit for each required call from `base` on."""
    taken: int
    """A bit for each optional call that is placed."""
    state: State


_Move: TypeAlias = tuple[tuple[Call[State], ...], _Node[State]]
"""The calls to place next, and the configuration they lead to."""


@dataclass(frozen=True, slots=True)
class Placed(Generic[State]):
    """The result of a search."""

    verdict: Verdict
    order: tuple[Call[State], ...]
    """A complete linearization, or else the longest partial one that was found."""
    state: State
    """The state after `order`."""
    stuck: tuple[Call[State], ...]
    """One of these calls would have to come next, but none can."""


class Search(Generic[State]):
    """The search for one part. Call `run` only once."""

    def __init__(self, part: Part[State], budget: Budget) -> None:
        calls = sorted(part.calls, key=lambda call: call.invoked)
        self._required = [call for call in calls if call.completed != FOREVER]
        self._optional = [call for call in calls if call.completed == FOREVER]
        self._invoked = [call.invoked for call in self._required]
        self._completed = [call.completed for call in self._required]
        self._initial = part.initial
        self._budget = budget
        # (base, window, state) -> the minimal sets of optional calls it was entered with
        self._entered: dict[tuple[int, int, State], list[int]] = {}

    def run(self) -> Placed[State]:
        """Search until an order is found, all are ruled out, or the budget is spent."""
        count = len(self._required)
        node = _Node(0, 0, 0, self._initial)
        path: list[tuple[Call[State], ...]] = []
        best: tuple[int, tuple[Call[State], ...], _Node[State]] = (-1, (), node)
        stack = [(node, self._moves(node))]
        while stack:
            node, moves = stack[-1]
            if node.base == count:
                return Placed(Verdict.HOLDS, tuple(chain.from_iterable(path)), node.state, ())
            for calls, child in moves:
                if self._is_new(child):
                    path.append(calls)
                    stack.append((child, self._moves(child)))
                    break
            else:
                depth = node.base + node.window.bit_count()
                if depth > best[0]:
                    best = (depth, tuple(chain.from_iterable(path)), node)
                if self._budget.is_spent:
                    return self._ended(Verdict.UNKNOWN, best)
                stack.pop()
                if path:
                    path.pop()
        return self._ended(Verdict.VIOLATED, best)

    def _ended(
        self, verdict: Verdict, best: tuple[int, tuple[Call[State], ...], _Node[State]]
    ) -> Placed[State]:
        _, order, node = best
        places, _ = self._next_required(node)
        return Placed(verdict, order, node.state, tuple(self._required[i] for i in places))

    def _moves(self, node: _Node[State]) -> Iterator[_Move[State]]:
        """Yield each possible next required call, preceded by zero, one, two ... optional calls.

        Stops early if the budget is spent.
        """
        places, bound = self._next_required(node)
        queue: deque[_Move[State]] = deque([((), node)])
        while queue:
            calls, current = queue.popleft()
            changing, is_settled = [], False
            for place in places:
                if not self._budget.spend():
                    return
                call = self._required[place]
                after = call.step(current.state)
                if after is None:
                    continue
                move = ((*calls, call), self._place(current, place, after))
                if call.is_read_only:
                    yield move
                    is_settled = True
                    break
                changing.append(move)
            if not is_settled:
                yield from changing
                queue += self._optional_moves(calls, current, bound)

    def _optional_moves(
        self, calls: tuple[Call[State], ...], node: _Node[State], bound: float
    ) -> Iterator[_Move[State]]:
        for number, call in enumerate(self._optional):
            bit = 1 << number
            if call.invoked > bound or not self._budget.spend():
                return
            if node.taken & bit:
                continue
            after = call.step(node.state)
            if after is not None and after != node.state:
                child = _Node(node.base, node.window, node.taken | bit, after)
                if self._is_new(child):
                    yield (*calls, call), child

    def _next_required(self, node: _Node[State]) -> tuple[list[int], float]:
        """Return the unplaced required calls that can come next, and their earliest return."""
        invoked, completed = self._invoked, self._completed
        pending, bound, found = ~node.window, FOREVER, []
        while True:
            lowest = pending & -pending
            place = node.base + lowest.bit_length() - 1
            if place >= len(invoked) or invoked[place] > bound:
                break
            found.append(place)
            bound = min(bound, completed[place])
            pending ^= lowest
        return [place for place in found if invoked[place] <= bound], bound

    def _place(self, node: _Node[State], place: int, state: State) -> _Node[State]:
        window = node.window | 1 << (place - node.base)
        ones = (~window & (window + 1)).bit_length() - 1
        return _Node(node.base + ones, window >> ones, node.taken, state)

    def _is_new(self, node: _Node[State]) -> bool:
        entered = self._entered.setdefault((node.base, node.window, node.state), [])
        if any(taken & ~node.taken == 0 for taken in entered):
            return False
        entered[:] = [taken for taken in entered if node.taken & ~taken]
        entered.append(node.taken)
        return True


def linearizable(
    operations: Sequence[Operation], model: Model[State], budget: Budget
) -> tuple[Finding, Part[State] | None]:
    """Check the operations; for a violation, also return the failing part.

    Raises:
        MalformedHistory: the model does not support an operation.
    """
    guarantee = f"linearizable ({model.name})"
    parts = model.parts([o for o in operations if o.outcome is not Outcome.REFUSED])
    undecided = []
    for part in parts:
        placed = Search(part, budget).run()
        if placed.verdict is Verdict.VIOLATED:
            return _violation(guarantee, model, part, placed), part
        if placed.verdict is Verdict.UNKNOWN:
            undecided.append(part.name)
    if undecided:
        return Finding(
            guarantee=guarantee,
            verdict=Verdict.UNKNOWN,
            summary=f"unknown: the budget was spent with {len(undecided)} of {len(parts)} parts "
            f"undecided, the first being {undecided[0]}",
        ), None
    count = sum(len(part.calls) for part in parts)
    return Finding(
        guarantee=guarantee,
        verdict=Verdict.HOLDS,
        summary=f"an order was found for {count} operations in {len(parts)} independent parts",
    ), None


def _violation(
    guarantee: str, model: Model[State], part: Part[State], placed: Placed[State]
) -> Finding:
    shown = placed.order[-3:]
    indexes = [call.index for call in (*shown, *placed.stuck) if call.index is not None]
    return Finding(
        guarantee=guarantee,
        verdict=Verdict.VIOLATED,
        summary=f"no order of the operations on {part.name} explains their results",
        operations=tuple(dict.fromkeys(indexes)),
        steps=(
            f"at best {len(placed.order)} of {len(part.calls)} operations linearize, "
            f"and result in: {model.describe(placed.state)}",
            "one of these would have to come next, but none can: "
            + ", ".join(f"#{call.index}" for call in placed.stuck),
        ),
    )
