"""Draws faults that fit a test, given one of its runs.

Independent faults rarely meet, but many bugs need two that do. So a fault often overlaps the one
before it, or hits the request with which the worker recovers from that one.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import TYPE_CHECKING

from kvstore.simulation.call_sites import CallSite
from kvstore.simulation.faults import Fault, Plan, PlannedFault
from kvstore.simulation.triggers import Trigger
from kvstore.simulation.world import TIME_LIMIT_S, Run

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

INTERVAL_S = 0.3
"""A worker that is quiet for longer is at work, or waits for something other than a response."""
_SEED_MAX = 2**20 - 1
_LOOKAHEAD = 12
_SHORTEST_S = 0.005
_CLIENT_TIMEOUT_S = 10
_UNSEEN_TIMEOUTS_S = (30, 60, 120)
"""A program that compares timestamps has timeouts that no timer or lease shows."""
_RARE_TIMEOUT_S = 600
_TIMEOUT_S_MAX = 3600
"""A longer timer stands for "never"."""
_STOPS = Fault.DISCONNECT_WORKER | Fault.PAUSE_WORKER
_FALLING_BEHIND = _STOPS | Fault.KILL_WORKER | Fault.MEMBERS | Fault.STALL_WATCH
"""After these a worker may need history, so they often come with a compaction."""
_WEIGHTS = {
    Fault.PAUSE_WORKER: 5.0,
    Fault.DISCONNECT_WORKER: 4.0,
    Fault.KILL_WORKER: 3.0,
    Fault.LOSE_RESPONSE: 3.0,
    Fault.DELAY_REQUEST: 3.0,
    Fault.STALL_WATCH: 3.0,
    Fault.PARTITION: 2.0,
    Fault.REVOKE_LEASE: 2.0,
    Fault.CLOCK_AHEAD: 1.5,
    Fault.KILL_MEMBER: 0.7,
    Fault.COMPACT: 0.5,
    Fault.POWER_CUT: 0.5,
    Fault.PAUSE_MEMBER: 0.3,
    Fault.SLOW_DISK: 0.3,
}
"""1 for the others. The client hides most faults of members, so they get fewer runs."""


def plans(
    calm: Run, faults: Fault = Fault.ALL, max_faults: int = 5, time_limit: float = TIME_LIMIT_S
) -> "SearchStrategy[Plan]":
    """Return a Hypothesis strategy for the plans of a test, given its run without faults."""
    from hypothesis import strategies as st  # noqa: PLC0415  # an optional dependency

    del time_limit  # the time of faults does not count against it
    # Only the seed: Hypothesis favors small and similar examples, which wastes runs of 0.1 s.
    return st.integers(0, _SEED_MAX).map(Planner(calm, faults, max_faults).plan)


@dataclass(frozen=True, slots=True)
class Moment:
    """A request, and what came after it in its run."""

    trigger: Trigger
    quiet_s: float
    """The time until the worker's next request."""
    is_before_write: bool
    run: Sequence[Trigger]
    """All requests of the run, in order."""
    position: int
    next_site: CallSite | None
    """That of the worker's next request."""

    @property
    def occurrence(self) -> int:
        """How many requests the worker has sent from this call site, including this one."""
        own = self.trigger.worker, self.trigger.site
        return sum((each.worker, each.site) == own for each in self.run[: self.position + 1])

    @property
    def weight(self) -> float:
        """Most bugs are at a write, or between a write and the read that it depends on."""
        return 2.0 if self.trigger.changes_keys or self.is_before_write else 1.0

    @property
    def rivalry(self) -> float:
        """The share of the run for which other workers go on, and so can exploit a fault here."""
        own = self.trigger
        last_s = next((t.at_s for t in reversed(self.run) if t.worker != own.worker), 0.0)
        return max(0.0, last_s - own.at_s) / (self.run[-1].at_s - self.run[0].at_s or 1.0)


def moments(run: Run) -> list[Moment]:
    """Return the moments of all requests and renewals, in order."""
    triggers = sorted([*run.triggers, *run.renewals], key=lambda trigger: trigger.at_s)
    following: dict[int, Trigger] = {}
    latest_first = []
    for position, trigger in reversed(list(enumerate(triggers))):
        after = following.get(trigger.worker)
        if not trigger.is_renewal:
            following[trigger.worker] = trigger
        quiet_s = (after.at_s if after else run.virtual_s) - trigger.at_s
        is_before_write, site = (after.changes_keys, after.site) if after else (False, None)
        latest_first.append(Moment(trigger, quiet_s, is_before_write, triggers, position, site))
    return latest_first[::-1]


