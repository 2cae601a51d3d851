"""Streams backups from any member during faults, and restores a cluster from the last one."""

from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from kvstore.apply.backup_file import check_digest
from kvstore.base.errors import Code
from kvstore.base.ids import MemberId
from kvstore.base.key_range import KeyRange
from kvstore.mvcc import RangeQuery
from kvstore.raft.consensus import Membership
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.fakes.simulator import Simulator
from kvstore.simulation.machine import Machine
from kvstore.simulation.oracle import Oracle
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status, StreamRequest, UnaryRequest, Wire
from tests.simulation.members.clients import Recorder
from tests.simulation.members.inspections import (
    InspectionClient,
    PendingInspection,
    backup_revision,
)
from tests.simulation.members.profile import Profile

_EVERYTHING = KeyRange(b"\x00", None)
_INITIAL_MEMBERS = Membership(voters=frozenset({MemberId(1), MemberId(2), MemberId(3)}))
_TIMEOUT_S = 60.0
_STEP_S = 0.5


class Backups:
    """Holds the most recent complete backup."""

    def __init__(self) -> None:
        self.newest: bytes | None = None

    def verify(self, oracle: Oracle, profile: Profile) -> None:
        """Check that a restored cluster has the original's state at one revision, and serves."""
        if self.newest is None:
            return
        with TemporaryDirectory(prefix="kvstore-sim-") as place:
            path = Path(place) / "backup"
            path.write_bytes(self.newest)
            check_digest(path, lambda _: None)
            _Restored(path, oracle, profile).verify()


class BackupClient:
    """An operator who takes backups sequentially, each from a random member."""

    def __init__(self, name: str, recorder: Recorder, backups: Backups) -> None:
        self._name = name
        self._wire = recorder.wire
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._rng = recorder.sim.rng
        self._backups = backups
        self._recorder = recorder
        self._blobs: list[bytes] = []
        self._again_soon()
        InspectionClient(f"{name}'s inspector", recorder)

    def _again_soon(self) -> None:
        self._sim.after(self._rng.uniform(1.0, 15.0), self._begin)

    def _begin(self) -> None:
        if self._cluster.is_quiet:
            return
        self._blobs = []
        machine = self._cluster.machines[self._cluster.any_member()]
        self._sim.log(self._name, "streams from", machine.id)
        self._inspection = PendingInspection(self._recorder, machine, "backup")
        stream = StreamRequest(
            self._wire,
            machine,
            "/etcdserverpb.Maintenance/Snapshot",
            self,
            message_s=self._rng.choice((0.001, 0.5)),
        )
        stream.request(rpc_pb2.SnapshotRequest().SerializeToString())

    def received(self, message: bytes, sent_state: int) -> None:
        self._blobs.append(rpc_pb2.SnapshotResponse.FromString(message).blob)

    def ended(self, status: Status) -> None:
        is_whole = status.code is Code.OK
        self._sim.log(self._name, "ended:", status.text or "whole")
        self._cluster.oracle.record("backup taken" if is_whole else "backup cut short")
        if is_whole:
            self._backups.newest = backup = b"".join(self._blobs)
            self._inspection.complete(backup_revision(backup))
        self._again_soon()


class _Restored:
    """A fault-free cluster of three members, all restored from the same file."""

    def __init__(self, backup: Path, former: Oracle, profile: Profile) -> None:
        self._former = former
        self._sim = sim = Simulator(0)
        self._oracle = Oracle(sim)
        self._calm = calm = replace(
            profile, has_operator=False, start_cuts=0.0, switch_cuts=0.0, message_loss=0.0
        )
        network = SimNetwork(sim, delay_s=calm.delay_s)
        self._machines = [
            Machine(member, sim, network, self._oracle, calm, _INITIAL_MEMBERS)
            for member in sorted(_INITIAL_MEMBERS.voters)
        ]
        for machine in self._machines:
            network.attach(machine.id, machine)
            machine.restore(backup)
            machine.start()
        network.connect_all()

    def verify(self) -> None:
        revision = self._machines[0].node.member.machine.store.revision
        if revision > self._former.last_revision:
            self._former.fail("backup_is_one_revision", f"it is of revision {revision}")
        live: dict[bytes, bytes] = {}
        for past in range(2, revision + 1):
            self._oracle.history[past] = self._former.history[past]
            for event in self._former.history[past].events:
                if event.is_delete:
                    live.pop(event.key, None)
                else:
                    live[event.key] = event.key_value
        expected = [live[key] for key in sorted(live)]
        for machine in self._machines:
            found = machine.node.member.keyspace.view().range(RangeQuery(keys=_EVERYTHING)).kvs
            if found != expected:
                self._former.fail(
                    "backup_is_one_revision",
                    f"{len(found)} keys restored of revision {revision}, not {len(expected)}, "
                    "or with other values",
                )
        self._serve(revision)
        self._former.record("cluster restored")

    def _serve(self, revision: int) -> None:
        """Check that a put continues the history after the backup's revision."""
        sim, results = self._sim, list[CallResult]()
        put = rpc_pb2.PutRequest(key=b"restored").SerializeToString()
        until = sim.now + _TIMEOUT_S
        while sim.now < until:
            wire = Wire(sim, self._calm.client_delay_s)
            path = "/etcdserverpb.KV/Put"
            UnaryRequest(wire, self._machines[0], path, put, results.append, timeout_s=9.0)
            before = len(results)
            while len(results) == before:
                sim.run(sim.now + _STEP_S)
            result = results[-1]
            if isinstance(result, bytes):
                written = rpc_pb2.PutResponse.FromString(result).header.revision
                if written <= revision:
                    self._former.fail("backup_is_one_revision", f"continues at {written}")
                return
        self._former.fail("convergence", f"a restored cluster returns {results[-1]}")
