"""One seed: its plan, its run, and which recipes met a fault."""

import traceback
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from random import Random
from unittest import mock

from kvstore.client.recipes import work_items
from kvstore.simulation import Fault, Plan, Run, World, simulate
from kvstore.simulation.planning import Durations, Planner
from kvstore.simulation.shrinking import origin, shrink
from tests.simulation.outcome import Outcome
from tests.simulation.recipes import coordination, shared_state
from tests.simulation.recipes.workload import Workload, play

RECIPES: tuple[type[Workload], ...] = (
    coordination.Lock,
    coordination.ReadWriteLock,
    coordination.Semaphore,
    coordination.Election,
    coordination.Gate,
    coordination.Barrier,
    shared_state.Transact,
    shared_state.Count,
    shared_state.Queue,
    shared_state.Cache,
)
_DURATION_S_MAX = 12.0
"""Beyond the leases and the client's timeout, but within the deadlines that the checks rely on."""
_LOST_SHARE_MAX = 0.2
"""The share of requests that are lost or delayed in the worst seeds."""


@dataclass(frozen=True)
class Scenario:
    """Some recipes in one world."""

    recipes: tuple[type[Workload], ...] = RECIPES
    workers: int = 3
    turns: int = 1

    def run(self, plan: Plan | int) -> tuple[Run, list[Workload]]:
        workloads: list[Workload] = []

        async def test(world: World) -> None:
            workloads.extend(recipe(world, self.turns) for recipe in self.recipes)
            await play(world, workloads, self.workers)

        # So that a few items reach the edges of the queue.
        with mock.patch.multiple(work_items, _FLOOR_LAG=0, _LOOKAHEAD=1):
            return simulate(test, plan), workloads

    def plan(self, seed: int) -> Plan:
        """Return a few faults of workers and of the cluster, and many of requests."""
        rng = Random(seed)
        return Plan(seed, tuple(f for planner in _planners(self) for f in planner.draw(rng)))

    def run_seed(self, seed: int) -> Outcome:
        run, workloads = self.run(self.plan(seed))
        outcome = _Outcome(seed, virtual_s=run.virtual_s, operations=len(run.triggers))
        outcome.counts.update(f"fault: {fault.kind.name}".lower() for fault in run.plan.faults)
        outcome.counts += _met(run, workloads)
        if run.error is not None:
            outcome.guarantee = type(run.error).__name__
            outcome.detail = f"{origin(run.error)}, with the plan '{run.plan}'"
        return outcome

    def trace_seed(self, seed: int) -> Outcome:
        """Run a seed, shrink it if it fails, and return it with its timeline."""
        run, _ = self.run(self.plan(seed))
        outcome = _Outcome(seed)
        if run.error is not None:
            run = shrink(run, lambda plan: self.run(plan)[0], cpu_s_max=120)
            assert run.error is not None
            outcome.guarantee = type(run.error).__name__
            outcome.detail = "".join([*traceback.format_exception(run.error), str(run.plan)])
        outcome.trace = [str(entry) for entry in run.timeline]
        return outcome


class _Outcome(Outcome):
    is_counted = True  # `_met` counts for each recipe


@cache
def _planners(scenario: Scenario) -> tuple[Planner, Planner]:
    calm, _ = scenario.run(0)
    lost_max = max(1, int(_LOST_SHARE_MAX * len(calm.triggers)))
    durations = Durations(_DURATION_S_MAX)
    others = Planner(calm, ~Fault.REQUESTS, 4, durations)
    return others, Planner(calm, Fault.REQUESTS, lost_max, durations)


def _met(run: Run, workloads: Sequence[Workload]) -> Counter[str]:
    """Count, for each recipe, its results and whether it met each class of faults."""
    faults = [entry for entry in run.timeline if entry.is_fault]
    actors = {entry.actor for entry in faults}
    lost = [e.request for e in run.timeline if e.request and "." in e.actor and e.actor in actors]
    counts: Counter[str] = Counter()
    for each in workloads:
        hit = {
            "its worker" if fault.actor == worker else "the cluster"
            for worker, began, ended in each.busy
            for fault in faults
            if began <= fault.at_s <= ended
            and (fault.actor in {worker, "cluster"} or fault.actor.startswith("m"))
        }
        if any(each.prefix in request for request in lost):
            hit.add("a request")
        counts.update(f"{each.name}: seeds with a fault of {what}" for what in hit)
        counts.update({f"{each.name}: {what}": count for what, count in each.counts.items()})
    return counts
