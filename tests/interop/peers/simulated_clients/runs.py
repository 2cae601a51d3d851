"""Runs plans in the environment that has the clients, and prints their outcomes as JSON."""

import inspect
import json
import logging
import sys

from kvstore.simulation import Fault, simulate
from kvstore.simulation.dozing import DOZING_SEED_MIN
from kvstore.simulation.planning import Planner
from tests.interop.peers.simulated_clients.programs import BUGS, PROGRAMS

PLANS = 50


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


def explore(program):
    results = []

    def test(world):
        result = program(world)
        results.append(world.wait(result) if inspect.isawaitable(result) else result)

    if error := simulate(test, detect_real_clocks=True).error:
        raise error
    assert results == [True], "even without faults, it did not get its work done"
    planner = Planner(simulate(program), Fault.ALL, 5)
    return outcomes(program, [str(planner.plan(DOZING_SEED_MIN + n)) for n in range(PLANS)])


def bugs():
    return {
        f"{program.__name__} with '{plan}': {error}": simulate(program).error is None
        and error in repr(simulate(program, plan).error)
        for program, plan, error in BUGS
    }


if __name__ == "__main__":
    logging.disable(logging.CRITICAL)  # the clients report each fault
    match sys.argv[1:]:
        case ["explore", name]:
            json.dump(explore(PROGRAMS[name]), sys.stdout)
        case ["replay", name]:
            json.dump(outcomes(PROGRAMS[name], json.load(sys.stdin)), sys.stdout)
        case _:
            json.dump(bugs(), sys.stdout)
