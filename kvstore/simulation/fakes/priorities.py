"""Schedules the threads of a process by priorities: probabilistic concurrency testing (PCT).

Many races need one thread to stay behind while another takes many steps, which random switches make
exponentially unlikely. Here each thread has a random priority, the highest runnable one runs, and
at a few random change points the running thread drops to the lowest.

Two things differ from PCT on a CPU-bound program. The other threads mostly wait for the network, so
a demoted thread also sits out a few round trips. And a run is a series of short bursts of unknown
length, so each second has change points of its own.
"""

import math
from collections import deque
from collections.abc import Callable
from random import Random
from typing import Protocol

from kvstore.simulation.fakes.frames import users_step

PRIORITIES_SEED_MIN = 10_000_000
"""Recorded plans with lower seeds keep their schedule."""
_CHANGE_CHANCES = (0.1, 0.25, 0.4)
_CHANGES_PER_SECOND = (1, 1, 2)
_TIME_SLICE_STEPS = 30
_DEMOTIONS_S = (0.005, 0.03, 0.2, 0.2, 0.2)
"""As on a busy host. A thread that watches a deadline must not be late by much."""


def has_priorities(seed: int) -> bool:
    """Whether a seed schedules by priorities. Every fourth switches threads at random instead."""
    return seed >= PRIORITIES_SEED_MIN and seed % 4 != 0


class Thread(Protocol):
    """What the scheduler needs of a `SimThread`."""

    due_at: float

    def sit_out(self, duration_s: float) -> None: ...
    def give_way(self) -> None: ...


class Priorities:
    """The scheduler of one process."""

    def __init__(self, rng: Random, now: Callable[[], float]) -> None:
        self._rng = rng
        self._now = now
        self._chance = rng.choice(_CHANGE_CHANCES)
        self._priorities: dict[Thread, float] = {}
        self._steps = 0
        """How many locks were taken since a thread last waited."""
        self._outranked: set[Thread] = set()
        self._positions: dict[Thread, object] = {}
        """Where each thread last was in the user's code, if it runs any."""
        self._changes: deque[float] = deque([-math.inf] * rng.choice(_CHANGES_PER_SECOND))
        """The times of the latest change points."""

    def add(self, thread: Thread) -> None:
        """Give a new thread its priority."""
        self._priorities[thread] = self._rng.random()

    def remove(self, thread: Thread) -> None:
        """Forget a thread that has ended."""
        del self._priorities[thread]
        self._positions.pop(thread, None)

    def take_turn(self, thread: Thread, *, has_waited: bool) -> None:
        """Block the calling thread until it is the one to run."""
        self._steps = 0 if has_waited else self._steps + 1
        if self._steps > _TIME_SLICE_STEPS:  # it may be polling for what another has to do
            self._steps = 0
            self._demote(thread)
            thread.give_way()
        if len(self._priorities) == 1:
            return
        if self._is_change_point(thread, has_waited=has_waited):
            self._changes.popleft()
            self._changes.append(self._now())
            self._demote(thread)
            thread.sit_out(self._rng.choice(_DEMOTIONS_S))
        self._outranked.add(thread)
        try:
            while self._is_outranked(thread):
                thread.give_way()
        finally:
            self._outranked.remove(thread)

    def _demote(self, thread: Thread) -> None:
        self._priorities[thread] = min(self._priorities.values()) - 1

    def _is_change_point(self, thread: Thread, *, has_waited: bool) -> bool:
        if (position := users_step()) is None:
            return False
        # One call of a client takes many locks, which would use up the change points.
        is_step = has_waited or position != self._positions.get(thread)
        self._positions[thread] = position
        has_rival = len(self._positions) > 1
        may_change = has_rival and self._now() - self._changes[0] >= 1
        return is_step and may_change and self._rng.random() < self._chance

    def _is_outranked(self, thread: Thread) -> bool:
        own, now = self._priorities[thread], self._now()
        return any(
            priority > own and (other.due_at <= now or other in self._outranked)
            for other, priority in self._priorities.items()
        )
