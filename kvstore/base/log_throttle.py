"""Keeps a problem that each retry finds again from flooding the log."""

from collections.abc import Hashable
from typing import Final

from kvstore.base.clock import Clock

INTERVAL_S: Final = 30.0
PROBLEMS_MAX: Final = 100
"""Peers choose part of a problem's text, so only this many are remembered."""


class LogThrottle:
    """Admits each problem once in `INTERVAL_S`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._logged_at: dict[Hashable, float] = {}
        """Oldest first."""

    def admits(self, problem: Hashable) -> bool:
        """Return whether to log `problem` now."""
        now, last = self._clock.monotonic(), self._logged_at.get(problem)
        if last is not None and now - last < INTERVAL_S:
            return False
        self._logged_at.pop(problem, None)
        self._logged_at[problem] = now
        if len(self._logged_at) > PROBLEMS_MAX:
            del self._logged_at[next(iter(self._logged_at))]
        return True
