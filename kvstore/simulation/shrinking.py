"""Simplifies a failing plan, for as long as the same line fails."""

import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import replace

from kvstore.simulation.faults import Fault, Plan, PlannedFault
from kvstore.simulation.world import Run

_SMALL_SEEDS = 3
_DURATIONS_S = (0.0, 0.1, 1.0, 4.0, 12.0, 20.0, 40.0, 70.0, 130.0, 310.0)
"""From 12 on, each exceeds a common timeout."""
_MOVES_MAX = 3


def shrink(failed: Run, run: Callable[[Plan], Run], cpu_s_max: float = 20.0) -> Run:
    """Return the simplest run that was found to fail in the same place as `failed`."""
    deadline, where = time.process_time() + cpu_s_max, origin(failed.error)
    tried = {failed.plan: failed}
    candidates = _simpler(failed, tried)
    while (plan := next(candidates, None)) is not None and time.process_time() < deadline:
        if plan not in tried:
            result = tried[plan] = run(plan)
            if origin(result.error) == where:
                failed, candidates = result, _simpler(result, tried)
    return failed


def origin(error: BaseException | None) -> str:
    """Return the type of an error and the line that raised it, which tell one bug from another."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    frames = traceback.extract_tb(error.__traceback__)[-1:] if error else []
    return " ".join([type(error).__name__, *(f"at {f.filename}:{f.lineno}" for f in frames)])


def moved(failed: Run, other: Run) -> Iterator[Plan]:
    """Yield the plan of `other`, with its faults at the call sites that they hit in `failed`.

    With other data, or without an earlier fault, the same line sends a request with another number.
    """
    faults = other.plan.faults
    for at, fault in enumerate(faults):
        hit = next((t for t in (*failed.triggers, *failed.renewals) if t.begins(fault)), None)
        same = [t for t in (*other.triggers, *other.renewals) if hit and t.site == hit.site]
        if any(trigger.begins(fault) for trigger in same):
            continue
        same.sort(key=lambda t: (t.worker != fault.worker, abs(t.request - fault.request)))
        for trigger in same[:_MOVES_MAX]:
            variant = replace(fault, worker=trigger.worker, request=trigger.request)
            yield Plan(other.plan.seed, (*faults[:at], variant, *faults[at + 1 :]))


def _simpler(failed: Run, tried: dict[Plan, Run]) -> Iterator[Plan]:
    """Yield plans that are one step simpler, first those with fewer faults."""
    seed, faults = failed.plan.seed, failed.plan.faults
    rests = [Plan(seed, faults[:at] + faults[at + 1 :]) for at in range(len(faults))]
    yield from reversed(rests)
    for rest in rests:
        yield from moved(failed, replace(tried[rest], plan=rest))
    for dropped, rest in zip(faults, rests, strict=True):
        yield Plan(seed, tuple(_without_retry(fault, dropped) for fault in rest.faults))
    for at, fault in enumerate(faults):
        for variant in _variants(fault):
            yield Plan(seed, (*faults[:at], variant, *faults[at + 1 :]))
    for smaller in range(min(seed, _SMALL_SEEDS)):
        yield Plan(smaller, faults)


def _without_retry(fault: PlannedFault, dropped: PlannedFault) -> PlannedFault:
    """Renumber `fault`, supposing that `dropped` only caused one more request before it."""
    is_counted_alike = (fault.worker, fault.at_renewal) == (dropped.worker, dropped.at_renewal)
    if is_counted_alike and 0 < dropped.request < fault.request:
        return replace(fault, request=fault.request - 1)
    return fault


def _variants(fault: PlannedFault) -> Iterator[PlannedFault]:
    if fault.until is None:
        yield from (replace(fault, duration_s=s) for s in _DURATIONS_S if s < fault.duration_s)
    else:
        yield replace(fault, until=None)
        yield replace(fault, until=replace(fault.until, delay_s=0.0))
    if fault.delay_s:
        yield replace(fault, delay_s=0.0)
    if fault.kind is Fault.DELAY_REQUEST and not fault.duration_s and fault.until is None:
        yield replace(fault, kind=Fault.LOSE_RESPONSE)  # much the same, and easier to read
