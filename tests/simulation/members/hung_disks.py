"""Hung disks in some seeds: as a fault, and as a check that writes continue.

This uses a separate RNG, so that it does not change the histories of other seeds.
"""

from random import Random

from kvstore.base.ids import MemberId
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.clients import Recorder
from tests.simulation.members.records import Fate, Operation

_SHARE_OF_SEEDS = 1 / 3
_MEAN_PAUSE_S = 25.0
_VOTERS_MIN = 3
_RESIGNS_ELECTIONS = 3
"""Two suffice on a real network. Here a round trip and a tick may take half a timeout."""
_RECOVERS_ELECTIONS = 10
"""Leaves time for a split vote or two."""


class HungDisks:
    """The hung disks of one run."""

    def __init__(self, seed: int, recorder: Recorder) -> None:
        self._random = Random(f"hung disks {seed}")
        self._recorder = recorder
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._puts = 0
        self._is_enabled = self._random.random() < _SHARE_OF_SEEDS
        if self._is_enabled:
            self._schedule_fault()

    def check_writes_continue(self, leader: Machine) -> None:
        """Hang the leader's disk in a healthy cluster; check that it resigns and writes resume."""
        voters = sorted(leader.node.member.consensus.membership.voters)
        if not self._is_enabled or len(voters) < _VOTERS_MIN:
            return
        sim, oracle = self._sim, self._cluster.oracle
        election_s = self._cluster.profile.timing.election_s
        others = [voter for voter in voters if voter != leader.id]
        began, end = sim.now, sim.now + _RECOVERS_ELECTIONS * election_s
        leader.hang_disk(end - began)
        done: list[Operation] = []
        while not any(put.fate is Fate.OK for put in done):
            if sim.now >= end:
                oracle.fail("writes_continue", f"no put since the disk of leader {leader.id} hangs")
            if sim.now > began + _RESIGNS_ELECTIONS * election_s and leader.leads:
                oracle.fail("writes_continue", f"{leader.id} still leads, and its disk hangs")
            self._put(self._random.choice(others), done)
            sim.run(sim.now + election_s / 2)
        oracle.record("write beside a hung leader")
        sim.run(end)

    def _put(self, member: MemberId, done: list[Operation]) -> None:
        self._puts += 1
        put = rpc_pb2.PutRequest(key=b"hung", value=b"hung.%d" % self._puts)
        self._recorder.submit("hung", put, done.append, member=member)

    def _schedule_fault(self) -> None:
        self._sim.after(self._random.expovariate(1 / _MEAN_PAUSE_S), self._hang)

    def _hang(self) -> None:
        if self._cluster.is_quiet:
            return
        self._schedule_fault()
        alive = [machine for machine in self._cluster.machines.values() if machine.is_alive]
        leaders = [machine for machine in alive if machine.leads]
        if alive:
            victim = self._random.choice(self._random.choice((alive, leaders or alive)))
            self._sim.log("fault: hung_disk", victim.id)
            self._cluster.oracle.record("fault: hung_disk")
            victim.hang_disk(self._random.uniform(5.0, 20.0))
