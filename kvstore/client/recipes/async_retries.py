"""Backoff between the attempts of a recipe."""

from typing import Final

from kvstore.base.clock import Clock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import OutcomeUnknown, RpcError, TooManyRequests, Unavailable
from kvstore.client.async_runtime import sleep
from kvstore.client.errors import Failed
from kvstore.client.recipes.queueing import Deadline

TIMEOUT_S: Final = 30.0
"""The default: long enough to fail over from a member that has stopped responding."""
TRANSIENT: Final = (Unavailable, OutcomeUnknown, TooManyRequests)
_PAUSE_S_MIN: Final = 0.001
_PAUSE_S_MAX: Final = 1.0
_DOUBLINGS_MAX: Final = 10
_JITTER_BITS: Final = 16
_entropy: Final = SystemEntropy()


class AsyncRetries:
    """Exponential backoff with full jitter, for `timeout` seconds from now.

    Its unit is the duration of the failed attempt, which is about how long a competitor needs.
    """

    def __init__(self, clock: Clock, timeout: float | None) -> None:
        self.deadline = Deadline(clock, timeout)
        self.failures = 0
        self._clock = clock
        self._attempt_began = clock.monotonic()

    def next_pause_s(self) -> float:
        """Record a failed attempt, and return how long to wait before the next."""
        self.failures += 1
        now = self._clock.monotonic()
        unit_s = max(now - self._attempt_began, _PAUSE_S_MIN)
        window_s = min(unit_s * 2.0 ** min(self.failures, _DOUBLINGS_MAX), _PAUSE_S_MAX)
        # Forked workers would all draw the same `fraction`.
        pause_s = window_s * _entropy.bits(_JITTER_BITS) / (1 << _JITTER_BITS)
        if (remaining_s := self.deadline.remaining_s) is not None:
            pause_s = min(pause_s, remaining_s)
        self._attempt_began = now + pause_s
        return pause_s

    async def pause(self) -> bool:
        """Wait before the next attempt. Return False instead if the time is up."""
        if self.deadline.has_passed:
            return False
        await sleep(self.next_pause_s())
        return True

    async def pause_after(self, error: RpcError) -> None:
        """Wait before the next attempt, after an error that left nothing of consequence behind.

        Raises:
            Unavailable: the time is up.
        """
        if not await self.pause():
            text = f"gave up after {self.deadline.timeout} s without any effect: {error}"
            raise Failed(Unavailable.code, text) from error
