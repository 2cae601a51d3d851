"""Inspections of one member's storage: backups, hashes and streamed lists.

Each must include every write acknowledged before it was requested, on any member.
"""

from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from kvstore.base.errors import Code
from kvstore.member.node import Node
from kvstore.server.restore.backup import summary
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status, StreamRequest
from tests.simulation.members.clients import Recorder
from tests.simulation.members.records import Inspection

_KEYS = rpc_pb2.RangeRequest(key=b"k/", range_end=b"k0")


class PendingInspection:
    """An inspection in progress."""

    def __init__(self, recorder: Recorder, machine: Machine, what: str) -> None:
        self._recorder = recorder
        self._machine = machine
        self._what = what
        self._invoked = recorder.sim.now
        self._node, self._unconfirmed = self._majority()

    def complete(self, revision: int) -> None:
        """Record the revision that was returned, unless the member lacked a quorum."""
        if self._majority() == (self._node, self._unconfirmed):
            inspection = Inspection(self._what, self._machine.id, self._invoked, revision)
            self._recorder.records.inspections.append(inspection)
            self._recorder.cluster.oracle.record(f"inspected: {self._what}")

    def _majority(self) -> tuple[Node | None, int]:
        if not self._machine.is_alive:
            return None, 0
        return self._machine.node, self._machine.node.member.metrics.unconfirmed_reads


def backup_revision(backup: bytes) -> int:
    """Return the revision that a backup holds."""
    with TemporaryDirectory(prefix="kvstore-sim-") as place:
        path = Path(place) / "backup"
        path.write_bytes(backup)
        return summary(path, lambda _: None).revision


class InspectionClient:
    """An operator who requests hashes and streamed lists from random members."""

    def __init__(self, name: str, recorder: Recorder) -> None:
        self._name = name
        self._recorder = recorder
        self._sim = recorder.sim
        self._rng = recorder.sim.rng
        self._next()

    def _next(self) -> None:
        self._sim.after(self._rng.uniform(0.1, 2.0), self._inspect)

    def _inspect(self) -> None:
        cluster = self._recorder.cluster
        if cluster.is_quiet:
            return
        machine = cluster.machines[cluster.any_member()]
        if self._rng.random() < 0.5:
            self._hash(machine)
        else:
            _Streamed(self._recorder, machine, self._next)

    def _hash(self, machine: Machine) -> None:
        pending = PendingInspection(self._recorder, machine, "hash")

        def on_result(result: CallResult) -> None:
            if not isinstance(result, Status):
                pending.complete(rpc_pb2.HashKVResponse.FromString(result).hash_revision)
            self._next()

        path, request = "/etcdserverpb.Maintenance/HashKV", rpc_pb2.HashKVRequest()
        self._recorder.send(self._name, path, request, on_result, member=machine.id)


class _Streamed:
    """Reads one list as a stream."""

    def __init__(self, recorder: Recorder, machine: Machine, done: Callable[[], None]) -> None:
        self._inspection = PendingInspection(recorder, machine, "streamed list")
        self._done = done
        self._whole = rpc_pb2.RangeStreamResponse()
        path = "/etcdserverpb.KV/RangeStream"
        stream = StreamRequest(recorder.wire, machine, path, self, message_s=0.001)
        stream.request(_KEYS.SerializeToString())

    def received(self, message: bytes, sent_state: int) -> None:
        self._whole.MergeFromString(message)

    def ended(self, status: Status) -> None:
        if status.code is Code.OK:
            self._inspection.complete(self._whole.range_response.header.revision)
        self._done()
