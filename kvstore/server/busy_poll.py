"""Busy polling between closely spaced linearizable reads (`--busy-poll`, off by default).

A single read needs four process wakeups in sequence, two of them in this process. On idle CPUs the
wakeups take longer than the work. See docs/internals/reads.md.
"""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from kvstore.base import system_calls
from kvstore.base.clock import Clock
from kvstore.member.interfaces import Scheduler

ROUNDS_IN_A_ROW: Final = 8
"""Fewer rounds may be close together by chance."""
_YIELD_S_MAX: Final = 0.0005
"""If yielding the CPU takes longer than this, the machine is busy."""
_BACKOFF_FACTOR: Final = 20
"""The backoff, as a multiple of the time that the yield took."""
_BACKOFF_S_MAX: Final = 1.0
_BACKOFF_CREDIT_S: Final = 0.2
"""The backoff that is waived after a quiet period: even idle machines stall occasionally."""
_PROCESSORS_MIN: Final = 2
_CONTAINER_LIMIT: Final = Path("/sys/fs/cgroup/cpu.max")
"""The cgroup's CPU quota (or `max`) and its period."""


class BusyPoller:
    """Keeps the event loop polling its sockets instead of blocking on them.

    It uses only idle CPU time: it yields the CPU between polls, and backs off if other processes
    use it.
    """

    def __init__(
        self,
        duration_s: float,
        *,
        clock: Clock,
        scheduler: Scheduler,
        yield_cpu: Callable[[], None] = system_calls.yield_processor,
    ) -> None:
        """Poll for `duration_s` after each round, while rounds are at most that far apart."""
        self._duration_s = duration_s
        self._monotonic = clock.monotonic
        self._soon = scheduler.soon
        self._yield_cpu = yield_cpu
        self._in_a_row = 0
        self._poll_until = self._backoff_until = -float("inf")
        self._is_polling = False

    def round_confirmed(self) -> None:
        """Record a confirmed ReadIndex round, and start polling after enough of them in a row."""
        now = self._monotonic()
        self._in_a_row = self._in_a_row + 1 if now < self._poll_until else 1
        self._poll_until = now + self._duration_s
        if (
            self._in_a_row >= ROUNDS_IN_A_ROW
            and not self._is_polling
            and now >= self._backoff_until
        ):
            self._is_polling = True
            self._soon(self._poll)

    def _poll(self) -> None:
        """Keep a callback scheduled, so that the event loop polls without blocking."""
        before = self._monotonic()
        self._is_polling = before < self._poll_until
        if not self._is_polling:
            return
        self._yield_cpu()
        now = self._monotonic()
        yielded_s = now - before
        if yielded_s <= _YIELD_S_MAX:
            self._soon(self._poll)
            return
        # On a busy CPU, the kernel runs a process that wakes up sooner than one that polls.
        self._is_polling = False
        since = max(self._backoff_until, now - _BACKOFF_CREDIT_S)
        self._backoff_until = since + min(_BACKOFF_FACTOR * yielded_s, _BACKOFF_S_MAX)


def has_processor_to_spare() -> bool:
    """Whether this process may use two full CPUs.

    With less, busy polling would starve its other threads or exhaust the container's quota.
    """
    if sys.platform != "linux" or system_calls.usable_processors() < _PROCESSORS_MIN:
        return False
    try:
        allowed, _, period = _CONTAINER_LIMIT.read_text().partition(" ")
    except OSError:  # not in a container
        return True
    return not allowed.isdecimal() or int(allowed) >= _PROCESSORS_MIN * int(period)
