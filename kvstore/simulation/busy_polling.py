"""Notices a worker that polls the store without a pause, for a change that does not come.

It would reach the time limit only after some 75,000 requests, which take minutes of CPU time.
"""

from kvstore.simulation.triggers import Trigger
from kvstore.simulation.watchdog import STUCK_VARIABLE, stuck_limit_s

_REQUESTS_PER_CPU_S = 500
"""Counting requests instead of CPU time ends each replay at the same point."""
_INTERVAL_S_MAX = 0.05
"""About the longest round trip."""


class BusyPolling:
    """Counts the repetitions of each request while nothing changes."""

    def __init__(self) -> None:
        self._limit = stuck_limit_s() * _REQUESTS_PER_CPU_S
        self._repeats: dict[tuple[int, bytes], tuple[int, float]] = {}
        """By worker and request: how often it came, and when first."""
        self._revision = 0

    def reset(self) -> None:
        """Count anew, because there is a reason to wait."""
        self._repeats.clear()

    def complaint(self, trigger: Trigger, request: bytes, revision: int, wait_s: float) -> str:
        """Count a request. Return a message if it repeats too often, for more than `wait_s`."""
        if revision != self._revision:
            self._revision = revision
            self.reset()
        count, since_s = self._repeats.get((trigger.worker, request), (0, trigger.at_s))
        self._repeats[trigger.worker, request] = (count := count + 1), since_s
        if count < self._limit or not wait_s < trigger.at_s - since_s < count * _INTERVAL_S_MAX:
            return ""
        return (
            f"has sent the same request {count} times without a pause, and the store has not"
            f" changed since {since_s:.3f}: {trigger.site}. If it is a busy loop, sleep in it or"
            f" use a watch; if it has that much to do, raise {STUCK_VARIABLE}"
        )
