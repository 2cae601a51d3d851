"""The costs and helpers that several libraries share."""

from collections.abc import Callable
from typing import Any

from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.overloads import TRAVERSAL, Cost, Estimate, Overload, method, scaled

_PER_PATTERN_CHARACTER = 0.25


def scan(factor: float = TRAVERSAL, *, keeps_size: bool = False) -> Cost:
    """Return the cost of one of Kubernetes' functions that reads its first argument."""
    return Cost(
        lambda text, *_: Estimate(scaled(text.size, factor), text.size if keeps_size else None),
        lambda text, *_: scaled(len(text), factor),
        is_by_name=True,
    )


def matching(text_size: int, pattern_size: int) -> int:
    """Return the cost of matching a regular expression."""
    return scaled(text_size + 1) * scaled(pattern_size, _PER_PATTERN_CHARACTER)


def traversal(value: Any, *_: Any) -> int:
    """Return the cost of visiting everything in a value."""
    if isinstance(value, str):
        if value.isascii():
            return int(len(value) * TRAVERSAL)
        spend(len(value) // 16)
        return int(len(utf8(value)) * TRAVERSAL)
    if isinstance(value, bytes):
        return int(len(value) * TRAVERSAL)
    if not isinstance(value, list | dict):
        return 1
    spend(2 * len(value))  # short strings cost nothing
    values = sum(map(traversal, value.values())) if isinstance(value, dict) else 0
    return sum(map(traversal, value)) + values


def utf8(text: str) -> bytes:
    """Encode a string. JSON can contain half a surrogate pair, which Go replaces."""
    return text.encode(errors="replace")


def succeeds(parse: Callable[..., object]) -> Callable[..., bool]:
    """Return the function that tells whether `parse` accepts its arguments."""

    def run(*arguments: Any) -> bool:
        try:
            parse(*arguments)
        except EvaluationError:
            return False
        return True

    return run


def comparisons(name: str) -> tuple[Overload, ...]:
    """Declare the methods that order the values of a type."""
    both = f"{name}, {name}"
    return (
        method("isLessThan", f"{both} -> bool", lambda left, right: left < right),
        method("isGreaterThan", f"{both} -> bool", lambda left, right: left > right),
        method("compareTo", f"{both} -> int", lambda left, right: (left > right) - (left < right)),
    )
