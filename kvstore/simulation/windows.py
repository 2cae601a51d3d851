"""Ends a fault in a window that a random duration would miss.

A paused worker may do harm only if it wakes between another's read and write, which are
milliseconds apart. A run shows which requests came during each fault. Its plan is repeated with the
fault ending at one of them, and mostly with that request's sender paused, to hold the window open.
"""

import math
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from random import Random

from kvstore.simulation.faults import Cue, Fault, Plan, PlannedFault
from kvstore.simulation.planning import INTERVAL_S, Moment, Planner
from kvstore.simulation.routes import Route, Sample, expiries_s
from kvstore.simulation.world import Run

_WEIGHTS = {
    Fault.PAUSE_WORKER: 4.0,
    Fault.DELAY_REQUEST: 3.0,
    Fault.STALL_WATCH: 3.0,
    Fault.KILL_WORKER: 1.5,
    Fault.LOSE_RESPONSE: 1.0,
    Fault.LOSE_REQUEST: 1.0,
    Fault.DISCONNECT_WORKER: 1.0,
    Fault.PARTITION: 0.3,
}
"""The kinds whose end lets something stale act."""
_TRIES_MAX = 3
_FAULTS_MAX = 3
_AROUND_EXPIRY_S = (-2.0, -0.7, 0.1, 0.1)
_HOLD_CHANCE = 0.8
_HOLDS_S = (0.5, 1.5, 3.0)
"""Enough for a few requests, or for a reconnection or a retry first."""


@dataclass(frozen=True, slots=True)
class _Ending:
    """A way to end one fault of a route's plan at the route's request."""

    route: Route
    fault: PlannedFault
    began_s: float
    expiry_s: float | None = None
    """If set, the fault ends around this expiry of a lease instead."""

    def plan(
        self, duration_s: float, until: Cue | None = None, added: Sequence[PlannedFault] = ()
    ) -> Plan:
        ended = replace(self.fault, duration_s=duration_s, until=until)
        faults = (ended if fault == self.fault else fault for fault in self.route.plan.faults)
        return Plan(self.route.plan.seed, (*faults, *added))


@dataclass(slots=True)
class _Window:
    """A kind of fault at one call site, and a step of a worker at which it can end."""

    weight: float
    endings: Sample[_Ending] = field(default_factory=Sample)
    tries: int = 0


class Windows:
    """The windows that the runs of a search have shown. They take turns."""

    def __init__(self, planner: Planner, max_faults: int, rng: Random) -> None:
        self._planner = planner
        self._max_faults = max_faults
        self._rng = rng
        self._windows: dict[Hashable, _Window] = {}

    def learn(self, run: Run, routes: Sequence[Route]) -> None:
        """Note what happened during each fault of a run."""
        expired_s = expiries_s(run)
        for start, ending in _endings(run, routes, expired_s):
            fault, moment = ending.fault, ending.route.moment
            cause = fault.kind, start.trigger.site, start.next_site, fault.delay_s > INTERVAL_S
            step = moment.trigger.site, moment.next_site, moment.trigger.worker == fault.worker
            has_expired = any(ending.began_s < s < moment.trigger.at_s for s in expired_s)
            key = (cause, step, has_expired) if ending.expiry_s is None else cause
            if key not in self._windows:
                self._windows[key] = _Window(_weight(fault, start, moment))
            self._windows[key].endings.offer(ending, len(ending.route.plan.faults), self._rng)

    def next_plan(self) -> Plan | None:
        """Return a plan for the window whose turn it is, unless all have had theirs."""
        windows = [window for window in self._windows.values() if window.tries < _TRIES_MAX]
        if not windows:
            return None
        window = min(windows, key=self._turn)
        window.tries += 1
        ending = self._rng.choice(window.endings.items)
        if ending.expiry_s is None:
            return self._at_request(ending)
        lasts_s = ending.expiry_s - ending.began_s + self._rng.choice(_AROUND_EXPIRY_S)
        return ending.plan(self._planner.durations.rounded(max(0.0, lasts_s)))

    def _turn(self, window: _Window) -> float:
        return (
            (3 * window.tries + self._rng.uniform(0.2, 1)) * window.endings.faults / window.weight
        )

    def _at_request(self, ending: _Ending) -> Plan:
        rng, rounded = self._rng, self._planner.durations.rounded
        plan, moment = ending.route.plan, ending.route.moment
        trigger = moment.trigger
        delay_s, holds = trigger.served_s, []
        may_hold = Fault.PAUSE_WORKER in self._planner.kinds and len(plan.faults) < self._max_faults
        if moment.quiet_s - delay_s > INTERVAL_S and rng.choice((False, True)):
            delay_s = rng.uniform(delay_s, moment.quiet_s)
        elif may_hold and rng.random() < _HOLD_CHANCE:
            hold = PlannedFault(
                Fault.PAUSE_WORKER,
                trigger.worker,
                trigger.request,
                math.floor(delay_s * 4) / 4,  # a request for a lock can take long
                rounded(rng.choice(_HOLDS_S)),
                at_renewal=trigger.is_renewal,
            )
            holds.append(hold)
        until = Cue(trigger.worker, trigger.request, float(f"{delay_s:.2f}"), trigger.is_renewal)
        needed_s = trigger.at_s + delay_s - ending.began_s
        return ending.plan(rounded(1.01 * needed_s + 1), until, holds)


def _endings(
    run: Run, routes: Sequence[Route], expired_s: list[float]
) -> Iterator[tuple[Moment, _Ending]]:
    """Yield the ways in which each fault could have ended, with the request that began it."""
    for fault in run.plan.faults:
        start = next((r.moment for r in routes if r.moment.trigger.begins(fault)), None)
        if start is None or fault.until or fault.kind not in _WEIGHTS:
            continue
        began_s = start.trigger.at_s + fault.delay_s
        ended_s = began_s + fault.duration_s
        if expiry_s := next((at_s for at_s in expired_s if began_s < at_s < ended_s), None):
            yield start, _Ending(Route(run.plan, start, is_hit=True), fault, began_s, expiry_s)
        if fault.kind is Fault.DELAY_REQUEST:
            if not start.trigger.is_write:
                continue
            ended_s = math.inf  # its arrival has mostly changed nothing, so it could come later
        for route in routes[start.position + 1 :]:
            if route.moment.trigger.at_s > ended_s or len(route.plan.faults) > _FAULTS_MAX:
                break
            if route.moment.trigger.at_s > began_s:
                yield start, _Ending(route, fault, began_s)


def _weight(fault: PlannedFault, start: Moment, end: Moment) -> float:
    """Favor a write that is held up, and lands just before or after another."""
    is_pause = fault.kind is Fault.PAUSE_WORKER
    holds_write = start.is_before_write if is_pause else start.trigger.changes_keys
    weight = _WEIGHTS[fault.kind] * end.weight * (3 if holds_write else 1)
    return weight / 4 if end.trigger.is_renewal else weight
