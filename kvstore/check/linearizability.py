"""Linearizability by search: is there an order of the operations that explains their results?

The algorithm is Wing and Gong's, with Lowe's cache of configurations ("Testing for
linearizability", 2017) and Horn and Kroening's P-compositionality ("Faster linearizability
checking", 2015): a model partitions the history, and each part is searched separately.

A configuration is the set of operations linearized ("placed") so far, and the resulting state. The
next operation can be any that was invoked before the first unplaced one returned. These rules prune
the search without losing an order:

* A read-only operation whose result matches is placed immediately: any order that places it later
  also works with it here. A write of the current value is not read-only, since it could change the
  state later.
* Operations of unknown outcome are optional: as few as possible are placed before a known one.
* A configuration is skipped if an earlier one had the same state, the same known operations and a
  subset of the unknown ones, because that one subsumes it.
* Of several optional calls that do the same, only the earliest unplaced one is tried. An optional
  call that overwrites the state is not tried after another optional call, which it would undo.
"""

from collections import deque
from collections.abc import Callable, Generator, Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Generic, NamedTuple, Protocol, TypeAlias, TypeVar

from kvstore.check.history import FOREVER, Operation
from kvstore.check.verdict import Budget, Verdict

State = TypeVar("State")

_COMPARISONS_PER_STEP = 32
"""Comparing this many sets of optional calls takes about as long as one step of a model."""


@dataclass(frozen=True, slots=True)
class Call(Generic[State]):
    """An operation as the search sees it."""

    index: int | None
    """The operation's index; None for a lease expiry or a watch's observation."""
    invoked: float
    completed: float
    """`FOREVER` if the outcome is unknown, which makes the call optional."""
    step: Callable[[State], State | None]
    """Returns the next state, or None if the call cannot have had its result in the given state.

    If nothing changes, it returns an equal state.
    """
    text: str = ""
    """Describes a call that is not an operation's request and result."""
    is_read_only: bool = False
    """Whether the call leaves unchanged every state in which it can have had its result."""
    overwrites: bool = False
    """Whether the call is possible in every state, and always leads to the same one."""
    signature: Hashable = None
    """If not None, calls with equal signatures have the same step."""
    expects: Callable[[State], str] | None = None
    """Describes the result that the call would have had in a state, for the report."""


@dataclass(frozen=True, slots=True)
class Part(Generic[State]):
    """Operations that are independent of all others, with their initial state."""

    name: str
    initial: State
    calls: tuple[Call[State], ...]


class SearchModel(Protocol[State]):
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
_Path: TypeAlias = "tuple[_Path[State], tuple[Call[State], ...]] | None"
"""The moves so far as a linked list, so that remembering the best one takes constant time."""


@dataclass(frozen=True, slots=True)
class Placed(Generic[State]):
    """The result of a search."""

    verdict: Verdict
    order: tuple[Call[State], ...]
    """A complete linearization, or else the partial one that gets furthest in time."""
    state: State
    """The state after `order`."""
    stuck: tuple[Call[State], ...]
    """One of these calls would have to come next, but none can."""
    steps: int
    """How much of the budget the search took."""


