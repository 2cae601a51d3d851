"""Compiles calls of functions and operators."""

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from math import ceil
from typing import Any

from kvstore_kube.kube_api.cel.effort import spend_on_text
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.frames import COST, Code, Frame, charge
from kvstore_kube.kube_api.cel.overloads import TRAVERSAL, Overload
from kvstore_kube.kube_api.cel.types import Kind, Type
from kvstore_kube.kube_api.cel.values import (
    LONG_TEXT,
    NO_OVERLOAD,
    Extension,
    Optional,
    class_type_name,
    equal,
    length_of,
    size_of,
)

_UNGUARDED = ("contains", "startsWith", "endsWith")
_ON_RECEIVER = ("size", "matches")
_NOT_READING = frozenset(
    {"size", "charAt", "dyn", "type", "optional.of", "optional.ofNonZeroValue", "@in", "_+_"}
)
"""Functions that take no longer for a long text, or that spend their effort themselves."""
_SHORT_TEXT = 16


class _Dispatcher(dict[tuple[type, ...], tuple[Callable[..., Any], Callable[..., int] | None]]):
    """Finds the implementation and the cost for the classes of a call's arguments.

    Even a call with one overload needs this: a `dyn` or null value can turn up anywhere.
    """

    def __init__(self, overloads: tuple[Overload, ...]) -> None:
        super().__init__()
        self._overloads = overloads

    def __missing__(
        self, classes: tuple[type, ...]
    ) -> tuple[Callable[..., Any], Callable[..., int] | None]:
        names = [class_type_name(cls) for cls in classes]
        for overload in self._overloads:
            if overload.run is not None and all(map(_accepts, overload.parameters, names)):
                is_charged = len(self._overloads) == 1 or overload.cost.is_by_name
                cost = overload.cost.actual if is_charged else None
                is_free = cost is None and overload.name not in _NOT_READING
                reads = is_free and any(map(_holds_text, classes))
                self[classes] = partial(_reading, overload.run) if reads else overload.run, cost
                return self[classes]
        raise EvaluationError(self._refusal(names))

    def _refusal(self, names: Sequence[str]) -> str:
        name = self._overloads[0].name
        if name in _UNGUARDED or name in ("@in", "!_"):
            return NO_OVERLOAD
        if "_" not in name and name not in _ON_RECEIVER:
            return f"{NO_OVERLOAD}: {name}({', '.join(names)})"
        return NO_OVERLOAD if names[0] in _RECEIVERS.get(name, ()) else f"{NO_OVERLOAD}: {name}"


_NUMBERS = ("int", "uint", "double")
_TIMES = ("google.protobuf.Duration", "google.protobuf.Timestamp")
_RECEIVERS = {
    **dict.fromkeys(
        ("_<_", "_<=_", "_>_", "_>=_"), (*_NUMBERS, *_TIMES, "string", "bytes", "bool")
    ),
    "_+_": (*_NUMBERS, *_TIMES, "string", "bytes", "list"),
    "_-_": (*_NUMBERS, *_TIMES),
    "_*_": _NUMBERS,
    "_/_": _NUMBERS,
    "_%_": ("int", "uint"),
    "matches": ("string",),
}
"""The types that have an operator. For any other, the error names the operator."""


def _holds_text(cls: type) -> bool:
    return cls in (str, bytes) or (issubclass(cls, Extension) and "length" in vars(cls))


def _reading(run: Callable[..., Any], *arguments: Any) -> Any:
    """Call a function whose cost is 1 however long its arguments are."""
    if (length := sum(map(length_of, arguments))) > _SHORT_TEXT:
        spend_on_text(length)
    return run(*arguments)


def _accepts(parameter: Type, name: str) -> bool:
    return parameter.name == name or parameter.kind in (Kind.DYN, Kind.VARIABLE)


_dispatcher = lru_cache(maxsize=1024)(_Dispatcher)


