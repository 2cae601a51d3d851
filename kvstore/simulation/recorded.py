"""Keeps a recorded plan useful when a release changes how quickly the members recover.

The members are the real ones, so the run that follows a fault of theirs is not the same in each
release. A failure that depended on its timing is usually still close by.
"""

import warnings
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random

from kvstore.simulation.campaign import Campaign
from kvstore.simulation.faults import Fault, Plan, PlannedFault
from kvstore.simulation.verdicts import raise_if_failed
from kvstore.simulation.world import LATENCIES_S, Run

_OF_MEMBERS = Fault.MEMBERS | Fault.POWER_CUT
_VARIANTS = 24
_FAILOVER_S = 2.5
"""The longest election timeout of the simulated members."""


def replay_variants(
    plan: Plan, run: Callable[..., Run], campaign: Campaign, *, fails: bool
) -> None:
    """Run a plan's faults at slightly other times, if they hit members.

    Without `fails`, the test has asked for no other plans, so a failure is only a warning.
    """
    __tracebackhide__ = True
    if not any(fault.kind in _OF_MEMBERS for fault in plan.faults):
        return
    # A kill may get a partition at the same time, which only hides it from the peers.
    campaign = replace(campaign, faults=~Fault.NONE, max_faults=2 * len(plan.faults))
    runs = (campaign.judged(run, each) for each in _variants(plan) if campaign.allows(each))
    if (failed := next((each for each in runs if each.error is not None), None)) is None:
        return
    if fails:
        raise_if_failed(failed, run)
    warnings.warn(
        f"the plan '{plan}' passed, but its variant '{failed.plan}' fails with {failed.error!r}."
        " If that is the failure that it was recorded for, replace it",
        stacklevel=1,
    )


def _variants(plan: Plan) -> Iterator[Plan]:
    rng = Random(str(plan))
    for number in range(_VARIANTS):
        seed = plan.seed + number * 4 * len(LATENCIES_S)  # the same latencies and scheduler
        yield Plan(seed, tuple(each for fault in plan.faults for each in _varied(fault, rng)))


def _varied(fault: PlannedFault, rng: Random) -> list[PlannedFault]:
    """Allow for an election that takes longer, and for a retry more or less before the fault."""
    longer_s = rng.choice((0, _FAILOVER_S)) if fault.kind in _OF_MEMBERS else 0
    request = fault.request and max(1, fault.request + rng.choice((-1, 0, 0, 1)))
    fault = replace(fault, request=request, duration_s=round(fault.duration_s + longer_s, 3))
    if fault.kind is Fault.KILL_MEMBER and longer_s:  # so that only a timeout shows its death
        return [replace(fault, kind=Fault.PARTITION), fault]
    return [fault]
