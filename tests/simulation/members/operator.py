"""An operator who continuously adds, starts, promotes and removes members."""

from collections.abc import Iterable, Mapping

from google.protobuf.message import Message

from kvstore.base.ids import MemberId
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.simulation.members.clients import Recorder
from tests.simulation.members.replicas import was_added_as_replica

_PAUSE_S = (0.5, 3.0)
_MORE_MAX = 2
"""The most members beyond the cluster's initial size."""
_NAMES = {
    rpc_pb2.MemberAddRequest: "MemberAdd",
    rpc_pb2.MemberPromoteRequest: "MemberPromote",
    rpc_pb2.MemberRemoveRequest: "MemberRemove",
}


class Operator:
    """Lists the members before each random change, so a lost response does not matter."""

    def __init__(self, name: str, recorder: Recorder) -> None:
        self._name = name
        self._recorder = recorder
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._rng = recorder.sim.rng
        self._addresses = 0
        self._usual = len(self._cluster.machines)
        self._list_members_soon()

    def _list_members_soon(self) -> None:
        self._sim.after(self._rng.uniform(*_PAUSE_S), self._list_members)

    def _list_members(self) -> None:
        if self._cluster.is_quiet:
            return
        request = rpc_pb2.MemberListRequest(linearizable=True)

        def listed(result: CallResult) -> None:
            if self._cluster.is_quiet:
                return
            if isinstance(result, Status):
                self._list_members_soon()
                return
            members = rpc_pb2.MemberListResponse.FromString(result).members
            present = {
                MemberId(member.ID): member for member in members if not member.isReadReplica
            }
            self.start_those_added(present, queried)
            self._change(self._wanted(present))

        path = "/etcdserverpb.Cluster/MemberList"
        queried = self._recorder.send(self._name, path, request, listed)

    def start_those_added(self, present: Iterable[MemberId], queried: Machine) -> None:
        """Start the added members that are not running yet, with the queried member's view."""
        if not queried.is_alive:
            return
        membership = queried.node.member.cluster.applied
        for member in present:
            if member not in membership.members or member in self._cluster.machines:
                continue
            urls = membership.peer_urls[member]
            if not (self._cluster.repairs.looks_after(urls) or was_added_as_replica(urls)):
                self._cluster.join(member, membership)

    def _wanted(self, present: Mapping[MemberId, rpc_pb2.Member]) -> Message:
        rng = self._rng
        learners = [member for member in present if present[member].isLearner]
        if learners and rng.random() < 0.7:
            return rpc_pb2.MemberPromoteRequest(ID=learners[0])
        can_grow = len(present) < self._usual + _MORE_MAX
        removable = self._cluster.repairs.removable(present)
        if not removable or len(present) < self._usual or (can_grow and rng.random() < 0.5):
            self._addresses += 1
            url = f"http://added-{self._addresses}:2380"
            return rpc_pb2.MemberAddRequest(peerURLs=[url], isLearner=rng.random() < 0.5)
        return rpc_pb2.MemberRemoveRequest(ID=rng.choice(removable))

    def _change(self, request: Message) -> None:
        name = _NAMES[type(request)]
        if isinstance(request, rpc_pb2.MemberRemoveRequest):
            self._cluster.repairs.leaving.add(MemberId(request.ID))

        def changed(result: CallResult) -> None:
            record = self._cluster.oracle.record
            record(f"refused: {result.text}" if isinstance(result, Status) else f"done: {name}")
            if isinstance(request, rpc_pb2.MemberRemoveRequest) and isinstance(result, bytes):
                self._cluster.repairs.removed_on_purpose.add(MemberId(request.ID))
            self._list_members_soon()

        self._recorder.send(self._name, f"/etcdserverpb.Cluster/{name}", request, changed)
