"""A complete chaos run: start a cluster, inject faults under load, heal, and check."""

import threading
from collections.abc import Callable, Collection
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from kvstore.check import Verdict
from kvstore.testing.chaos.injection import describe, inject, missing_faults, target_of
from kvstore.testing.chaos.load import HEAL_S, ChaosResult, Load
from kvstore.testing.chaos.recipes.load import RecipeLoad
from kvstore.testing.chaos.schedule import FaultKind, Step, kinds_of, schedule
from kvstore.testing.cluster import Cluster
from kvstore.testing.faults import Fault
from kvstore.testing.program import KVSTORED, Program

_DISK_MIB = 512

Say = Callable[[str], None]


class Workload(StrEnum):
    """What the clients of a run do."""

    API = "api"
    """Requests for keys, leases and watches, which test the server."""
    RECIPES = "recipes"
    """Locks, elections, queues, caches and the client's other recipes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChaosPlan:
    """The settings of a run."""

    seed: int
    duration_s: float
    members: int = 3
    program: Program = KVSTORED
    kinds: Fault | Collection[FaultKind] = tuple(FaultKind)
    """Such as `Fault.KILL_MEMBER | Fault.PARTITION`; by default all that members can suffer."""
    key_clients: int = 5
    pause_s: float = 0.1
    """A client's mean pause between requests."""
    asks_progress: bool = True
    """Whether watches send progress requests."""
    check_s: float = 600.0
    """The checker's time limit."""
    directory: Path = Path()
    """The directory for the history and the timeline."""
    workload: Workload = Workload.API
    """`key_clients`, `pause_s`, `asks_progress` and `check_s` apply only to the default."""


def run_chaos(plan: ChaosPlan, say: Say = lambda _: None) -> ChaosResult:
    """Execute the plan; `say` receives one line per event.

    Raises:
        MemberDidNotStart: the cluster did not start.
    """
    chosen = kinds_of(plan.kinds)
    missing = {k: why for k, why in missing_faults(plan.program).items() if k in chosen}
    for kind, why in missing.items():
        say(f"without {kind.value}: {why}")
    kinds = [kind for kind in chosen if kind not in missing]
    cluster = Cluster(
        plan.members,
        program=plan.program,
        disk_mib=_DISK_MIB if FaultKind.FULL_DISK in kinds else None,
        own_clocks=FaultKind.SKEW in kinds,
    )
    is_good = False
    try:
        cluster.start()
        load = _load(plan, cluster)
        injector = _Injector(plan, cluster, kinds, load, say)
        load.run(injector.run)
        if isinstance(load, Load):
            result = load.judged(plan.directory, check_s=plan.check_s, counts=injector.counts)
        else:
            result = load.judged(plan.directory, counts=injector.counts)
        is_good = result.verdict is Verdict.HOLDS
        return result
    finally:
        if not is_good:
            say(f"the members' logs are kept in {cluster.directory}")
        cluster.close(keep=not is_good)


def _load(plan: ChaosPlan, cluster: Cluster) -> Load | RecipeLoad:
    if plan.workload == Workload.RECIPES:
        return RecipeLoad(cluster, seed=plan.seed)
    return Load(
        cluster,
        seed=plan.seed,
        key_clients=plan.key_clients,
        pause_s=plan.pause_s,
        asks_progress=plan.asks_progress,
    )


class _Injector:
    """Executes the fault schedule while clients use the cluster."""

    def __init__(
        self,
        plan: ChaosPlan,
        cluster: Cluster,
        kinds: Collection[FaultKind],
        load: Load | RecipeLoad,
        say: Say,
    ) -> None:
        self._plan = plan
        self._cluster = cluster
        self._kinds = kinds
        self._load = load
        self._say = say
        self.counts: dict[str, int] = {kind.value: 0 for kind in kinds}

    def run(self) -> None:
        """Inject the steps in order, and heal each before the next."""
        resting = threading.Event()
        load = self._load
        for step in self._steps():
            resting.wait(max(0.0, step.starts_s - load.elapsed_s))
            if load.elapsed_s > self._plan.duration_s:
                break  # healing has used up the remaining time
            self._carry_out(step, resting)
            if isinstance(load, Load):
                load.move_a_watch()
        resting.wait(max(0.0, self._plan.duration_s - load.elapsed_s))

    def _steps(self) -> Collection[Step]:
        return list(
            schedule(
                self._plan.seed,
                duration_s=self._plan.duration_s,
                members=self._plan.members,
                kinds=self._kinds,
            )
        )

    def _carry_out(self, step: Step, resting: threading.Event) -> None:
        bands = []
        recorder = self._load.recorder
        leader = self._cluster.leader_now()
        for fault in step.faults:
            member = target_of(self._cluster, fault)
            text = describe(fault, member, is_leader=member is leader)
            self._say(f"{self._load.elapsed_s:7.2f} s  {text}, for {step.lasts_s:g} s")
            bands.append(recorder.begin("fault", fault.kind.value, member.name))
            inject(self._cluster, fault, member)
            self.counts[fault.kind.value] += 1
        resting.wait(step.lasts_s)
        self._cluster.heal(HEAL_S)
        for band in bands:
            recorder.end(band)