class Search(Generic[State]):
    """The search for one part. It ends with `run`, or when `advance` returns a result."""

    def __init__(self, part: Part[State], budget: Budget) -> None:
        calls = sorted(part.calls, key=lambda call: call.invoked)
        self._required = [call for call in calls if call.completed != FOREVER]
        optional = [call for call in calls if call.completed == FOREVER and not call.is_read_only]
        self._every_optional = list(_with_twins(optional))
        self._following_optional = [pair for pair in self._every_optional if not pair[0].overwrites]
        self._invoked = [call.invoked for call in self._required]
        self._completed = [call.completed for call in self._required]
        self._initial = part.initial
        self._budget = budget
        # (base, window, state) -> the minimal sets of optional calls it was entered with
        self._entered: dict[tuple[int, int, State], list[int]] = {}
        self._pause_at = -FOREVER
        """The search pauses when no more than this is left of the budget."""
        self._steps = 0
        self._progress = self._search()

    def run(self) -> Placed[State]:
        """Search until an order is found, all are ruled out, or the budget is spent."""
        placed = self.advance(FOREVER)
        assert placed is not None
        return placed

    def advance(self, steps: float) -> Placed[State] | None:
        """As `run`, but return None after about `steps` steps. The next call continues there."""
        steps_left = self._budget.steps_left
        self._pause_at = steps_left - steps
        placed = next(self._progress)
        self._steps += steps_left - self._budget.steps_left
        if placed is None:
            return None
        self._progress.close()  # it refers to `self`, so its memory would wait for a collection
        return replace(placed, steps=self._steps)

    def _search(self) -> Generator[Placed[State] | None, None, None]:
        """Yield None for each pause, and then the result."""
        count = len(self._required)
        node = _Node(0, 0, 0, self._initial)
        path: _Path[State] = None
        furthest, best = (-FOREVER, -1), (node, path)
        stack: list[tuple[_Node[State], _Path[State], Iterator[_Move[State] | None]]]
        stack = [(node, path, self._moves(node))]
        verdict = Verdict.VIOLATED
        while stack:
            node, path, moves = stack[-1]
            if node.base == count:
                verdict, best = Verdict.HOLDS, (node, path)
                break
            for move in moves:
                if move is None:
                    yield None
                elif self._is_new(child := move[1]):
                    stack.append((child, (path, move[0]), self._moves(child)))
                    break
            else:
                reach = (self._next_required(node)[1], node.base + node.window.bit_count())
                if reach > furthest:
                    furthest, best = reach, (node, path)
                if self._budget.is_spent:
                    verdict = Verdict.UNKNOWN
                    break
                stack.pop()
        node, path = best
        stuck = tuple(self._required[place] for place in self._next_required(node)[0])
        yield Placed(verdict, _order(path), node.state, stuck, steps=0)

    def _moves(self, node: _Node[State]) -> Iterator[_Move[State] | None]:
        """Yield each possible next required call, preceded by zero, one, two ... optional calls.

        Stops early if the budget is spent. None asks for a pause, since one move can take long.
        """
        places, bound = self._next_required(node)
        queue: deque[_Move[State]] = deque([((), node)])
        while queue:
            if self._budget.steps_left <= self._pause_at:
                yield None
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
        for call, bit, twin in self._following_optional if calls else self._every_optional:
            if call.invoked > bound or not self._budget.spend():
                return
            if node.taken & bit or (twin and not node.taken & twin):
                continue
            after = call.step(node.state)
            if after is not None and after != node.state:
                child = _Node(node.base, node.window, node.taken | bit, after)
                if self._is_new(child):
                    yield (*calls, call), child

    def _next_required(self, node: _Node[State]) -> tuple[list[int], float]:
        """Return the unplaced required calls that can come next, and their earliest return."""
        invoked, completed = self._invoked, self._completed
        pending, bound, places = ~node.window, FOREVER, []
        while True:
            lowest = pending & -pending
            place = node.base + lowest.bit_length() - 1
            if place >= len(invoked) or invoked[place] > bound:
                break
            places.append(place)
            bound = min(bound, completed[place])
            pending ^= lowest
        return [place for place in places if invoked[place] <= bound], bound

    def _place(self, node: _Node[State], place: int, state: State) -> _Node[State]:
        window = node.window | 1 << (place - node.base)
        ones = (~window & (window + 1)).bit_length() - 1
        return _Node(node.base + ones, window >> ones, node.taken, state)

    def _is_new(self, node: _Node[State]) -> bool:
        entered = self._entered.setdefault((node.base, node.window, node.state), [])
        if len(entered) >= _COMPARISONS_PER_STEP:
            self._budget.spend(len(entered) // _COMPARISONS_PER_STEP)
        if any(taken & ~node.taken == 0 for taken in entered):
            return False
        entered[:] = [taken for taken in entered if node.taken & ~taken]
        entered.append(node.taken)
        return True


def _with_twins(optional: Sequence[Call[State]]) -> Iterator[tuple[Call[State], int, int]]:
    """Yield each call with its bit, and the bit of the previous call that does the same, or 0."""
    latest: dict[Hashable, int] = {}
    for number, call in enumerate(optional):
        bit = 1 << number
        yield call, bit, latest.get(call.signature, 0)
        if call.signature is not None:
            latest[call.signature] = bit


def _order(path: "_Path[State]") -> tuple[Call[State], ...]:
    backward: list[Call[State]] = []
    while path is not None:
        path, calls = path
        backward += reversed(calls)
    return tuple(reversed(backward))
