"""One `Fault` chooses the faults of chaos runs, `verify` and simulated tests."""

import pytest

from kvstore import simulation
from kvstore.testing import Fault
from kvstore.testing.chaos import ChaosPlan, FaultKind, run_chaos, schedule
from kvstore.testing.verify import verify
from kvstore.testing.verify.generation import scripts


def steps(kinds):
    return list(schedule(1, duration_s=200, members=3, kinds=kinds))


def test_a_fault_gives_the_schedule_that_its_names_do():
    assert simulation.Fault is Fault
    assert steps(Fault.KILL_MEMBER | Fault.PARTITION | Fault.WORKERS) == steps(["kill", "isolate"])
    assert steps(~Fault.NONE) == steps(FaultKind) != steps(Fault.NONE) == []


@pytest.mark.slow
def test_the_programs_of_verify_have_only_the_chosen_faults():
    drawn = scripts(1, faulty_members=3, faults=Fault.DEAF_MEMBER | Fault.POWER_CUT)
    assert [next(drawn).fault.kind for _ in range(3)] == ["kill-all", "deaf", "kill-all"]


def test_each_tool_refuses_a_set_of_which_it_can_inject_nothing():
    with pytest.raises(ValueError, match=r"PAUSE_WORKER cannot be injected.* FULL_DISK"):
        run_chaos(ChaosPlan(seed=1, duration_s=1, kinds=Fault.PAUSE_WORKER))
    with pytest.raises(ValueError, match=r"Choose among KILL_MEMBER, PAUSE_MEMBER$"):
        verify(simulation.SimulatedMembers(1), faults=Fault.PARTITION)
    with pytest.raises(ValueError, match="FULL_DISK is not simulated"):
        simulation.simulated(faults=Fault.FULL_DISK)
    with pytest.raises(ValueError, match="not a fault"):
        simulation.Plan.parse("0 full_disk@1.1")
