"""Chooses the next plan of a search from what the earlier runs have reached.

A target is a call site together with the kind of response that it got. Each target keeps a few of
the simplest plans that reach it. Most plans extend one of those: with the same seed and the same
faults the run is the same up to that request, so the new fault hits it for certain, even in code
that only runs after other faults. Targets, and the kinds of faults at each, take turns.
"""

import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field, replace
from random import Random

from kvstore.simulation.call_sites import CallSite
from kvstore.simulation.dozing import DOZING_SEED_MIN
from kvstore.simulation.faults import Fault, Plan, PlannedFault
from kvstore.simulation.planning import Durations, Moment, Planner, moments
from kvstore.simulation.world import Run

_SEED_END = 10_000_000
_ROUTES_MAX = 24
_SHARES = (68, 17, 15)
"""Of extensions, sweeps and blind plans."""
_SWEPT = {Fault.DELAY_REQUEST: 3, Fault.LOSE_RESPONSE: 2, Fault.KILL_WORKER: 1}
_SWEPT_MAX = 3
_INTERVAL_S = 0.3
_TIME_WEIGHT = 10
"""Shared among intervals by their length: a fault in the middle of long work is a likely one."""
_UNRIVALED = 0.1
"""The weight of a moment after which no other worker sends anything."""
_CALM_SHARE = 0.03
"""Of runs without faults, which supply other schedules to extend."""
_COMPANIONS = (0, 0, 0, 1, 1, 2)


@dataclass(frozen=True, slots=True)
class _Route:
    """A plan that leads to a request, and has no fault after it."""

    plan: Plan
    moment: Moment
    is_hit: bool
    """Whether a fault began at the request, in the run that showed this route."""


@dataclass(slots=True)
class _Target:
    is_interval: bool
    """Whether it is the time after the request, in which the worker acts on the response."""
    routes: list[_Route] = field(default_factory=list)
    """They have equally many faults."""
    seen: int = 0
    time_share: float = 0.0
    """Of an interval: how much of their time the workers spend in it, without faults."""
    tries: Counter[Fault] = field(default_factory=Counter)


