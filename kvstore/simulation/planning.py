"""Draws plans that fit a test, given its run without faults, and shrinks one that fails.

Independent faults rarely meet, but many bugs need two that do. So a fault often overlaps the one
before it, or hits the request with which the worker recovers from that one.
"""

import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random
from typing import TYPE_CHECKING

from kvstore.simulation.faults import Fault, Plan, PlannedFault
from kvstore.simulation.injector import Trigger
from kvstore.simulation.world import TIME_LIMIT_S, Run

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

_SEED_MAX = 2**20 - 1
_SMALL_SEEDS = 3
_DURATIONS_S = (0.0, 0.1, 1.0, 4.0, 12.0)
"""The longest exceeds the client's default timeout."""
_STOPS = Fault.DISCONNECT_WORKER | Fault.PAUSE_WORKER
_FALLING_BEHIND = _STOPS | Fault.MEMBERS | Fault.STALL_WATCH
"""After these a worker may need history, so they often come with a compaction."""


def plans(
    calm: Run, faults: Fault = Fault.ALL, max_faults: int = 5, time_limit: float = TIME_LIMIT_S
) -> "SearchStrategy[Plan]":
    """Return a Hypothesis strategy for the plans of a test, given its run without faults."""
    try:
        from hypothesis import strategies as st  # noqa: PLC0415  # an optional dependency
    except ImportError as missing:
        missing.add_note("@simulated needs Hypothesis: pip install 'kvstore-raft[test]'")
        raise
    # Only the seed: Hypothesis favors small and similar examples, which wastes runs of 0.1 s.
    return st.integers(0, _SEED_MAX).map(Planner(calm, faults, max_faults, time_limit).plan)


class Planner:
    """The faults that a test can suffer. The arguments are those of `plans`."""

    def __init__(
        self,
        calm: Run,
        faults: Fault = Fault.ALL,
        max_faults: int = 5,
        time_limit: float = TIME_LIMIT_S,
    ) -> None:
        faults &= calm.kinds
        if not calm.lease_ttls_s and faults != Fault.REVOKE_LEASE:
            faults &= ~Fault.REVOKE_LEASE
        # The client hides most faults of members, so those that the user sees get more runs.
        self._kinds = [kind for kind in faults for _ in range(1 if kind in Fault.MEMBERS else 2)]
        self._counts = range(1, max_faults + 1) if faults and calm.triggers else range(1)
        # Long enough for each lease to expire, and for timeouts that the store does not see.
        expiries = {1.5 * ttl_s + 2 for ttl_s in calm.lease_ttls_s}
        durations = sorted({*_DURATIONS_S, *expiries, 45.0})
        self._durations = [*durations, *durations[-2:]]
        # By worker, so that one that only watches gets as many faults as a busy one.
        workers: dict[int, list[tuple[Trigger, float]]] = {}
        following: dict[int, Trigger] = {}
        for trigger in reversed(calm.triggers):
            after = following.get(trigger.worker)
            following[trigger.worker] = trigger
            quiet_s = (after.at_s if after else calm.virtual_s) - trigger.at_s
            # Most bugs are at a write, or between a write and the read that it depends on.
            weight = 2 if trigger.is_write or (after and after.is_write) else 1
            workers.setdefault(trigger.worker, []).extend([(trigger, quiet_s)] * weight)
        self._workers = [workers[number][::-1] for number in sorted(workers)]

    def plan(self, seed: int) -> Plan:
        """Return the plan that `seed` stands for."""
        return Plan(seed, self.draw(Random(f"{seed}/plan")))

    def draw(self, rng: Random) -> tuple[PlannedFault, ...]:
        """Return the faults of one plan."""
        faults: list[PlannedFault] = []
        # Rather many: a needless fault costs one run while shrinking.
        for _ in range(max(rng.choices(self._counts, k=2))):
            faults.append(self._after(faults[-1], rng) if faults else self._anywhere(rng))
        return tuple(faults)

    def _anywhere(self, rng: Random) -> PlannedFault:
        trigger, quiet_s = rng.choice(rng.choice(self._workers))
        delay_s = rng.choice([0.0, 0.0, 0.0, 0.02, rng.random() * quiet_s, min(0.3, quiet_s)])
        return self._at(trigger.worker, trigger.request, round(delay_s, 2), rng)

    def _after(self, last: PlannedFault, rng: Random) -> PlannedFault:
        may_compact = Fault.COMPACT in self._kinds and last.duration_s >= 1
        if may_compact and last.kind in _FALLING_BEHIND and rng.choice((True, False)):
            return replace(last, kind=Fault.COMPACT, hits_leader=False)
        match rng.randrange(6):
            case 0:
                return self._at(last.worker, last.request + 1, 0.0, rng)
            case 1:
                return self._at(last.worker, last.request, last.delay_s, rng)
            case _:
                return self._anywhere(rng)

    def _at(self, worker: int, request: int, delay_s: float, rng: Random) -> PlannedFault:
        kind = rng.choice(self._kinds)
        # A worker that stops only for a moment is no different from a slow network.
        durations = self._durations[2:] if kind in _STOPS else self._durations
        return PlannedFault(
            kind,
            worker,
            request,
            0.0 if kind in Fault.REQUESTS else delay_s,
            0.0 if kind is Fault.REVOKE_LEASE else rng.choice(durations),
            hits_leader=kind in Fault.MEMBERS and rng.choice((False, True)),
        )


def shrink(failed: Run, run: Callable[[Plan], Run], cpu_s_max: float = 20.0) -> Run:
    """Return the simplest run that was found to fail in the same place as `failed`."""
    deadline, tried, where = time.process_time() + cpu_s_max, {failed.plan}, origin(failed.error)
    candidates = _simpler(failed.plan)
    while (plan := next(candidates, None)) is not None and time.process_time() < deadline:
        if plan not in tried:
            tried.add(plan)
            if origin((result := run(plan)).error) == where:
                failed, candidates = result, _simpler(result.plan)
    return failed


def origin(error: BaseException | None) -> str:
    """Return the type of an error and the line that raised it, which tell one bug from another."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    frames = traceback.extract_tb(error.__traceback__)[-1:] if error else []
    return " ".join([type(error).__name__, *(f"at {f.filename}:{f.lineno}" for f in frames)])


def _simpler(plan: Plan) -> Iterator[Plan]:
    """Yield plans that are one step simpler, first those with fewer faults."""
    seed, faults = plan.seed, plan.faults
    rests = [(fault, faults[:at] + faults[at + 1 :]) for at, fault in enumerate(faults)]
    for _, rest in reversed(rests):
        yield Plan(seed, rest)
    for dropped, rest in rests:  # without it, its worker may send one retry less
        yield Plan(seed, tuple(_renumbered(fault, dropped) for fault in rest))
    for at, fault in enumerate(faults):
        shorter = (each for each in _DURATIONS_S if each < fault.duration_s)
        variants = [replace(fault, duration_s=each) for each in shorter]
        if fault.delay_s:
            variants.append(replace(fault, delay_s=0.0))
        for variant in variants:
            yield Plan(seed, (*faults[:at], variant, *faults[at + 1 :]))
    for smaller in range(min(seed, _SMALL_SEEDS)):
        yield Plan(smaller, faults)


def _renumbered(fault: PlannedFault, dropped: PlannedFault) -> PlannedFault:
    is_later = fault.worker == dropped.worker and fault.request > dropped.request
    return replace(fault, request=fault.request - 1) if is_later else fault
