"""Bugs of released libraries, which a search must find from scratch."""

from dataclasses import dataclass

from kvstore.simulation import Fault

OLDER_PACKAGES = ("patroni==4.0.5", "etcd3==0.12.0", "tenacity==6.1.0", "six==1.17.0")
"""They are installed apart, and put in front of the current ones."""


@dataclass(frozen=True)
class Bug:
    symptom: str
    """A part of the failure's traceback."""
    faults: Fault = Fault.ALL
    needs_older_packages: bool = True
    is_fixed: bool = False
    """Whether the current packages must pass the plan, and a search."""


BUGS = {
    "tooz_release": Bug("the lock is still held", needs_older_packages=False),
    "patroni_unavailable": Bug("lost a lock that it holds", is_fixed=True),
    # Any failed request would end this program before it waits.
    "etcd3_waiter": Bug("waits for a free lock", Fault.PAUSE_WORKER),
    "apscheduler_thread": Bug("in get_next_run_time"),
}
"""By the name of the module that has the test."""
