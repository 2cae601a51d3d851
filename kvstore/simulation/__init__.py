"""Deterministic simulation: your code, the real client and real members in virtual time.

    @simulated(members=3)
    async def test_no_job_runs_twice(world):
        done = []
        await world.run(worker(world.client(), done), worker(world.client(), done))
        assert len(done) == len(set(done))

Only the clock, the RNGs, the scheduler, the sockets and the disks are fakes. A `Plan`, a seed and a
few faults, determines a run completely. A search draws plans, and one that fails is shrunk.

From the top down:
- `search` has the decorator, and `verdicts` reports failures. A `campaign` runs the plans that
  `exploration` chooses and `planning` draws, and sums up their `coverage`. `shrinking` simplifies
  one that fails. `faults` defines plans. Earlier runs supply `routes` to requests, and `windows` in
  which a fault can end.
- `world` runs a test once. `isolation` keeps real clocks and I/O out of the run, the `watchdog`
  ends one that is stuck, and `divergence` explains one that does not replay.
- `simulated_members` gives each example of a `ConsistencyTest` a world, and a `kit_cluster` in it.
- `injector` records the requests of `workers` in the `timeline`, as `triggers` with their
  `call_sites`, and begins faults, which `endings` ends. `task_failures` sees to it that no
  exception is lost. `observer`, `holders` and `lost_traffic` add what no request shows,
  and `explanation` and `page` present it.
- `cluster` connects clients to members. Each runs on a `machine`, and an `oracle` checks that they
  agree. kvstore's own simulation tests use these two directly, with harsher faults.
  `dozing` makes their idle time cheap, and `client_port` adds the JSON gateway.
- `fakes` has the simulator, and what replaces the operating system.
"""

from kvstore.simulation.errors import NotSimulated, SimulationFailed, TimeLimitExceeded
from kvstore.simulation.faults import Cue, Fault, Plan, PlannedFault
from kvstore.simulation.planning import plans
from kvstore.simulation.search import simulated
from kvstore.simulation.simulated_members import SimulatedMembers
from kvstore.simulation.workers import Worker
from kvstore.simulation.world import Run, World, simulate

__all__ = [
    "Cue",
    "Fault",
    "NotSimulated",
    "Plan",
    "PlannedFault",
    "Run",
    "SimulatedMembers",
    "SimulationFailed",
    "TimeLimitExceeded",
    "Worker",
    "World",
    "plans",
    "simulate",
    "simulated",
]
