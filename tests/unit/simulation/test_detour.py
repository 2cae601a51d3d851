"""The planner sends a serializable read to a member that has fallen behind."""

from random import Random

import pytest

from kvstore.simulation import Plan, simulate
from kvstore.simulation.planning import Planner, moments
from tests.simulation.bugs.known.stale_read_after_failover import SYMPTOM, scenario


@pytest.mark.slow
def test_a_detour_takes_a_serializable_read_back_in_time():
    async def test(world):
        await scenario(world, is_fixed=False)

    calm = simulate(test)
    *_, read = (moment for moment in moments(calm) if moment.trigger.is_serializable)
    detour = Planner(calm).detour(read, Random(0))
    assert SYMPTOM in str(simulate(test, Plan(0, tuple(detour))).error)
