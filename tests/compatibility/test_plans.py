"""The plans that the search of 0.3.0 found and shrank still show their bugs.

Half are from searches with only faults of members, whose timing has changed since.
"""

from functools import partial
from pathlib import Path

import pytest

from kvstore.simulation import SimulationFailed, simulate, simulated
from tests.simulation.bugs.catalog import PROGRAMS
from tests.simulation.mistakes import MISTAKES

pytestmark = pytest.mark.slow
LINES = Path(__file__).with_name("plans_4b1300a6.txt").read_text().splitlines()


def program_and_symptom(name):
    if name in PROGRAMS:
        scenario = partial(PROGRAMS[name].scenario, is_fixed=False)
        return lambda world: scenario(world), PROGRAMS[name].symptom  # noqa: PLW0108  # needs a name
    mistake = MISTAKES[name]
    return lambda world: mistake.test(world, mistake.wrong), mistake.symptom


@pytest.mark.filterwarnings("ignore:the plan .* did not occur")
@pytest.mark.parametrize("line", LINES)
def test_a_recorded_plan_fails_as_it_did(line, monkeypatch, tmp_path):
    name, plan = line.split(maxsplit=1)
    program, symptom = program_and_symptom(name)
    error = simulate(program, plan).error
    if error is None:  # only then, because a report takes a second run
        monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
        monkeypatch.setenv("KVSTORE_REPLAY", plan)
        with pytest.raises(SimulationFailed) as raised:
            simulated(program)()
        error = raised.value.__cause__
    assert symptom in str(error)


def test_without_a_search_a_variant_that_fails_is_a_warning():
    program, _ = program_and_symptom("paging_without_a_fixed_revision")
    with pytest.warns(UserWarning, match="passed, but its variant .* fails"):
        simulated(seeds=0, replay="0 kill_member:leader@2.3/0.1")(program)()
