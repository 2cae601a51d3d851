"""A multi-step fault: a leader responds to requests from a follower's previous incarnation.

Independent faults line up like this only once in several thousand runs:

1. A follower restarts, and the leader is paused. The follower's requests queue up there.
2. The follower restarts again, and the others elect a new leader.
3. Their disks stall, so that the requests of the new incarnation stay pending.
4. The old leader resumes, and responds.
"""

from collections.abc import Callable

from kvstore.simulation.machine import Machine
from tests.simulation.members.clients import Recorder

_POLL_S = 0.05
_STEP_S_MAX = 8.0
"""Other faults continue meanwhile, so give up if a step stays impossible for this long."""
_REQUEST_WINDOW_S = 1.0
"""The time that clients get to reach each incarnation of the follower."""


class LateResponses:
    """One instance of the fault."""

    def __init__(self, recorder: Recorder, leader: Machine, follower: Machine) -> None:
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._leader = leader
        self._follower = follower

    def begin(self) -> None:
        """Run the first step. Each step schedules the next."""
        self._restart_follower()
        self._once(self._follows_old_leader, self._pause_leader)

    def _pause_leader(self) -> None:
        self._leader.pause(_REQUEST_WINDOW_S)
        self._sim.after(_REQUEST_WINDOW_S / 2, self._restart_again)

    def _restart_again(self) -> None:
        self._restart_follower()
        self._once(self._follows_new_leader, self._stall_disks, meanwhile=self._keep_paused)

    def _stall_disks(self) -> None:
        self._leader.pause(_REQUEST_WINDOW_S)
        for machine in self._cluster.machines.values():
            if machine.is_alive and machine is not self._leader:
                machine.hold_disk(2 * _REQUEST_WINDOW_S)
        self._cluster.oracle.record("old leader resumed after a follower restart")

    def _keep_paused(self) -> None:
        self._leader.pause(2 * _POLL_S)

    def _restart_follower(self) -> None:
        if self._follower.is_alive and not self._cluster.is_quiet:
            self._follower.kill()
            self._follower.restart()

    def _follows_old_leader(self) -> bool:
        return self._follower.node.member.consensus.leader == self._leader.id

    def _follows_new_leader(self) -> bool:
        return self._follower.node.member.consensus.leader not in {None, self._leader.id}

    def _once(
        self,
        is_ready: Callable[[], bool],
        step: Callable[[], None],
        *,
        meanwhile: Callable[[], None] = lambda: None,
    ) -> None:
        deadline = self._sim.now + _STEP_S_MAX

        def poll() -> None:
            if self._cluster.is_quiet or self._sim.now > deadline or not self._leader.is_alive:
                return
            if self._follower.is_alive and is_ready():
                step()
            else:
                meanwhile()
                self._sim.after(_POLL_S, poll)

        poll()
