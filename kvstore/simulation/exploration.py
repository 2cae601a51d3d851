"""Chooses the next plan of a search from what the earlier runs have reached.

A target is a call site together with the kind of response that it got. Each target keeps a few of
the simplest plans that reach it. Most plans extend one of those: with the same seed and the same
faults the run is the same up to that request, so the new fault hits it for certain, even in code
that only runs after other faults. Targets, and the kinds of faults at each, take turns.

Other plans tie a fault to what an earlier run has shown. They end one in a window, add a second in
a situation that only the first brings about, or hit one worker just as another writes.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field, replace
from random import Random

from kvstore.simulation.call_sites import CallSite
from kvstore.simulation.fakes.priorities import PRIORITIES_SEED_MIN
from kvstore.simulation.faults import Fault, Plan
from kvstore.simulation.planning import INTERVAL_S, Durations, Moment, Planner
from kvstore.simulation.routes import Route, Sample, routes_of, situations
from kvstore.simulation.windows import Windows
from kvstore.simulation.world import Run

_SEED_END = 100_000_000
_SHARES = (46, 10, 8, 19, 14, 3)
"""Of extensions, sweeps, blind plans, windows, second faults and faults of bystanders."""
_SWEPT = {Fault.DELAY_REQUEST: 3, Fault.LOSE_RESPONSE: 2, Fault.KILL_WORKER: 1}
_SWEPT_MAX = 3
_TIME_WEIGHT = 10
"""Shared among intervals by their length: a fault in the middle of long work is a likely one."""
_UNRIVALED = 0.1
"""The weight of a moment after which no other worker sends anything."""
_CALM_SHARE = 0.03
"""Of runs without faults, which supply other schedules to extend."""
_COMPANIONS = (0, 0, 0, 1, 1, 2)


@dataclass(slots=True)
class _Target:
    is_interval: bool
    """Whether it is the time after the request, in which the worker acts on the response."""
    sample: Sample[Route] = field(default_factory=Sample)
    time_share: float = 0.0
    """Of an interval: how much of their time the workers spend in it, without faults."""
    tries: Counter[Fault] = field(default_factory=Counter)

    @property
    def routes(self) -> list[Route]:
        return self.sample.items


class Explorer:
    """The state of one search. The same RNG and the same runs give the same plans."""

    def __init__(
        self, calm: Run, faults: Fault, max_faults: int, durations: Durations, rng: Random
    ) -> None:
        self._planner = Planner(calm, faults, max_faults, durations)
        self._max_faults = max_faults
        self._rng = rng
        self._targets: dict[tuple[CallSite, bool, bool], _Target] = {}
        self._situations: dict[Hashable, _Target] = defaultdict(lambda: _Target(is_interval=False))
        self._windows = Windows(self._planner, max_faults, rng)

    def learn(self, run: Run) -> None:
        """Keep the ways in which a run has reached its call sites."""
        self._planner.learn(run)
        reached = list(routes_of(run))
        self._windows.learn(run, reached)
        for situation, route in situations(run, reached):
            if (faults := len(route.plan.faults)) < self._max_faults:
                self._situations[situation].sample.offer(route, faults, self._rng)
        self._learn_targets(reached)
        if not run.plan.faults:
            self._share_time([route.moment for route in reached])

    def _learn_targets(self, reached: list[Route]) -> None:
        routes: dict[tuple[CallSite, bool], dict[int, list[Route]]] = {}
        for route in reached:
            trigger = route.moment.trigger
            by_worker = routes.setdefault((trigger.site, trigger.is_negative), {})
            own = by_worker.setdefault(trigger.worker, [])
            if not own or own[0].plan is route.plan:
                own.append(route)
        for key, by_worker in routes.items():
            for own in by_worker.values():
                # The first and the last turn of a loop differ from the others.
                for route in (own[0], self._rng.choice(own), self._rng.choice(own), own[-1]):
                    self._keep(key, route, is_interval=False)
                    if route.moment.quiet_s > INTERVAL_S and not route.moment.trigger.is_renewal:
                        self._keep(key, route, is_interval=True)

    def next_plan(self) -> Plan:
        """Return the plan to run next."""
        rng = self._rng
        seed = rng.randrange(PRIORITIES_SEED_MIN, _SEED_END)
        if not self._planner.kinds or not self._targets or rng.random() < _CALM_SHARE:
            return Plan(seed)
        draws: tuple[Callable[[], Plan | None], ...] = (
            self._extension,
            lambda: self._sweep(seed),
            lambda: self._blind(seed),
            self._windows.next_plan,
            self._second_fault,
            self._bystander,
        )
        [draw] = rng.choices(draws, _SHARES)
        return draw() or self._extension()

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

    def _extension(self) -> Plan:
        """Return a plan with a fault at the target whose turn it is."""
        has_timed_kinds = any(kind not in Fault.REQUESTS for kind in self._planner.kinds)
        targets = [t for t in self._targets.values() if has_timed_kinds or not t.is_interval]
        return self._hit(min(targets, key=self._turn), self._planner.kinds)

    def _second_fault(self) -> Plan | None:
        """Return a plan with a fault in a situation that has not occurred without faults."""
        targets = [target for target in self._situations.values() if target.sample.faults]
        # There are many situations, so they get only the kinds that no client hides.
        kinds = [kind for kind in self._planner.kinds if kind not in Fault.CLUSTER]
        return self._hit(min(targets, key=self._turn), kinds) if targets and kinds else None

    def _bystander(self) -> Plan | None:
        """Return a plan that hits a worker just before or after it can see another's write."""
        rng = self._rng
        kinds = [kind for kind in self._planner.kinds if kind in Fault.WORKERS]
        if not kinds or not (writes := self._writes()):
            return None
        route = rng.choice(rng.choice(writes).routes)
        trigger = route.moment.trigger
        if not (others := sorted({each.worker for each in route.moment.run} - {trigger.worker})):
            return None
        delay_s = round(rng.choice((0, 2)) * trigger.served_s, 2)
        fault = self._planner.at(route.moment, rng.choice(kinds), rng)
        fault = replace(fault, delay_s=delay_s, victim=rng.choice(others))
        return Plan(route.plan.seed, (*route.plan.faults, fault))

    def _writes(self) -> list[_Target]:
        return [
            target
            for target in self._targets.values()
            if target.routes[0].moment.trigger.changes_keys and not target.is_interval
        ]

    def _hit(self, target: _Target, kinds: list[Fault]) -> Plan:
        """Return a plan that reaches a target, with a fault there, and maybe some around it."""
        rng = self._rng
        kind = min(kinds, key=lambda kind: self._turn_of(kind, target))
        target.tries[kind] += 1
        weights = [_UNRIVALED + route.moment.rivalry for route in target.routes]
        [route] = rng.choices(target.routes, None if kind in Fault.REQUESTS else weights)
        if kind is Fault.PARTITION and (detour := self._planner.detour(route.moment, rng)):
            faults = (*route.plan.faults, *detour)
            if len(faults) <= self._max_faults and rng.randrange(3):
                return Plan(route.plan.seed, faults)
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
        writes = self._writes()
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

    def _keep(self, key: tuple[CallSite, bool], route: Route, *, is_interval: bool) -> None:
        # An interval that a fault has caused is no time in which the worker acts.
        if len(route.plan.faults) >= self._max_faults or (is_interval and route.is_hit):
            return
        target = self._targets.setdefault((*key, is_interval), _Target(is_interval))
        target.sample.offer(route, len(route.plan.faults), self._rng)
