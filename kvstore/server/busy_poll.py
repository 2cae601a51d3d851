"""Keeps the loop from sleeping while linearizable reads follow each other closely.

A lone read wakes four processes in a row, this one twice. Where the processors are idle, waking
takes longer than the work. docs/decisions/reads.md has the figures.
"""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from kvstore.base import system_calls
from kvstore.base.clock import Clock
from kvstore.member.ports import Scheduler

ROUNDS_IN_A_ROW: Final = 8
"""Fewer rounds may follow each other closely by chance."""
_YIELD_S_MAX: Final = 0.0005
"""If others keep the processor for longer, the machine is busy."""
_BACKOFF_FACTOR: Final = 20
"""The rest is so many times as long as they kept it."""
_BACKOFF_S_MAX: Final = 1.0
_BACKOFF_CREDIT_S: Final = 0.2
"""So much rest is left out after a quiet while: even idle machines stall now and then."""
_PROCESSORS_MIN: Final = 2
_CONTAINER_LIMIT: Final = Path("/sys/fs/cgroup/cpu.max")
"""The processor time that a container may use (or `max`), and the period in which it may."""


class BusyPoller:
    """Lets the loop look for news again and again, in place of waiting for it.

    It uses only processor time that nobody else wants: between two looks it offers its processor
    to others, and if they keep that for long, it rests.
    """

    def __init__(
        self,
        duration_s: float,
        *,
        clock: Clock,
        scheduler: Scheduler,
        yield_cpu: Callable[[], None] = system_calls.yield_processor,
    ) -> None:
        """Stay awake for `duration_s` after each round, while rounds are at most that far apart."""
        self._duration_s = duration_s
        self._monotonic = clock.monotonic
        self._soon = scheduler.soon
        self._yield_cpu = yield_cpu
        self._in_a_row = 0
        self._poll_until = self._backoff_until = -float("inf")
        self._is_polling = False

    def round_confirmed(self) -> None:
        """Note that a round of reads was confirmed."""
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
        """Give the loop something to do: then it looks at its sockets, and does not wait."""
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
        # A process that sleeps gets a busy processor as soon as it has news. This one had to wait.
        self._is_polling = False
        since = max(self._backoff_until, now - _BACKOFF_CREDIT_S)
        self._backoff_until = since + min(_BACKOFF_FACTOR * yielded_s, _BACKOFF_S_MAX)


def has_processor_to_spare() -> bool:
    """Whether this process may use two processors, all of the time.

    With less, staying awake would take time from its other threads, or use up its container's.
    """
    if sys.platform != "linux" or system_calls.usable_processors() < _PROCESSORS_MIN:
        return False
    try:
        allowed, _, period = _CONTAINER_LIMIT.read_text().partition(" ")
    except OSError:  # this is no container
        return True
    return not allowed.isdecimal() or int(allowed) >= _PROCESSORS_MIN * int(period)
