"""Run the simulation with everything on: `python -m tests.simulation.everything --seeds 0:200`."""

import sys
from functools import partial

from tests.simulation.everything.episodes import EPISODES
from tests.simulation.everything.seeds import run_seed
from tests.simulation.runner import Simulation, main

PROBES = (
    *(f"fault: {episode.__name__}" for episode in EPISODES),
    *(f"fault: {kind}" for kind in ("kill", "kill_all", "pause", "partition", "partial_partition")),
    *(f"restore of the backup: {goal}" for goal in ("newest", "time", "revision")),
    "restore of a snapshot",
    "restore asks for a chain",
    "snapshot saved",
    "member replaced",
    "anonymous: refused",
    "anonymous: served",
    "narrow: denied",
    "narrow: served",
    "gateway responded",
)

SIMULATION = Simulation(
    "tests.simulation.everything", run_seed, partial(run_seed, is_traced=True), PROBES
)

if __name__ == "__main__":
    sys.exit(main(SIMULATION))
