"""Declarations of functions: their signatures, implementations and costs."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import ceil
from typing import Any, NamedTuple

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.types import Kind, Type

UNBOUNDED = (1 << 64) - 1
"""The size of a value that nothing is known about. Estimates saturate here."""
LIST_COST, MAP_COST, OBJECT_COST = 10, 30, 40
TRAVERSAL = 0.1
"""The cost of reading one character."""


def scaled(size: int, factor: float = TRAVERSAL) -> int:
    """Return the cost of `size` steps, with the rounding of Go's floating-point arithmetic."""
    return min(ceil(min(size, UNBOUNDED) * factor), UNBOUNDED)


class Operand(NamedTuple):
    """What is known about an argument before the expression runs."""

    type: Type
    size: int
    item_size: int
    """The size of its items, if it is a list that the schema describes."""
    literal: Any
    """Its value if it is a literal, otherwise None."""


class Estimate(NamedTuple):
    """The greatest cost of a call without its arguments, and the greatest size of its result."""

    cost: int
    size: int | None = None


@dataclass(frozen=True, slots=True)
class Cost:
    """What a call costs. Both functions take the arguments, the receiver first."""

    estimate: Callable[..., Estimate]
    actual: Callable[..., int] | None = None
    """None for a cost of 1."""
    is_by_name: bool = False
    """Whether `actual` also applies if the overload is chosen only at run time.

    Kubernetes' costs do. Those of cel-go do not, and such a call costs 1.
    """
    is_quick: bool = False
    """Whether the cost overstates the work by far; the function then spends its own effort."""


UNIT = Cost(lambda *_: Estimate(1))


@dataclass(frozen=True, slots=True, eq=False)
class Overload:
    """One signature of a function. The first parameter of a method is its receiver."""

    name: str
    is_method: bool
    parameters: tuple[Type, ...]
    result: Type
    run: Callable[..., Any] | None
    """None for the operators that the evaluator implements itself."""
    cost: Cost
    type_variables: tuple[str, ...]


def function(
    name: str, signature: str, run: Callable[..., Any] | None, cost: Cost = UNIT
) -> Overload:
    """Declare a function with a signature such as `list(A), A -> int`."""
    return _declared(name, signature, run, cost, is_method=False)


def method(
    name: str, signature: str, run: Callable[..., Any] | None, cost: Cost = UNIT
) -> Overload:
    """Declare a function that is called on its first argument."""
    return _declared(name, signature, run, cost, is_method=True)


def _declared(
    name: str, signature: str, run: Callable[..., Any] | None, cost: Cost, *, is_method: bool
) -> Overload:
    words = re.findall(r"\w+|\)", signature)
    *parameters, result = _types(iter(words))
    variables = tuple(letter for letter in "AB" if letter in words)
    return Overload(name, is_method, tuple(parameters), result, run, cost, variables)


def _types(words: Iterator[str]) -> Sequence[Type]:
    parsed = []
    for word in words:
        if word == ")":
            break
        parsed.append(_GENERIC[word](*_types(words)) if word in _GENERIC else _PLAIN[word])
    return parsed


_GENERIC: Mapping[str, Callable[..., Type]] = {
    "list": types.list_of,
    "map": types.map_of,
    "optional": types.optional_of,
    "type": types.type_of,
}
_PLAIN = {
    **{name: Type(name, Kind.VARIABLE) for name in "AB"},
    **{
        name.lower(): declared
        for name, declared in vars(types).items()
        if isinstance(declared, Type)
    },
}
