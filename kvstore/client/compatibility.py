"""What programs that were written for earlier releases need from the client's classes."""

import sys
import warnings
from collections.abc import Callable
from types import FrameType
from typing import Any, Generic, TypeVar

Value = TypeVar("Value")
_OWN_PACKAGES = ("kvstore.client.", "kvstore.testing.")


class Overridable(Generic[Value]):
    """A computed attribute that, unlike a property, gives way to one that a subclass assigns.

    Version 0.1 left these names to subclasses, so the client's own code must not read them.
    """

    def __init__(self, compute: Callable[[Any], Value]) -> None:
        self._compute = compute
        self._name = compute.__name__
        self.__doc__ = compute.__doc__

    def __get__(self, instance: object, owner: type | None = None) -> Value:
        """Return the assigned value, or else the current one."""
        if instance is None:
            return self  # type: ignore[return-value]
        assigned: dict[str, Value] = vars(instance)
        return assigned[self._name] if self._name in assigned else self._compute(instance)

    def __set__(self, instance: object, value: Value) -> None:
        """Keep `value`. Outside of a subclass, the caller probably expects it to take effect."""
        if type(instance).__module__.startswith(_OWN_PACKAGES):
            advice = "use the constructor, within() or namespace()"
            warn_caller(RuntimeWarning(f"assigning {self._name} has no effect on calls: {advice}"))
        vars(instance)[self._name] = value


def is_simulated() -> bool:
    """Whether the caller runs in `kvstore.simulation`, which replaces this function.

    Recorded plans count requests, and depend on the order of threads. So the client keeps both as
    they were in version 0.3.0 there.
    """
    return False


def warn_caller(warning: Warning) -> None:
    """Issue a warning for the line outside of the library that made the call."""
    frame: FrameType | None = sys._getframe()  # noqa: SLF001  # documented
    level = 1
    while frame is not None and frame.f_globals.get("__name__", "").startswith(_OWN_PACKAGES):
        frame, level = frame.f_back, level + 1
    warnings.warn(warning, stacklevel=level)


def log_warning(message: str) -> None:
    """Warn of a problem outside of the program. Unless logging is configured, it goes to stderr."""
    import logging  # noqa: PLC0415  # slow to load

    logging.getLogger("kvstore.client").warning("%s", message)
