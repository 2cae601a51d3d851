"""The `Clock` interface: code that needs the time takes one, so that tests can control it."""

import time
from typing import Protocol


class Clock(Protocol):
    """A source of monotonic and wall-clock time."""

    def monotonic(self) -> float:
        """Return seconds since an arbitrary start; never decreases."""
        ...

    def unix(self) -> float:
        """Return seconds since the Unix epoch; may jump."""
        ...


class SystemClock:
    """The operating system's clocks."""

    # No wrapper methods, since every request reads the clock several times.
    monotonic = staticmethod(time.monotonic)
    unix = staticmethod(time.time)
