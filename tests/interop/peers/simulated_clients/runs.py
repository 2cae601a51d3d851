"""Runs plans in the environment that has the clients, and prints their outcomes as JSON."""

import inspect
import json
import logging
import pkgutil
import sys
import time
import traceback

from hypothesis import settings

from kvstore.simulation import Fault, SimulationFailed, simulate, simulated
from kvstore.simulation.dozing import DOZING_SEED_MIN
from kvstore.simulation.planning import Planner
from tests.interop.peers.simulated_clients.bugs import BUGS


def imported(name):
    """Import only on demand, since not all libraries work beside the older packages."""
    return pkgutil.resolve_name(f"{__package__}.{name}")


def outcomes(program, plans):
    runs = {plan: simulate(program, plan) for plan in plans}
    return {
        plan: {
            "digest": run.digest,
            "faults": len(run.plan.faults),
            "error": run.error and repr(run.error),
        }
        for plan, run in runs.items()
    }


def explore(program, plans):
    results = []

    def test(world):
        result = program(world)
        results.append(world.wait(result) if inspect.isawaitable(result) else result)

    if error := simulate(test, detect_real_clocks=True).error:
        raise error
    assert results == [True], "even without faults, it did not get its work done"
    planner = Planner(simulate(program), Fault.ALL, 5)
    return outcomes(program, [str(planner.plan(DOZING_SEED_MIN + n)) for n in range(plans)])


def pinned_bugs():
    return {
        f"{program.__name__} with '{plan}': {error}": simulate(program).error is None
        and error in repr(simulate(program, plan).error)
        for program, plan, error in imported("programs:PINNED_BUGS")
    }


def search(name, replay):
    [test] = (value for key, value in vars(imported(f"{name}:")).items() if key.startswith("test_"))
    settings.register_profile("from scratch", database=None)
    settings.load_profile("from scratch")
    plan, error, began = None, "", time.process_time()
    try:
        simulated(faults=BUGS[name].faults, replay=replay)(test)()
    except SimulationFailed as failure:
        plan, error = str(failure.plan), "".join(traceback.format_exception(failure.__cause__))
    return {"plan": plan, "error": error, "cpu_s": time.process_time() - began}


if __name__ == "__main__":
    logging.disable(logging.CRITICAL)  # the clients report each fault
    match sys.argv[1:]:
        case ["explore", name, plans]:
            json.dump(explore(imported(name), int(plans)), sys.stdout)
        case ["replay", name]:
            json.dump(outcomes(imported(name), json.load(sys.stdin)), sys.stdout)
        case ["search", name, *replay]:
            json.dump(search(name, replay), sys.stdout)
        case _:
            json.dump(pinned_bugs(), sys.stdout)