class Explorer:
    """The state of one search. The same RNG and the same runs give the same plans."""

    def __init__(
        self, calm: Run, faults: Fault, max_faults: int, durations: Durations, rng: Random
    ) -> None:
        self._planner = Planner(calm, faults, max_faults, durations)
        self._max_faults = max_faults
        self._rng = rng
        self._targets: dict[tuple[CallSite, bool, bool], _Target] = {}

    def learn(self, run: Run) -> None:
        """Keep the ways in which a run has reached its call sites."""
        self._planner.learn(run)
        before: set[PlannedFault] = {fault for fault in run.plan.faults if not fault.request}
        routes: dict[tuple[CallSite, bool], dict[int, list[_Route]]] = {}
        plan = _only(run.plan, before)
        for moment in (reached := moments(run)):
            trigger = moment.trigger
            by_worker = routes.setdefault((trigger.site, trigger.is_negative), {})
            own = by_worker.setdefault(trigger.worker, [])
            begun = {fault for fault in run.plan.faults if trigger.begins(fault)}
            if not own or own[0].plan is plan:
                own.append(_Route(plan, moment, bool(begun)))
            if begun:
                before |= begun
                plan = _only(run.plan, before)
        for key, by_worker in routes.items():
            for own in by_worker.values():
                # The first and the last turn of a loop differ from the others.
                for route in (own[0], self._rng.choice(own), self._rng.choice(own), own[-1]):
                    self._keep(key, route, is_interval=False)
                    if route.moment.quiet_s > _INTERVAL_S and not route.moment.trigger.is_renewal:
                        self._keep(key, route, is_interval=True)
        if not run.plan.faults:
            self._share_time(reached)

    def next_plan(self) -> Plan:
        """Return the plan to run next."""
        rng = self._rng
        seed = rng.randrange(DOZING_SEED_MIN, _SEED_END)
        if not self._planner.kinds or not self._targets or rng.random() < _CALM_SHARE:
            return Plan(seed)
        [draw] = rng.choices((self._extension, self._sweep, self._blind), _SHARES)
        return draw(seed)

    def _share_time(self, calm: list[Moment]) -> None:
        requests = [moment for moment in calm if not moment.trigger.is_renewal]
        total_s = sum(moment.quiet_s for moment in requests)
        spent_s: defaultdict[tuple[CallSite, bool, bool], float] = defaultdict(float)
        for moment in requests:
            spent_s[moment.trigger.site, moment.trigger.is_negative, True] += moment.quiet_s
        for key, seconds in spent_s.items():
            if key in self._targets:
                self._targets[key].time_share = seconds / total_s

    def _blind(self, seed: int) -> Plan:
        """Return many faults anywhere, which find what no call site hints at."""
        return Plan(seed, self._planner.draw(self._rng))

    def _extension(self, _: int) -> Plan:
        """Return a plan that reaches a target, with a fault there, and maybe some around it."""
        rng = self._rng
        has_timed_kinds = any(kind not in Fault.REQUESTS for kind in self._planner.kinds)
        targets = [t for t in self._targets.values() if has_timed_kinds or not t.is_interval]
        target = min(targets, key=self._turn)
        kind = min(self._planner.kinds, key=lambda kind: self._turn_of(kind, target))
        target.tries[kind] += 1
        weights = [_UNRIVALED + route.moment.rivalry for route in target.routes]
        [route] = rng.choices(target.routes, None if kind in Fault.REQUESTS else weights)
        fault = self._planner.at(route.moment, kind, rng)
        if fault.request and kind not in Fault.REQUESTS:
            # Early rather than late: the interval may end with a wait for the other workers.
            later_s = round(0.1 + rng.random() ** 2 * (route.moment.quiet_s - 0.1), 2)
            delay_s = later_s if target.is_interval else min(fault.delay_s, 0.02)
            fault = replace(fault, delay_s=float(f"{delay_s:.4g}"))
        # Alone, a fault of a member shows less often.
        count = rng.choice((0, 1, 2, 2) if kind in Fault.MEMBERS else _COMPANIONS)
        added = [fault, *(self._planner.accompany(fault, route.moment, rng) for _ in range(count))]
        return Plan(route.plan.seed, (*route.plan.faults, *added)[: self._max_faults])

    def _sweep(self, seed: int) -> Plan:
        """Return faults at several writes. They hardly disturb each other, so they share a run."""
        rng = self._rng
        writes = [
            target
            for target in self._targets.values()
            if target.routes[0].moment.trigger.changes_keys and not target.is_interval
        ]
        if not writes or not (kinds := [k for k in self._planner.kinds if k in _SWEPT]):
            return self._blind(seed)
        first = rng.choice(rng.choice(writes).routes).plan
        plan = first if first.faults else Plan(seed)
        reachable = [
            route
            for target in writes
            if (route := rng.choice(target.routes)).plan.faults in ((), first.faults)
        ]
        count = min(len(reachable), _SWEPT_MAX, self._max_faults - len(plan.faults))
        aimed = []
        for moment in (route.moment for route in rng.sample(reachable, count)):
            [kind] = rng.choices(kinds, [_SWEPT[kind] for kind in kinds])
            fault = replace(self._planner.at(moment, kind, rng), request=moment.occurrence)
            aimed.append((moment.trigger.site, fault))
        return replace(plan, aimed=tuple(aimed))

    def _turn_of(self, kind: Fault, target: _Target) -> float:
        if target.is_interval and kind in Fault.REQUESTS:
            return math.inf
        weight = self._planner.weight(kind, target.routes[0].moment.trigger)
        if target.is_interval and kind in Fault.CLUSTER:
            weight /= 3  # much the same as at the next request
        return (target.tries[kind] + self._rng.random()) / weight

    def _turn(self, target: _Target) -> float:
        route = target.routes[0]
        # Faults reach many call sites in ways that differ little, such as a cleanup after an error.
        weight = route.moment.weight / (1 + len(route.plan.faults) / 2)
        weight += _TIME_WEIGHT * target.time_share
        return (target.tries.total() + self._rng.random()) / weight

    def _keep(self, key: tuple[CallSite, bool], route: _Route, *, is_interval: bool) -> None:
        """Keep a uniform sample of the routes with the fewest faults."""
        # An interval that a fault has caused is no time in which the worker acts.
        if len(route.plan.faults) >= self._max_faults or (is_interval and route.is_hit):
            return
        target = self._targets.setdefault((*key, is_interval), _Target(is_interval))
        fewest = len(target.routes[0].plan.faults) if target.routes else self._max_faults
        if len(route.plan.faults) < fewest:
            target.routes, target.seen = [], 0
        elif len(route.plan.faults) > fewest:
            return
        target.seen += 1
        if len(target.routes) < _ROUTES_MAX:
            target.routes.append(route)
        elif (slot := self._rng.randrange(target.seen)) < _ROUTES_MAX:
            target.routes[slot] = route


def _only(plan: Plan, faults: set[PlannedFault]) -> Plan:
    return Plan(plan.seed, tuple(fault for fault in plan.faults if fault in faults))