class Durations:
    """Draws durations from milliseconds to beyond the longest timeout that a test has shown."""

    def __init__(self, limit_s: float | None = None) -> None:
        self._limit_s = math.inf if limit_s is None else limit_s
        self.lease_ttls_s: set[int] = set()
        self._timers_s: set[int] = set()

    def learn(self, run: Run) -> None:
        """Note the timeouts of a run."""
        self.lease_ttls_s |= run.lease_ttls_s
        # Under faults, a timer is often what remains of a timeout, or a wait for a stepped clock.
        if not run.plan.faults:
            self._timers_s |= {s for s in run.timeouts_s if _CLIENT_TIMEOUT_S < s <= _TIMEOUT_S_MAX}

    @property
    def longest_timeout_s(self) -> int:
        return max(_CLIENT_TIMEOUT_S, *self.lease_ttls_s, *self._timers_s, 0)

    def brief(self, rng: Random) -> float:
        """Draw one that the client's default timeout may or may not outlast."""
        return self.rounded(_log_uniform(_SHORTEST_S, 1.5 * _CLIENT_TIMEOUT_S, rng))

    def moderate(self, rng: Random) -> float:
        """Draw one that may fall between any two timeouts."""
        return self.rounded(_log_uniform(1, max(self.longest_timeout_s, *_UNSEEN_TIMEOUTS_S), rng))

    def long(self, rng: Random) -> float:
        """Draw one that outlasts a timeout."""
        choices = [sorted(self.lease_ttls_s), [self.longest_timeout_s], _UNSEEN_TIMEOUTS_S]
        [timeouts_s] = rng.choices(
            [*choices, [_RARE_TIMEOUT_S]], [10 * bool(self.lease_ttls_s), 3, 7, 0.4]
        )
        # An election renews all leases, and a successor needs time to act.
        return self.rounded(rng.choice(timeouts_s) * rng.uniform(1.1, 1.6) + rng.uniform(2, 6))

    def rounded(self, duration_s: float) -> float:
        """Return a duration within the limit, with few enough digits for a plan's text."""
        return float(f"{min(duration_s, self._limit_s):.3g}")


def _log_uniform(low: float, high: float, rng: Random) -> float:
    return math.exp(rng.uniform(math.log(low), math.log(high)))


