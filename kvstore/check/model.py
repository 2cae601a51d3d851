"""`Model`: the base class for a user's own sequential specification, and its use in the search."""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence, Set
from copy import deepcopy
from dataclasses import dataclass, field, fields, is_dataclass, replace
from enum import Enum
from typing import Generic, TypeVar

from kvstore.base.errors import KvstoreError
from kvstore.check.history import Operation, Outcome
from kvstore.check.json_value import frozen
from kvstore.check.linearizability import Call, Part
from kvstore.check.wording import call_text, described, short

State = TypeVar("State")
Value = TypeVar("Value")


_UNHEARD_OF = "(no such kind)"
_PROBES_MAX = 30
"""How many states, and operations of each kind, are tried to see whether a model knows the kind."""


class _Any(Enum):
    ANY = "any result"


ANY = _Any.ANY
"""The result that `Model.step` returns for an operation whose result is not checked."""


class ModelError(KvstoreError):
    """A user's model raised an exception (the `__cause__`) or was misused; there is no verdict."""


class Model(ABC, Generic[State]):
    """How an object behaves when it gets one operation at a time.

    The checker searches for an order of the concurrent operations in which the model returns the
    recorded results. Only `initial` and `step` are required.
    """

    kinds: Collection[str] | None = None
    """The kinds of operations that the model covers; None for all operations of the history.

    Without it, a violation is `unknown` if `step` seems not to recognize some kinds.
    """

    @abstractmethod
    def initial(self) -> State:
        """Return the state before the first operation, for each partition."""

    @abstractmethod
    def step(self, state: State, operation: Operation) -> tuple[State, object] | None:
        """Return the next state and the result; None if the operation cannot happen in `state`.

        `state` is a copy, and may be changed in place. The step must be deterministic. It is also
        called for operations of unknown outcome, whose result is not compared.
        """

    def partition(self, operation: Operation) -> Hashable:
        """Name the independent object that the operation uses; each is searched separately."""
        return None

    def matches(self, operation: Operation, expected: object) -> bool:
        """Whether the operation's recorded result is the one that `step` returned."""
        return frozen(operation.result) == frozen(expected)

    def is_read_only(self, operation: Operation) -> bool:
        """Whether the operation changes no state at all, which makes the search faster."""
        return False

    def describe_state(self, state: State) -> str:
        """Describe a state for the report."""
        return repr(state)

    def describe_operation(self, operation: Operation) -> str:
        """Describe an operation and its result for the report and the timeline."""
        return described(operation)


@dataclass(frozen=True, slots=True)
class Snapshot(Generic[State]):
    """A user's state, made hashable by a key that stands for its contents."""

    key: Hashable
    state: State = field(compare=False)


