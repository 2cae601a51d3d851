"""Replaces attributes for the duration of a run.

A replacement is seen by all threads, and a module that is imported during the run may keep it. So
each one behaves like the original for a caller that is not a part of the simulation.
"""

import contextlib
from collections.abc import Callable, Iterable
from functools import wraps
from typing import Any

from kvstore.simulation.fakes.threads import here, is_logging_or_importing, simulating

Patch = tuple[object, str, object]
"""An owner, the name of its attribute, and the replacement."""

_MISSING = object()


def apply(patches: Iterable[Patch], undo: contextlib.ExitStack) -> None:
    """Make the replacements, until `undo` is closed."""
    for owner, attribute, replacement in patches:
        if (original := vars(owner).get(attribute, _MISSING)) is _MISSING:
            undo.callback(delattr, owner, attribute)
        else:
            undo.callback(setattr, owner, attribute, original)
        setattr(owner, attribute, replacement)


def either(real: Callable[..., Any], fake: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that calls `fake` in a simulation, and `real` elsewhere."""

    @wraps(real, updated=())
    def replacement(*args: object, **options: object) -> object:
        return (real if simulating() is None else fake)(*args, **options)

    return replacement


def refusing(
    real: Callable[..., Any], what: str, *, unless_logging: bool = False
) -> Callable[..., Any]:
    """Return a function that fails a simulation, and calls `real` elsewhere."""

    def refuse(*args: object, **options: object) -> object:
        assert here.loop is not None
        if not (unless_logging and is_logging_or_importing()):
            here.loop.refuse(what)
        return real(*args, **options)

    return either(real, refuse)


def numbered(owner: type) -> list[Patch]:
    """Hash a class's new instances by a serial number, so that a set of them has a fixed order."""
    initialize = owner.__init__  # type: ignore[misc]

    def init(self: object, *args: object, **options: object) -> None:
        if (loop := simulating()) is not None:
            vars(self)["_serial_number"] = next(loop.serial_numbers)
        initialize(self, *args, **options)

    def serial_number(self: object) -> int:
        return vars(self).get("_serial_number") or object.__hash__(self)

    return [(owner, "__init__", init), (owner, "__hash__", serial_number)]
