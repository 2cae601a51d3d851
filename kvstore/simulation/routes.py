"""What a search learns from a run: the plan that leads to each request, and its circumstances."""

import math
from bisect import bisect
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass
from random import Random
from typing import Generic, TypeVar

from kvstore.simulation.faults import Plan
from kvstore.simulation.planning import Moment, moments
from kvstore.simulation.timeline import Kind
from kvstore.simulation.world import Run

Item = TypeVar("Item")

_SAMPLE_MAX = 24


@dataclass(frozen=True, slots=True)
class Route:
    """A plan that leads to a request, and has no fault after it."""

    plan: Plan
    moment: Moment
    is_hit: bool
    """Whether a fault began at the request, in the run that showed this route."""


class Sample(Generic[Item]):
    """A uniform sample of the offered items that need the fewest faults."""

    def __init__(self) -> None:
        self.items: list[Item] = []
        self.faults = math.inf
        self._seen = 0

    def offer(self, item: Item, faults: int, rng: Random) -> None:
        """Keep the item, or not."""
        if faults > self.faults:
            return
        if faults < self.faults:
            self.items, self.faults, self._seen = [], faults, 0
        self._seen += 1
        if len(self.items) < _SAMPLE_MAX:
            self.items.append(item)
        elif (slot := rng.randrange(self._seen)) < _SAMPLE_MAX:
            self.items[slot] = item


def routes_of(run: Run) -> Iterator[Route]:
    """Yield the route to each request and renewal, in order."""
    seed, faults = run.plan.seed, run.plan.faults
    plan = Plan(seed, tuple(fault for fault in faults if not fault.request))
    for moment in moments(run):
        begun = tuple(filter(moment.trigger.begins, faults))
        yield Route(plan, moment, bool(begun))
        if begun:
            plan = Plan(seed, tuple(fault for fault in faults if fault in plan.faults + begun))


def expiries_s(run: Run) -> list[float]:
    """Return the times at which leases with keys expired."""
    return [each.at_s for each in run.timeline if each.kind is Kind.EXPIRY and each.result]


def situations(run: Run, routes: Sequence[Route]) -> Iterator[tuple[Hashable, Route]]:
    """Yield what sets each request apart from others of its call site.

    A takeover or a retry runs the same lines as the ordinary case. It differs in the worker's
    previous step, in the last change of the store, or in that a lease has expired.
    """
    expired_s = expiries_s(run)
    steps: dict[int, Hashable] = {}
    last_write = None
    for route in routes:
        trigger = route.moment.trigger
        if trigger.is_renewal:
            continue
        step = trigger.site, trigger.is_negative
        yield ("after its step", steps.get(trigger.worker), step), route
        steps[trigger.worker] = step
        if last_write is not None:
            is_own = last_write.worker == trigger.worker
            yield ("after a write", last_write.site, is_own, step), route
        if bisect(expired_s, trigger.at_s):
            was_hit = any(fault.target == trigger.worker for fault in route.plan.faults)
            yield ("after an expiry", was_hit, step), route
        if trigger.changes_keys and trigger.has_succeeded and not trigger.is_negative:
            last_write = trigger
