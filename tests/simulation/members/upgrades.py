"""Raises the cluster version: at once in a new cluster, or after a rolling upgrade.

A member with a lower `version_max` stands for an older release. The operator also downgrades
members at the wrong moment, and cuts the power around the request to raise the version.
"""

from dataclasses import replace
from random import Random

from kvstore.apply.command import OperationKind
from kvstore.base.cluster_version import CHECKSUMS, FIRST_VERSION, NEWEST_VERSION
from kvstore.member.config import VersionConfig
from kvstore.simulation.fakes.simulator import START
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import versions_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.simulation.members.clients import Recorder

_RAISE = "/kvstorepb.ClusterVersion/Raise"
_RECKLESS_FOR_S = 240.0
"""When the operator stops downgrading and cutting the power, so that a starved run can still count.

While one member of three is in repair, each of these costs the quorum.
"""


class Upgrades:
    """The releases that the machines run, and the operator who changes them."""

    def __init__(self, seed: int, machines: list[Machine]) -> None:
        """Configure the initial machines, before they start."""
        self._random = random = Random(f"upgrades {seed}")
        self._kind = random.choice(("unchanged", "new", "new", "rolling", "rolling", "rolling"))
        self._delay_s = random.choice((0.0, 2.0))
        self._is_held_back = self._kind == "rolling" and random.random() < 1 / 6
        self._last = machines[-1]
        """The member that is never upgraded, if `_is_held_back`."""
        for machine in machines:
            machine.publishes_name |= self._kind != "unchanged"
            if self._kind == "new":
                machine.founding_version = NEWEST_VERSION
            elif self._kind == "rolling":
                machine.versions = VersionConfig(version_max=FIRST_VERSION, delay_s=self._delay_s)

    def begin(self, recorder: Recorder) -> None:
        """Start the operator's work."""
        self._recorder = recorder
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        if self._kind == "rolling":
            self._sim.after(self._random.uniform(0.0, 15.0), self._replace_a_release)
            self._sim.after(1.0, self._request)

    def verify(self) -> None:
        """Check the version that a converged cluster has reached, and what was written before."""
        oracle, machines = self._cluster.oracle, self._cluster.machines
        leader = next(
            machine for machine in machines.values() if machine.is_alive and machine.leads
        )
        version, members = leader.node.versions.version, leader.node.member.cluster.applied.members
        if self._is_held_back and self._last.id in members and version > FIRST_VERSION:
            oracle.fail("version_is_supported", f"it is {version}, in spite of {self._last.id}")
        used = oracle.first_use.get(OperationKind.REVISION_TIMES)
        raised = oracle.first_use.get(OperationKind.CLUSTER_VERSION)
        if used is not None and (raised is None or used < raised):
            oracle.fail("version_is_supported", f"a new kind at {used}, the rise at {raised}")
        if all(member in machines for member in members):
            present = [machines[member] for member in members]
            is_new = all(machine.founding_version for machine in present)
            common = min(machine.versions.version_max for machine in present)
            has_timer = self._kind == "rolling" and leader.versions.delay_s == 2.0
            if (is_new or has_timer) and version != common:
                oracle.fail("convergence", f"the cluster version is {version}, not {common}")
        if version > FIRST_VERSION:
            oracle.record("version raised")
        for machine in (machines[member] for member in members if member in machines):
            if machine.node.member.machine.backend.has_checksums and not machine.founding_version:
                oracle.record("checksums gained")
                if version < CHECKSUMS:
                    oracle.fail("version_is_supported", f"{machine.id} has checksums at {version}")

    @property
    def _is_reckless(self) -> bool:
        return self._sim.now - START < _RECKLESS_FOR_S

    def _replace_a_release(self) -> None:
        if self._cluster.is_quiet:
            return
        random = self._random
        self._sim.after(random.uniform(1.0, 5.0), self._replace_a_release)
        running = [
            machine
            for machine in self._cluster.machines.values()
            if machine.is_alive and not (self._is_held_back and machine is self._last)
        ]
        older = [machine for machine in running if machine.versions.version_max < NEWEST_VERSION]
        if older and random.random() < 0.85:
            machine = random.choice(older)
            version = random.choice((machine.versions.version_max + 1, NEWEST_VERSION))
        elif running and self._is_reckless and random.random() < 0.2:
            machine, version = random.choice(running), FIRST_VERSION
            self._cluster.oracle.record("member downgraded")
        else:
            return
        self._sim.log(machine.id, "now supports version", version)
        machine.kill()
        machine.versions = replace(machine.versions, version_max=version)
        self._sim.after(random.uniform(0.01, 1.0), machine.restart)

    def _request(self) -> None:
        if self._cluster.is_quiet:
            return
        random, machines = self._random, self._cluster.machines.values()
        self._sim.after(random.uniform(0.3, 2.0), self._request)
        leader = next((machine for machine in machines if machine.is_alive and machine.leads), None)
        if leader is None or leader.node.versions.version == NEWEST_VERSION:
            return

        def responded(result: CallResult) -> None:
            outcome = "refused" if isinstance(result, Status) else "granted"
            self._cluster.oracle.record(f"rise {outcome}")

        request = versions_pb2.ClusterVersionRaiseRequest()
        self._recorder.send("upgrader", _RAISE, request, responded, member=leader.id)
        if leader.node.versions.version < min(leader.node.versions.supported().values()):
            victims = random.choice(([], [leader], [random.choice(list(machines))], list(machines)))
            self._sim.after(random.uniform(0.0, 0.1), self._cut_power, victims)

    def _cut_power(self, victims: list[Machine]) -> None:
        for victim in victims:
            if victim.is_alive and self._is_reckless and not self._cluster.is_quiet:
                self._cluster.oracle.record("fault: power_cut_around_the_rise")
                victim.cut_power()
                self._sim.after(self._random.uniform(0.01, 6.0), victim.restart)
