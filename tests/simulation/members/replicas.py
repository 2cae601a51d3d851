"""Read replicas in some seeds: they are added, promoted, demoted, damaged and removed.

Some never start. Clients use the others like any member, so every guarantee is checked for them.
"""

from collections.abc import Iterable, Mapping
from random import Random

from google.protobuf.message import Message

from kvstore.base.ids import MemberId
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import replicas_pb2, rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.simulation.members.clients import Recorder
from tests.simulation.members.hosts import Host, Site

_SHARE_OF_OPERATORS = 2 / 3
_REPLICAS_MAX = 3
_PLAIN, _FRAGILE, _ABSENT = _KINDS = tuple(
    f"http://{kind}-replica-" for kind in ("plain", "fragile", "absent")
)
"""URL prefixes. Fragile replicas lose their disks and are never promoted. Absent ones never run."""
_PATHS = {
    replicas_pb2.ReadReplicaAddRequest: "/kvstorepb.ReadReplicas/Add",
    replicas_pb2.DemoteRequest: "/kvstorepb.ReadReplicas/Demote",
    rpc_pb2.MemberPromoteRequest: "/etcdserverpb.Cluster/MemberPromote",
    rpc_pb2.MemberRemoveRequest: "/etcdserverpb.Cluster/MemberRemove",
}


def was_added_as_replica(peer_urls: Iterable[str]) -> bool:
    """Whether `Replicas` starts the member at these URLs."""
    return any(url.startswith(_KINDS) for url in peer_urls)


class Replicas:
    """A second operator, who works beside the one that changes the voters and learners."""

    def __init__(self, seed: int, recorder: Recorder, site: Site) -> None:
        self._random = Random(f"replicas {seed}")
        self._recorder = recorder
        self._cluster = recorder.cluster
        self._site = site
        self._sim = site.sim
        self._added = 0
        self._started: set[str] = set()
        if self._cluster.profile.has_operator and self._random.random() < _SHARE_OF_OPERATORS:
            self._list_members_soon()
            self._check_roles()

    def may_link(self, one: MemberId, two: MemberId) -> bool:
        """Whether either would dial the other, which two replicas do not."""
        views = (self._site.hosts[each].node.member.consensus.membership for each in (one, two))
        return not all({one, two} <= view.read_replicas for view in views)

    def _check_roles(self) -> None:
        self._sim.after(0.1, self._check_roles)
        for host in self._site.hosts.values():
            if not host.is_alive:
                continue
            membership = host.node.member.consensus.membership
            for member in sorted(membership.members - membership.read_replicas):
                if any(url.startswith((_FRAGILE, _ABSENT)) for url in membership.peer_urls[member]):
                    self._site.oracle.fail("replica_stays_a_replica", f"{member} at {host.id}")

    def _list_members_soon(self) -> None:
        self._sim.after(self._random.uniform(0.3, 2.5), self._list_members)

    def _list_members(self) -> None:
        if self._cluster.is_quiet:
            return

        def listed(result: CallResult) -> None:
            if self._cluster.is_quiet:
                return
            if isinstance(result, Status):
                self._list_members_soon()
                return
            members = rpc_pb2.MemberListResponse.FromString(result).members
            present = {MemberId(member.ID): member for member in members}
            self._start_those_added(present, queried)
            self._damage_one()
            self._change(self._wanted(present))

        request = rpc_pb2.MemberListRequest(linearizable=True)
        path = "/etcdserverpb.Cluster/MemberList"
        queried = self._recorder.send("replicas", path, request, listed)

    def _start_those_added(
        self, present: Mapping[MemberId, rpc_pb2.Member], queried: Machine
    ) -> None:
        if not queried.is_alive:
            return
        membership = queried.node.member.cluster.applied
        for member in sorted(membership.members & present.keys() - self._site.hosts.keys()):
            url = present[member].peerURLs[0]
            if url.startswith((_PLAIN, _FRAGILE)) and url not in self._started:
                self._started.add(url)
                self._cluster.join(member, membership)
                self._site.oracle.record("replica joined")

    def _wanted(self, present: Mapping[MemberId, rpc_pb2.Member]) -> Message:
        random, repairs = self._random, self._cluster.repairs
        replicas = [member for member in sorted(present) if present[member].isReadReplica]
        promotable = [
            member for member in replicas if not present[member].peerURLs[0].startswith(_FRAGILE)
        ]
        # The members that `Repairs` damages must stay voters, so that a healthy majority remains.
        demotable = [
            member
            for member in sorted(present)
            if member not in replicas and not repairs.looks_after(present[member].peerURLs)
        ]
        choice = random.random()
        if promotable and choice < 0.3:
            return rpc_pb2.MemberPromoteRequest(ID=random.choice(promotable))
        if len(replicas) >= _REPLICAS_MAX:
            return rpc_pb2.MemberRemoveRequest(ID=random.choice(replicas))
        if demotable and choice > 0.6:
            return replicas_pb2.DemoteRequest(ID=random.choice(demotable))
        self._added += 1
        kind = random.choice((_PLAIN, _FRAGILE if repairs.is_enabled else _PLAIN) * 2 + (_ABSENT,))
        return replicas_pb2.ReadReplicaAddRequest(peerURLs=[f"{kind}{self._added}:2380"])

    def _change(self, request: Message) -> None:
        path = _PATHS[type(request)]

        def changed(result: CallResult) -> None:
            record = self._site.oracle.record
            if isinstance(result, Status):
                record(f"refused: {result.text}")
            else:
                record(f"done for a replica: {path.rpartition('/')[2]}")
                if isinstance(request, rpc_pb2.MemberRemoveRequest):
                    self._cluster.repairs.removed_on_purpose.add(MemberId(request.ID))
            self._list_members_soon()

        self._recorder.send("replicas", path, request, changed)

    def _damage_one(self) -> None:
        """Damage a replica, whatever else is damaged: the voters do not depend on it."""
        ready = [host for host in self._site.hosts.values() if _can_be_damaged(host)]
        if not ready or self._random.random() < 0.5:
            return
        host = self._random.choice(ready)
        self._sim.log("fault: damaged replica", host.id)
        self._site.oracle.record("fault: damaged_replica")
        if self._random.random() < 1 / 3:
            host.find_damage()
            return
        host.kill()
        self._sim.after(self._random.choice((0.01, 0.5, 3.0)), host.empty().restart)


def _can_be_damaged(host: Host) -> bool:
    return (
        host.is_alive
        and not host.is_damaged
        and any(url.startswith(_FRAGILE) for url in host.urls)
        and host.id in host.node.member.machine.attributes
    )
