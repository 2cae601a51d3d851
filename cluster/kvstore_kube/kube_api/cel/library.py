"""Loads the library that evaluates CEL, and makes its optional values."""

from functools import cache
from types import ModuleType
from typing import Any


@cache
def library() -> ModuleType:
    """Return the library. Its import is slow, so that waits until an expression is used."""
    import cel  # noqa: PLC0415  see above: a fifth of the API server's start

    return cel


def optional(value: Any) -> Any:
    """Return an optional value; for None an empty one."""
    kind = library().OptionalValue
    return kind.none() if value is None else kind.of(value)
