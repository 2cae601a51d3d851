"""Schedules the threads of a process by priorities: probabilistic concurrency testing (PCT).

Many races need one thread to stay behind while another takes many steps, which random switches make
exponentially unlikely. Here each thread has a random priority, the highest runnable one runs, and
at a few random change points the running thread drops to the lowest.

Two things differ from PCT on a CPU-bound program. The other threads mostly wait for the network, so
a demoted thread also sits out a few round trips. And a run is a series of short bursts of unknown
length, so each second has priorities and change points of its own.
"""

import math
from collections.abc import Callable
from random import Random
from typing import Protocol

from kvstore.simulation.fakes.frames import users_step

PRIORITIES_SEED_MIN = 10_000_000
"""Recorded plans with lower seeds keep their schedule."""
_CHANGE_CHANCES = (0.2, 0.35, 0.5)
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

    def __init__(self, seed: str, now: Callable[[], float]) -> None:
        self._seed = seed
        self._rng = Random(seed)
        self._now = now
        self._burst_began = -math.inf
        self._chance = 0.0
        self._changes_left = 0
        self._priorities: dict[Thread, float] = {}
        self._steps = 0
        """How many locks were taken since a thread last waited."""
        self._outranked: set[Thread] = set()
        self._positions: dict[Thread, object] = {}
        """Where each thread last was in the user's code, if it runs any."""

    def add(self, thread: Thread) -> None:
        """Give a thread a random priority."""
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
        if self._now() >= self._burst_began + 1:
            self._begin_burst()
        if self._is_change_point(thread, has_waited=has_waited):
            self._changes_left -= 1
            self._demote(thread)
            thread.sit_out(self._rng.choice(_DEMOTIONS_S))
        self._outranked.add(thread)
        try:
            while self._is_outranked(thread):
                thread.give_way()
        finally:
            self._outranked.remove(thread)

    def _begin_burst(self) -> None:
        # By the time, so that the many plans that share a seed try different orders after a fault.
        self._burst_began = self._now()
        self._rng.seed(f"{self._seed}/{self._burst_began:.1f}")
        self._chance = self._rng.choice(_CHANGE_CHANCES)
        self._changes_left = self._rng.choice(_CHANGES_PER_SECOND)
        for thread in self._priorities:
            self.add(thread)

    def _demote(self, thread: Thread) -> None:
        self._priorities[thread] = min(self._priorities.values()) - 1

    def _is_change_point(self, thread: Thread, *, has_waited: bool) -> bool:
        if (position := users_step()) is None:
            return False
        # One call of a client takes many locks, which would use up the change points.
        is_step = has_waited or position != self._positions.get(thread)
        self._positions[thread] = position
        has_rival = len(self._positions) > 1
        may_change = has_rival and self._changes_left > 0
        chance = self._chance / 2 if has_waited else self._chance  # a request waits several times
        return is_step and may_change and self._rng.random() < chance

    def _is_outranked(self, thread: Thread) -> bool:
        own, now = self._priorities[thread], self._now()
        return any(
            priority > own and (other.due_at <= now or other in self._outranked)
            for other, priority in self._priorities.items()
        )
