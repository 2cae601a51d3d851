"""Makes idle virtual time cheap: a healthy cluster skips most of its ticks and heartbeats.

While it dozes, Raft's clock stands still on all members, so no election begins. Requests are served
as usual, and all other clocks run on, including those of leases.
"""

from collections.abc import Callable

from kvstore.simulation.cluster import Cluster
from kvstore.simulation.fakes.simulator import DriftingClock, Simulator

DOZING_SEED_MIN = 2**20
"""Dozing changes which latencies are drawn. Recorded plans with lower seeds keep their schedule."""
_CHECK_S = 0.25
_AWAKE_CHECKS = 2
"""How many checks in a row must find nothing to do."""
_DOZING_CHECKS = 18
"""After these it wakes anyway, for periodic work such as the progress notifications of watches."""


class Dozing(DriftingClock):
    """Decides when the members skip ticks, and is the clock of their Raft."""

    def __init__(self, sim: Simulator, cluster: Cluster, is_disturbed: Callable[[], bool]) -> None:
        super().__init__(sim)
        self._cluster = cluster
        self._is_disturbed = is_disturbed
        self._idle_checks = 0
        self._dozed_s = 0.0
        self._dozes_since: float | None = None
        for machine in cluster.machines:
            machine.raft_clock = self
        sim.after(_CHECK_S, self._check)

    def monotonic(self) -> float:
        return (self._dozes_since or self._sim.now) - self._dozed_s

    def _check(self) -> None:
        is_due = self._idle_checks >= _AWAKE_CHECKS + _DOZING_CHECKS
        self._idle_checks = self._idle_checks + 1 if not is_due and self._is_idle() else 0
        dozes = self._idle_checks >= _AWAKE_CHECKS
        if self._dozes_since is not None:
            self._dozed_s += self._sim.now - self._dozes_since
        self._dozes_since = self._sim.now if dozes else None
        for machine in self._cluster.machines:
            machine.doze(dozes=dozes)
        self._sim.after(_CHECK_S, self._check)

    def _is_idle(self) -> bool:
        if self._is_disturbed() or not self._cluster.is_settled():
            return False
        leader = self._cluster.leader
        assert leader is not None
        return not leader.node.member.machine.lessor.has_expired(self._sim.now)