class Planner:
    """The faults that a test can suffer, given a run without any."""

    def __init__(
        self,
        calm: Run,
        faults: Fault = Fault.ALL,
        max_faults: int = 5,
        durations: Durations | None = None,
    ) -> None:
        self.durations = durations or Durations()
        self._faults = faults = faults & calm.kinds
        self._futile = Fault.CLOCKS | Fault.REVOKE_LEASE
        self.kinds: list[Fault] = []
        self.learn(calm)
        self._counts = range(1, max_faults + 1) if faults and calm.triggers else range(1)
        watches = any(trigger.site.method.lower() == "watch" for trigger in calm.triggers)
        self._compacting = 0.5 if watches else 0.15
        # By worker, so that one that only watches gets as many faults as a busy one.
        workers: dict[int, list[Moment]] = {}
        for moment in moments(calm):
            workers.setdefault(moment.trigger.worker, []).append(moment)
        self._workers = [workers[number] for number in sorted(workers)]

    def learn(self, run: Run) -> None:
        """Note the timeouts of a run, and which kinds of faults can matter to the workers."""
        self.durations.learn(run)
        if run.reads_wall_clock:
            self._futile &= ~Fault.CLOCKS
        if run.lease_ttls_s:
            self._futile &= ~Fault.REVOKE_LEASE
        self.kinds = list(self._faults & ~self._futile or self._faults)

    def plan(self, seed: int) -> Plan:
        """Return the plan that `seed` stands for."""
        return Plan(seed, self.draw(Random(f"{seed}/plan")))

    def draw(self, rng: Random) -> tuple[PlannedFault, ...]:
        """Return the faults of one plan."""
        faults: list[PlannedFault] = []
        moment = None
        # Rather many: a needless fault costs one run while shrinking.
        for _ in range(max(rng.choices(self._counts, k=2))):
            if moment is not None and rng.choice((False, True)):
                faults.append(self.accompany(faults[-1], moment, rng))
            else:
                own = rng.choice(self._workers)
                [moment] = rng.choices(own, [each.weight for each in own])
                faults.append(self.at(moment, self._kind(moment, rng), rng))
        return tuple(faults)

    def weight(self, kind: Fault, trigger: Trigger) -> float:
        """Return how promising a kind of fault is at a request."""
        if kind in Fault.LOSE_RESPONSE | Fault.DELAY_REQUEST and not trigger.changes_keys:
            return 1.0 if trigger.is_write else 0.3  # for a read, no different from a lost request
        if kind is Fault.PARTITION and trigger.is_serializable:
            return 8.0  # other requests to a member that is cut off merely fail
        return _WEIGHTS.get(kind, 1.0)

    def at(self, moment: Moment, kind: Fault, rng: Random) -> PlannedFault:
        """Return a fault of a given kind that begins at a request, or before the next one."""
        trigger, delay_s = moment.trigger, 0.0
        if kind in Fault.CLOCKS and rng.randrange(3) == 0:  # a skew, rather than a step
            return PlannedFault(kind, trigger.worker, 0, 0.0, self._duration(kind, moment, rng))
        if kind not in Fault.REQUESTS:
            soon_s = min(rng.choice([0.02, 0.3]), moment.quiet_s)
            delay_s = rng.choice([0.0, 0.0, soon_s, rng.random() * moment.quiet_s])
        return PlannedFault(
            kind,
            trigger.worker,
            trigger.request,
            float(f"{round(delay_s, 2):.4g}"),
            self._duration(kind, moment, rng),
            hits_leader=kind in Fault.MEMBERS and rng.randrange(3) == 0,
            at_renewal=trigger.is_renewal,
        )

    def accompany(self, fault: PlannedFault, moment: Moment, rng: Random) -> PlannedFault:
        """Return a fault that overlaps one at `moment`, or hits the recovery from it."""
        may_compact = Fault.COMPACT in self.kinds and fault.duration_s >= 1
        if may_compact and fault.kind in _FALLING_BEHIND and rng.random() < self._compacting:
            return replace(fault, kind=Fault.COMPACT, hits_leader=False)
        may_restart = fault.kind is Fault.CLOCK_BEHIND and Fault.KILL_WORKER in self.kinds
        if may_restart and fault.request and rng.randrange(3):
            # A process can guard against a clock that goes back only with what it remembers.
            return replace(fault, kind=Fault.KILL_WORKER, duration_s=self.durations.brief(rng))
        later = moment.run[moment.position + 1 :]
        until_s = moment.trigger.at_s + fault.delay_s + fault.duration_s
        during = [each for each in later if each.at_s < until_s]
        # A fault of a member shows only to a worker that another fault sends there.
        if during and rng.randrange(6) < (5 if fault.kind in Fault.MEMBERS else 2):
            worker = rng.choice(sorted({each.worker for each in during}))
            trigger = rng.choice([each for each in during if each.worker == worker])
            other = replace(moment, trigger=trigger, position=moment.run.index(trigger))
            return self.at(other, self._kind(other, rng), rng)
        if rng.choice((False, True)):
            retry = replace(moment.trigger, request=moment.trigger.request + 1)
            moment = replace(moment, trigger=retry)
        companion = self.at(moment, self._kind(moment, rng), rng)
        return companion if companion.kind in Fault.REQUESTS else replace(companion, delay_s=0.0)

    def detour(self, read: Moment, rng: Random) -> list[PlannedFault]:
        """Return faults that send a serializable read to a member that was cut off earlier.

        A worker leaves its member as that is cut off, and comes back after it has failed over from
        the others. There are none if the run or the kinds of faults do not allow that.
        """
        own = read.trigger
        earlier = [t for t in read.run[: read.position] if t.worker == own.worker]
        earlier = [trigger for trigger in earlier if not trigger.is_renewal]
        if not (own.is_serializable and earlier and Fault.LOSE_REQUEST in self.kinds):
            return []
        first = rng.choice(earlier[: len(earlier) // 3 + 1])  # so that the member falls far behind
        duration_s = self.durations.rounded(own.at_s - first.at_s + _CLIENT_TIMEOUT_S)
        lost = first.request, own.request + 1, own.request + 2  # the first is sent twice
        return [
            PlannedFault(Fault.PARTITION, own.worker, first.request, 0.0, duration_s),
            *(PlannedFault(Fault.LOSE_REQUEST, own.worker, number, 0.0, 0.0) for number in lost),
        ]

    def _kind(self, moment: Moment, rng: Random) -> Fault:
        return rng.choices(self.kinds, [self.weight(k, moment.trigger) for k in self.kinds])[0]

    def _duration(self, kind: Fault, moment: Moment, rng: Random) -> float:
        durations = self.durations
        if kind in Fault.REVOKE_LEASE | Fault.DROP_CONNECTIONS:
            return 0.0

        def until_a_request(rng: Random) -> float:
            """What is held up does the most harm just after something else has happened."""
            later = moment.run[moment.position + 1 :][:_LOOKAHEAD] or [moment.trigger]
            gap_s = rng.choice(later).at_s - moment.trigger.at_s
            return durations.rounded(gap_s + _log_uniform(_SHORTEST_S, 3, rng))

        if kind is Fault.DELAY_REQUEST:
            weights = 2, 3, 1, 4
        elif kind in _STOPS | Fault.CLOCKS:
            weights = 1, 1, 7, 1
        elif kind in Fault.KILL_WORKER | Fault.PARTITION | Fault.COMPACT | Fault.WATCHES:
            weights = 2, 3, 4, 1
        else:  # to a worker, these all end as a failed request
            weights = 6, 3, 1, 0
        draws = durations.brief, durations.moderate, durations.long, until_a_request
        return rng.choices(draws, weights)[0](rng)
