"""Each mistake fails with a plan that its correction passes. `make sim-mistakes` searches."""

from functools import partial
from random import Random

import pytest

from kvstore.simulation import Fault, Plan, simulate
from kvstore.simulation.campaign import Campaign
from kvstore.simulation.planning import Planner
from kvstore.simulation.shrinking import shrink
from tests.simulation.mistakes import MISTAKES

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_shows_only_with_faults_and_its_correction_survives_them(name):
    mistake = MISTAKES[name]
    plan = Plan.parse(mistake.plan)
    wrong = partial(simulate, lambda world: mistake.test(world, mistake.wrong))
    right = partial(simulate, lambda world: mistake.test(world, mistake.right))
    calm = wrong(0)
    assert calm.error is None
    assert mistake.symptom in str(wrong(plan).error)
    for each in (plan, *map(Planner(calm).plan, range(3))):
        assert right(each).error is None, str(each)


def test_the_search_finds_a_mistake_that_needs_two_faults_at_once():
    mistake = MISTAKES["compaction_ignored"]
    run = partial(simulate, lambda world: mistake.test(world, mistake.wrong))
    failed = Campaign(Fault.ALL, 5, None).search(run, run(0), 100, Random(0))
    found = shrink(failed, run, cpu_s_max=float("inf"))
    assert mistake.symptom in str(found.error)
    assert len(found.plan.faults) == 2