class AdaptedModel(Generic[State]):
    """A `Model` in the form that the search needs. All calls of the user's code go through here."""

    def __init__(self, model: Model[State]) -> None:
        if not isinstance(model, Model):
            raise ModelError(f"expected an instance of a subclass of Model, not {model!r}")
        if isinstance(model.kinds, str):
            raise ModelError(f"`kinds` must be a set of names, such as {{{model.kinds!r}}}")
        self._model = model
        self.name = type(model).__name__

    def parts(self, operations: Sequence[Operation]) -> list[Part[Snapshot[State]]]:
        """Group the operations by the model's `partition`."""
        groups: dict[Hashable, list[Operation]] = {}
        for operation in operations:
            groups.setdefault(self._partition(operation), []).append(operation)
        initial = self._guarded("initial", lambda: _snapshot(self._model.initial()))
        return [
            Part(
                "the object" if name is None else f"partition {name!r}",
                initial,
                tuple(map(self._call, group)),
            )
            for name, group in groups.items()
        ]

    def describe(self, state: Snapshot[State]) -> str:
        """Describe a state in the model's words."""
        return self._guarded("describe_state", lambda: str(self._model.describe_state(state.state)))

    def describe_operation(self, operation: Operation) -> str:
        """Describe an operation in the model's words."""
        describe = self._model.describe_operation
        return self._guarded("describe_operation", lambda: str(describe(operation)), operation)

    def unrecognized_kinds(self, operations: Sequence[Operation]) -> list[str]:
        """Return the kinds that `step` treats like a made-up one, as it would treat a typo.

        One kind may have the default branch to itself, unless that branch only returns None.
        """
        operations = [o for o in operations if o.outcome is not Outcome.REFUSED]
        states = [self._guarded("initial", lambda: _snapshot(self._model.initial()))]
        by_kind: dict[str, list[Operation]] = {}
        for operation in sorted(operations, key=lambda o: o.invoked):
            by_kind.setdefault(operation.kind, []).append(operation)
            stepped = self._probe(states[-1], operation) if len(states) < _PROBES_MAX else None
            if isinstance(stepped, tuple) and stepped[0] != states[-1]:
                states.append(stepped[0])
        defaults: dict[str, bool] = {}
        for kind, group in by_kind.items():
            probes = [(state, o) for state in states for o in group[:_PROBES_MAX]]
            steps = [self._probe(state, operation) for state, operation in probes]
            made_up = (self._probe(state, replace(o, kind=_UNHEARD_OF)) for state, o in probes)
            if all(step == other for step, other in zip(steps, made_up, strict=True)):
                defaults[kind] = all(stepped is None for stepped in steps)
        return sorted(defaults) if len(defaults) > 1 or any(defaults.values()) else []

    def _probe(
        self, state: Snapshot[State], operation: Operation
    ) -> tuple[Snapshot[State], object] | type | None:
        """Return the step, or the type of its exception: a model may well reject a probe."""
        try:
            return self._step(state, operation)
        except ModelError as error:
            return type(error.__cause__)

    def _partition(self, operation: Operation) -> Hashable:
        partition = self._model.partition
        return self._guarded("partition", lambda: frozen(partition(operation)), operation)

    def _call(self, operation: Operation) -> Call[Snapshot[State]]:
        model = self._model
        is_read_only = self._guarded(
            "is_read_only", lambda: model.is_read_only(operation), operation
        )

        def step(before: Snapshot[State]) -> Snapshot[State] | None:
            stepped = self._step(before, operation)
            if stepped is None:
                return None
            after, expected = stepped
            is_compared = operation.outcome is Outcome.OK and expected is not ANY
            if is_compared and not self._guarded(
                "matches", lambda: model.matches(operation, expected), operation
            ):
                return None
            if is_read_only and after != before:
                raise ModelError(
                    f"{self.name}.is_read_only is true for {_named(operation)}, "
                    "but its step changed the state"
                )
            return after

        def expects(before: Snapshot[State]) -> str:
            stepped = self._step(before, operation)
            return "" if stepped is None else short(stepped[1])

        return Call(
            operation.index,
            operation.invoked,
            operation.completed,
            step,
            is_read_only=is_read_only,
            expects=expects,
        )

    def _step(
        self, before: Snapshot[State], operation: Operation
    ) -> tuple[Snapshot[State], object] | None:
        def run() -> tuple[Snapshot[State], object] | None:
            stepped: object = self._model.step(deepcopy(before.state), operation)
            match stepped:
                case None:
                    return None
                case tuple((state, result)):
                    return _snapshot(state), result
                case _:
                    raise TypeError(f"step must return (state, result) or None, not {stepped!r}")

        return self._guarded("step", run, operation)

    def _guarded(
        self, method: str, run: Callable[[], Value], operation: Operation | None = None
    ) -> Value:
        try:
            return run()
        except Exception as error:
            where = "" if operation is None else f" on {_named(operation)}"
            raise ModelError(
                f"the model's {self.name}.{method} failed{where}: {type(error).__name__}: {error}"
            ) from error


def _named(operation: Operation) -> str:
    return f"#{operation.index} ({call_text(operation)}, outcome {operation.outcome})"


def _snapshot(state: State) -> Snapshot[State]:
    return Snapshot(_contents(state), state)


def _is_value(value: object) -> bool:
    """Whether the value is hashable by its contents, and not by its identity."""
    return getattr(type(value), "__hash__", None) not in {None, object.__hash__}


def _contents(value: object) -> Hashable:
    """Return a key that is equal only for values that a step cannot distinguish.

    This is stricter than `==`: 1 is not True, and the order of a dict counts.
    """
    kind = type(value).__qualname__
    if value is None or isinstance(value, str | int | float | bytes | Enum):
        return kind, value
    if isinstance(value, Set):
        return kind, frozenset(map(_contents, value))
    members: Collection[object]
    if isinstance(value, Mapping):
        members = value.items()
    elif isinstance(value, list | tuple | deque | bytearray):
        members = value
    elif is_dataclass(value):
        members = [getattr(value, part.name) for part in fields(value)]
    elif hasattr(value, "__dict__") and not callable(value):
        members = vars(value).items()
    elif _is_value(value):
        return kind, value
    else:
        raise TypeError(
            f"states cannot be compared if they hold a value of type {type(value).__name__}; "
            "use built-in collections, dataclasses, or values with __eq__ and __hash__"
        )
    return kind, tuple(map(_contents, members))
