"""Runs the plans of an `Explorer` until one fails or the budget is spent."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from random import Random

from kvstore.base.errors import OutcomeUnknown, Unavailable
from kvstore.simulation.coverage import Coverage
from kvstore.simulation.exploration import Explorer
from kvstore.simulation.faults import Fault, Plan
from kvstore.simulation.planning import Durations
from kvstore.simulation.world import Run

_RUNS_PER_SEED_MAX = 5
_EVENTS_PER_SEED = 6250
"""About 0.25 CPU-seconds. Counting events instead keeps a search the same on any machine."""
_EVENTS_PER_START = 600
"""What starting and stopping a world costs."""
_OUTAGE_S = 12.0
"""A program is expected to ride out an outage as long as this."""
_AFTERMATH_S = 5.0


@dataclass(slots=True)
class Campaign:
    """The options of a test's search, and what it has covered."""

    faults: Fault
    max_faults: int
    max_duration: float | None
    coverage: Coverage = field(default_factory=Coverage)

    def search(self, run: Callable[[Plan], Run], calm: Run, seeds: int, rng: Random) -> Run | None:
        """Return a failed run, or None after `seeds` runs, or more of them if they are cheap."""
        explorer, events = self._explorer(calm, rng), 0
        # The first run has no faults.
        for count in range(seeds * _RUNS_PER_SEED_MAX):
            if count > seeds and events >= seeds * _EVENTS_PER_SEED:
                break
            result = self.judged(run, explorer.next_plan())
            if result.error is not None:
                return result
            events += result.events + _EVENTS_PER_START
            explorer.learn(result)
        return None

    def probe(self, run: Callable[[Plan], Run], calm: Run, runs: int, rng: Random) -> Run | None:
        """Return a failed run, or None after a few, all of which have faults."""
        explorer = self._explorer(calm, rng)
        explorer.learn(calm)
        for _ in range(runs):
            if (result := self.judged(run, explorer.next_plan())).error is not None:
                return result
            explorer.learn(result)
        return None

    def _explorer(self, calm: Run, rng: Random) -> Explorer:
        return Explorer(calm, self.faults, self.max_faults, Durations(self.max_duration), rng)

    def allows(self, plan: Plan) -> bool:
        """Whether a plan that failed earlier is within the options."""
        return len(plan.faults) <= self.max_faults and all(
            fault.kind in self.faults and fault.duration_s <= (self.max_duration or math.inf)
            for fault in plan.faults
        )

    def judged(self, run: Callable[[Plan], Run], plan: Plan) -> Run:
        """Run a plan. Giving up during a long outage is no failure, unless the test asks for it.

        Any deadline can be outlasted, so a test that has one could not pass otherwise.
        """
        result = run(plan)
        if self.max_duration is None and _gave_up(result):
            faults = result.plan.faults
            brief = tuple(replace(f, duration_s=min(f.duration_s, _OUTAGE_S)) for f in faults)
            self.coverage.given_up.append(result.plan)
            result = run(Plan(plan.seed, brief))
        self.coverage.add(result)
        return result


def _gave_up(run: Run) -> bool:
    """Whether a timeout ended the run during a long fault, or just after it."""
    if not _is_timeout(run.error) or run.virtual_s > run.healed_at_s + _AFTERMATH_S:
        return False
    return any(
        run.virtual_s <= trigger.at_s + fault.delay_s + fault.duration_s + _AFTERMATH_S
        for fault in run.plan.faults
        if fault.duration_s > _OUTAGE_S and fault.kind not in Fault.CLOCKS
        for trigger in (*run.triggers, *run.renewals)
        if trigger.begins(fault)
    )


def _is_timeout(error: BaseException | None) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return all(map(_is_timeout, error.exceptions))
    return isinstance(error, Unavailable | OutcomeUnknown | TimeoutError)
