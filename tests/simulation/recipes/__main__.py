"""Run the recipes' simulation: `python -m tests.simulation.recipes --seeds 0:200 --jobs 2`."""

import sys

from kvstore.simulation import Fault
from tests.simulation import failed_seeds
from tests.simulation.recipes.seeds import RECIPES, Scenario
from tests.simulation.runner import Simulation, main

PROBES = (
    *(f"fault: {kind.name}".lower() for kind in ~(Fault.KUBERNETES | Fault.CLOCKS)),
    *(f"{recipe.name}: completed" for recipe in RECIPES),
    *(
        f"{recipe.name}: seeds with a fault of {what}"
        for recipe in RECIPES
        for what in ("a request", "its worker", "the cluster")
    ),
)

SIMULATION = Simulation(
    "tests.simulation.recipes",
    Scenario().run_seed,
    Scenario().trace_seed,
    PROBES,
    failed_before=failed_seeds.RECIPES,
)

if __name__ == "__main__":
    sys.exit(main(SIMULATION))
