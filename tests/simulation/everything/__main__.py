"""Run the simulation with everything on: `python -m tests.simulation.everything --seeds 0:200`.

With `--founding`, the hosts are started with `--peers`, and manage their membership themselves.
"""

import sys
from functools import partial

from kvstore.base.phase import Phase
from tests.simulation import failed_seeds
from tests.simulation.everything import fleets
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
    *(f"phase: {phase}" for phase in Phase if phase not in {Phase.SURVEYING, Phase.DISK_FULL}),
    "member replaced",
    "usage measured",
    "clients of all",
    "clients of some members",
    "anonymous: refused",
    "anonymous: served",
    "narrow: denied",
    "narrow: served",
    "gateway responded",
)

SIMULATION = Simulation(
    "tests.simulation.everything",
    run_seed,
    partial(run_seed, is_traced=True),
    PROBES,
    failed_before=failed_seeds.EVERYTHING,
)

FOUNDING = Simulation(
    "tests.simulation.everything --founding",
    partial(run_seed, is_founding=True),
    partial(run_seed, is_founding=True, is_traced=True),
    (
        *(f"fault: {episode.__name__}" for episode in fleets.EPISODES),
        *(f"lists: {kind}" for kind in ("all", "the first three", "up to itself")),
        *(f"the leader goes: {way}" for way in ("SIGTERM", "SIGUSR1", "MemberRemove")),
        "fault: lost_disk_at_founding",
        "all listed peers are empty",
        "only voters go",
        "member replaced",
    ),
    failed_before=failed_seeds.FOUNDING,
)

if __name__ == "__main__":
    arguments = [argument for argument in sys.argv[1:] if argument != "--founding"]
    sys.exit(main(FOUNDING if "--founding" in sys.argv else SIMULATION, arguments))
