"""One `Fault` chooses the faults of chaos runs, `verify` and simulated tests."""

import pytest

from kvstore import simulation
from kvstore.testing import Fault
from kvstore.testing.chaos import ChaosPlan, FaultKind, run_chaos, schedule
from kvstore.testing.verify import verify


def steps(kinds):
    return list(schedule(1, duration_s=200, members=3, kinds=kinds))


def test_a_fault_gives_the_schedule_that_its_names_do():
    assert simulation.Fault is Fault
    assert steps(Fault.KILL_MEMBER | Fault.PARTITION | Fault.WORKERS) == steps(["kill", "isolate"])
    assert steps(~Fault.NONE) == steps(FaultKind) != steps(Fault.NONE) == []


@pytest.mark.slow
def test_verify_injects_only_the_chosen_faults():
    result = verify(simulation.SimulatedMembers(3), faults=Fault.DEAF_MEMBER, programs=1, seed=1)
    assert result.faults == {"deaf": 1}


def test_each_tool_refuses_a_set_of_which_it_can_inject_nothing():
    with pytest.raises(ValueError, match=r"PAUSE_WORKER cannot be injected.* FULL_DISK"):
        run_chaos(ChaosPlan(seed=1, duration_s=1, kinds=Fault.PAUSE_WORKER))
    with pytest.raises(ValueError, match=r"Choose among KILL_MEMBER, PAUSE_MEMBER$"):
        verify(simulation.SimulatedMembers(1), faults=Fault.PARTITION)
    with pytest.raises(ValueError, match="FULL_DISK is not simulated"):
        simulation.simulated(faults=Fault.FULL_DISK)
    with pytest.raises(ValueError, match="not a fault"):
        simulation.Plan.parse("0 full_disk@1.1")
