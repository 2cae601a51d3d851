"""Runs incremental (sliced) work to completion."""

from collections.abc import Generator
from typing import TypeVar

_Result = TypeVar("_Result")


def finished(slices: Generator[None, None, _Result]) -> _Result:
    """Run all slices, and return the result."""
    while True:
        try:
            next(slices)
        except StopIteration as stop:
            result: _Result = stop.value
            return result
