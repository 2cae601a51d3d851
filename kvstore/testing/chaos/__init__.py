"""Chaos testing: runs a real cluster under faults, and checks the recorded history.

`schedule` is pure: a seed determines the faults and their times. `injection` applies them to a
`kvstore.testing.Cluster`. `clients` generate seeded requests. `load` runs the clients, records
leader changes, and passes the history to `kvstore.check`. `recipes` is a second workload, for the
client's locks, queues and caches. `run` ties these together. `console` injects faults
interactively.

The same seed gives the same faults and requests, but the timing of real processes varies, so runs
are not reproducible. Only the simulation in `tests/simulation` is deterministic.
"""

from kvstore.testing.chaos.load import ChaosResult, Load
from kvstore.testing.chaos.run import ChaosPlan, Workload, run_chaos
from kvstore.testing.chaos.schedule import FaultKind, ScheduledFault, Step, schedule

Fault = ScheduledFault
"""An older name. The kinds of faults are `kvstore.testing.Fault`."""

__all__ = [
    "ChaosPlan",
    "ChaosResult",
    "Fault",
    "FaultKind",
    "Load",
    "ScheduledFault",
    "Step",
    "Workload",
    "run_chaos",
    "schedule",
]