def function_call(overloads: tuple[Overload, ...], arguments: Sequence[Code]) -> Code:
    """Compile a call whose arguments are all evaluated first."""
    table, runs = _dispatcher(overloads), [argument.run for argument in arguments]
    first, last = (runs[0], runs[-1]) if runs else (len, len)
    is_quick = all(overload.cost.is_quick for overload in overloads)

    def unary(frame: Frame) -> Any:
        value = first(frame)
        run, cost = table[type(value),]
        if cost is not None:
            charge(frame, cost(value) - 1)
        return run(value)

    def binary(frame: Frame) -> Any:
        left, right = first(frame), last(frame)
        run, cost = table[type(left), type(right)]
        if cost is not None:
            charge(frame, cost(left, right) - 1, is_quick=is_quick)
        return run(left, right)

    def general(frame: Frame) -> Any:
        values = [run_argument(frame) for run_argument in runs]
        run, cost = table[tuple(map(type, values))]
        if cost is not None:
            charge(frame, cost(*values) - 1)
        return run(*values)

    chosen = {1: unary, 2: binary}.get(len(runs), general)
    return Code(chosen, 1 + sum(argument.cost for argument in arguments))


def equality(left: Code, right: Code, *, is_negated: bool) -> Code:
    """Compile `==` or `!=`."""
    first, second = left.run, right.run

    def run(frame: Frame) -> bool:
        left_value, right_value = first(frame), second(frame)
        cls = type(left_value)
        if cls is str and type(right_value) is str and len(left_value) < LONG_TEXT:
            frame[COST] += ceil(min(len(left_value), len(right_value)) * TRAVERSAL)
            return (left_value == right_value) is not is_negated
        if cls is int and type(right_value) is int:
            frame[COST] += 1
            return (left_value == right_value) is not is_negated
        frame[COST] += ceil(min(size_of(left_value), size_of(right_value)) * TRAVERSAL)
        return equal(left_value, right_value) is not is_negated

    return Code(run, left.cost + right.cost)


def negation(operand: Code) -> Code:
    """Compile `!`."""
    inner = operand.run

    def run(frame: Frame) -> bool:
        value = inner(frame)
        if type(value) is not bool:
            raise EvaluationError(NO_OVERLOAD)
        return not value

    return Code(run, operand.cost + 1)


def logic(left: Code, right: Code, *, decisive: bool) -> Code:
    """Compile `||`, for which true is decisive, or `&&`. That value wins even over an error."""
    first, second, second_cost, neutral = left.run, right.run, right.cost, not decisive

    def run(frame: Frame) -> Any:
        try:
            left_value = first(frame)
        except EvaluationError as error:
            left_value = error.with_traceback(None)
        if left_value is decisive:
            return decisive
        frame[COST] += second_cost
        try:
            right_value = second(frame)
        except EvaluationError:
            if left_value is neutral:
                raise
            right_value = None
        if right_value is decisive:
            return decisive
        if left_value is neutral and right_value is neutral:
            return neutral
        raise (
            left_value if isinstance(left_value, EvaluationError) else EvaluationError(NO_OVERLOAD)
        )

    return Code(run, left.cost)


def conditional(condition: Code, if_true: Code, if_false: Code) -> Code:
    """Compile `a ? b : c`."""
    test = condition.run
    branches = [(branch.run, branch.inner_cost) for branch in (if_false, if_true)]

    def run(frame: Frame) -> Any:
        value = test(frame)
        if type(value) is not bool:
            raise EvaluationError(NO_OVERLOAD)
        branch, cost = branches[value]
        frame[COST] += cost
        return branch(frame)

    return Code(run, condition.cost)


def alternative(optional: Code, fallback: Code, *, unwraps: bool) -> Code:
    """Compile `or` or `orValue`, which evaluate their argument only if it is needed."""
    first, second, second_cost = optional.run, fallback.run, fallback.cost

    def run(frame: Frame) -> Any:
        value = first(frame)
        if type(value) is not Optional:
            raise EvaluationError(NO_OVERLOAD)
        if value.has_value:
            return value.value if unwraps else value
        frame[COST] += second_cost
        return second(frame)

    return Code(run, optional.cost)
