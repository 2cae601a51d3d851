"""Searches for faults within each example of `@given`, so that data and faults shrink together.

Once an example has failed, Hypothesis tries simpler ones. Each of them first gets the plan that
failed last, with its faults moved to the same call sites, so a bug need not be found anew.
"""

import os
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random

from kvstore.simulation import coverage, hypothesis_hooks
from kvstore.simulation.campaign import Campaign
from kvstore.simulation.dozing import DOZING_SEED_MIN
from kvstore.simulation.errors import SimulationFailed
from kvstore.simulation.faults import Plan
from kvstore.simulation.shrinking import moved, shrink
from kvstore.simulation.verdicts import raise_if_failed, raise_if_no_verdict, run_calmly
from kvstore.simulation.world import Run

_RUNS_WHILE_SHRINKING = 2
_FIRST_SHARE = 3
"""The examples get 1/3, 1/4, 1/5, ... of the seeds, because there may be only a few of them."""


class ExampleSearch:
    """What the examples of one test have in common."""

    def __init__(self, name: str, campaign: Campaign, number: int) -> None:
        self.pytest_name = os.environ.get("PYTEST_CURRENT_TEST")
        self.is_over = False
        self._name = name
        self._campaign = campaign
        self._number = number
        self._examples = 0
        self._saved = hypothesis_hooks.SavedPlans(name)
        self._last: Run | None = None
        self._plans: dict[str, Plan] = {}
        """For each example that has failed, because Hypothesis expects it to fail again."""

    def check(self, example: str, run: Callable[..., Run], seeds: int) -> None:
        """Search within one example.

        Raises:
            SimulationFailed: a run fails.
        """
        __tracebackhide__ = True
        try:
            with hypothesis_hooks.untraced():
                self._check(example, run, seeds)
        except SimulationFailed as failure:
            self.is_over = hypothesis_hooks.is_final()
            self._campaign.coverage.has_failed = True
            # From one line, or Hypothesis would take failures with and without faults for two bugs.
            raise SimulationFailed(str(failure), failure.plan) from failure.__cause__

    def _check(self, example: str, run: Callable[..., Run], seeds: int) -> None:
        __tracebackhide__ = True
        self._examples += 1
        failed = self._recheck(example, run) or self._search(run, seeds)
        if failed is None:
            coverage.announce(f"{self._name} passed", self._campaign.coverage)
            return
        raise_if_no_verdict(failed)
        is_final = hypothesis_hooks.is_final()
        if self._last is None or is_final:
            failed = shrink(failed, run)
        self._last, self._plans[example] = failed, failed.plan
        if not is_final:
            raise SimulationFailed(repr(failed.error), failed.plan) from failed.error
        self._saved.replace(failed.plan)
        raise_if_failed(failed, run)

    def _recheck(self, example: str, run: Callable[..., Run]) -> Run | None:
        """Return a failed run of a plan that has failed before, if there is one."""
        for plan in self._known_plans(example):
            if (result := self._campaign.judged(run, plan)).error is not None:
                return result
            if self._last is not None and plan == self._last.plan:
                for variant in moved(self._last, replace(result, plan=plan)):
                    if (result := self._campaign.judged(run, variant)).error is not None:
                        return result
        return None

    def _search(self, run: Callable[..., Run], seeds: int) -> Run | None:
        __tracebackhide__ = True
        is_first = self._examples == 1
        seed = DOZING_SEED_MIN + self._examples
        calm = run_calmly(run, needs_requests=False) if is_first else run(seed)
        self._campaign.coverage.shared_state += calm.shared_state
        if calm.error is not None:
            return calm
        if self._campaign.faults and all(trigger.is_refused for trigger in calm.triggers):
            hypothesis_hooks.module().reject()  # it has checked nothing
        runs = min(seeds, max(1, seeds // (self._examples - 1 + _FIRST_SHARE)))
        if self._last is not None:
            runs = min(runs, _RUNS_WHILE_SHRINKING)
        rng = Random(f"{self._number}/{self._examples}/{calm.digest}")
        return self._campaign.probe(run, calm, runs, rng)

    def _known_plans(self, example: str) -> Iterator[Plan]:
        if example in self._plans:
            yield self._plans[example]
        elif self._last is not None:
            yield self._last.plan
        elif self._examples <= _FIRST_SHARE:  # Hypothesis begins with the examples that it saved
            yield from filter(self._campaign.allows, self._saved)
