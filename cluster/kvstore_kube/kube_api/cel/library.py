"""Imports the CEL library lazily, and wraps values in its optional type."""

from functools import cache
from types import ModuleType
from typing import Any


@cache
def library() -> ModuleType:
    """Return the CEL library, importing it on first use because the import is slow."""
    import cel  # noqa: PLC0415  # see the docstring

    return cel


def optional(value: Any) -> Any:
    """Wrap a value in a CEL optional; None becomes `optional.none()`."""
    kind = library().OptionalValue
    return kind.none() if value is None else kind.of(value)
