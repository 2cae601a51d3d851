"""Shared by all simulations: running a seed, its outcome, and whether it counts."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Protocol

from kvstore.simulation.fakes.simulator import START, Simulator
from kvstore.simulation.oracle import Violation

OPERATIONS_MIN = 200
FAULTS_MIN = 5
VIRTUAL_MIN_S = 60.0
_PACE = 1.05
_FAULTS_FOR_MAX_S = 480.0
"""A run without enough operations and faults by this time does not count."""
_STEP_S = 2.0


@dataclass(slots=True)
class Outcome:
    """The result of running a seed."""

    seed: int
    guarantee: str = ""
    """The violated guarantee; empty if there is none."""
    detail: str = ""
    counts: Counter[str] = field(default_factory=Counter)
    trace: list[str] = field(default_factory=list)
    virtual_s: float = 0.0
    operations: int = 0

    @property
    def is_counted(self) -> bool:
        """Whether the run had enough operations, faults and virtual time to count."""
        return (
            self.operations >= OPERATIONS_MIN
            and faults_in(self.counts) >= FAULTS_MIN
            and self.virtual_s >= VIRTUAL_MIN_S
            and self.counts["converged"] == 1
        )

    def __str__(self) -> str:
        return (
            f"{self.operations} operations, {faults_in(self.counts)} faults, "
            f"{self.virtual_s:.1f} virtual seconds"
        )


class Cluster(Protocol):
    """One run of a simulation."""

    faults_for_s: float
    """The minimum duration of fault injection in virtual seconds, excluding convergence."""

    @property
    def sim(self) -> Simulator: ...

    @property
    def counts(self) -> Counter[str]: ...

    @property
    def operations(self) -> int:
        """The number of completed client operations."""
        ...

    def converge(self) -> None:
        """Heal all faults, check that the cluster recovers, and verify the records."""
        ...


def is_ahead(cluster: Cluster) -> bool:
    """Whether the clients are ahead of the rate that the seed needs to count."""
    elapsed_s = cluster.sim.now - START
    return cluster.operations > _PACE * OPERATIONS_MIN * elapsed_s / cluster.faults_for_s


def faults_in(counts: Counter[str]) -> int:
    """Return the total number of injected faults."""
    return sum(count for what, count in counts.items() if what.startswith("fault: "))


def run(seed: int, cluster: Cluster, *, is_traced: bool) -> Outcome:
    """Inject faults until the seed counts, then heal and verify."""
    sim = cluster.sim
    outcome = Outcome(seed, counts=cluster.counts)
    try:
        sim.run(START + cluster.faults_for_s)
        while not _is_enough(cluster) and sim.now < START + _FAULTS_FOR_MAX_S:
            sim.run(sim.now + _STEP_S)
        cluster.converge()
    except Violation as violation:
        outcome.guarantee, outcome.detail = violation.guarantee, str(violation)
    except Exception as problem:  # any exception that stops a member is a failure
        outcome.guarantee = f"no_exception ({type(problem).__name__})"
        outcome.detail = f"{problem!r} (at {sim.now - START:.4f} s)"
        if is_traced:
            print("\n".join(sim.trace or []))
            raise
    outcome.trace = sim.trace or []
    outcome.virtual_s = sim.now - START
    outcome.operations = cluster.operations
    return outcome


def _is_enough(cluster: Cluster) -> bool:
    return cluster.operations >= OPERATIONS_MIN and faults_in(cluster.counts) >= FAULTS_MIN
