"""Each bug of the benchmark is real, and its twin is rid of it. `make sim-bugs` searches."""

import hashlib
from functools import partial

import pytest

from kvstore.simulation import simulate
from tests.simulation.bugs.__main__ import Search, meets_goal, table
from tests.simulation.bugs.catalog import PROGRAMS


@pytest.mark.slow
@pytest.mark.parametrize("name", PROGRAMS)
def test_a_bug_shows_only_with_its_plan_and_its_twin_survives_that(name):
    program = PROGRAMS[name]
    bug, twin = (partial(program.scenario, is_fixed=each) for each in (False, True))
    assert simulate(bug).error is None
    assert program.symptom in str(simulate(bug, program.plan).error)
    assert simulate(twin, program.plan).error is None


def test_half_of_the_programs_block_and_a_third_are_held_out_by_their_names():
    programs = [each for each in PROGRAMS.values() if each.part != "unseen"]
    assert 2 * sum(each.is_blocking for each in programs) == len(programs) >= 24
    candidates = [each for each in programs if ".known." not in each.scenario.__module__]
    candidates.sort(key=lambda each: hashlib.sha256(each.name.encode()).digest())
    held_out = {each.name for each in programs if each.part == "held-out"}
    assert {each.name for each in candidates[: len(programs) // 3]} == held_out


def test_only_a_bugs_own_symptom_counts_as_found_and_any_failure_accuses_a_twin():
    found = Search("late_unlock", False, "'0' AssertionError", 2.0, 4.0)
    slow = Search("late_unlock", False, "'0' AssertionError", 40.0, 50.0)
    other = Search("late_unlock", False, "'0' TimeLimitExceeded", None, 6.0)
    passed = Search("late_unlock", True, "", None, 9.0)
    accused = Search("late_unlock", True, "'0' TimeLimitExceeded", None, 1.0)
    *_, total = table([found, slow, other, passed, accused])
    assert " ".join(total.split()) == "all 2/3 1/3 1/2 21.0 (40.0) 20.0 (50.0) 5.0 (9.0)"
    assert meets_goal([found, passed])
    assert not any(meets_goal([found, each]) for each in (slow, other, accused))
