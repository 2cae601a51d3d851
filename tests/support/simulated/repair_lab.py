"""A simulated cluster whose members repair themselves, for directed tests."""

from collections.abc import Callable
from dataclasses import replace

from kvstore.base.errors import KeyspaceDamaged
from kvstore.base.ids import MemberId
from kvstore.base.limits import Limits
from kvstore.member.repair.messages import Chunk, Request, Response
from kvstore.raft.consensus import Membership
from kvstore.simulation.fakes.host import SimKeyspaces
from kvstore.simulation.machine import CLUSTER, Machine
from tests.simulation.members.addresses import address_of
from tests.simulation.members.hosts import Host, Site
from tests.support.simulated.member_lab import MemberLab

DAMAGE = KeyspaceDamaged()


class RepairLab(MemberLab):
    def __init__(self, members: int = 3, seed: int = 1, limits: Limits | None = None) -> None:
        super().__init__(members, limits, seed=seed)
        self.publish()
        self.put(self.leader(), b"k", b"v")
        self.elapse(0.1)

    def _create(
        self, voters: frozenset[MemberId], keyspaces: Callable[[MemberId], SimKeyspaces] | None
    ) -> list[Machine]:
        self.site = Site(self.sim, self.network, self.oracle, self._profile)
        self.network.can_connect = self.site.shakes_hands
        urls = {member: (address_of(member),) for member in voters}
        initial = Membership(voters=voters, peer_urls=urls)
        machines: list[Machine] = [self.site.add(member, initial) for member in sorted(voters)]
        self.site.on_replacement = machines.append
        return machines

    @property
    def membership(self) -> Membership:
        return self.leader().node.member.cluster.applied

    def followers(self) -> list[Host]:
        leader = self.leader()
        return [host for host in self.site.hosts.values() if host.is_alive and host is not leader]

    def stopped_follower(self) -> Host:
        host = self.followers()[0]
        host.kill()
        return host

    def send(self, to: Machine, request: Request, *, is_trusted: bool = True) -> Response:
        responses: list[bytes] = []
        to.node.repairs.serve(request.encode(), is_trusted, responses.append)
        self.elapse(1.5)
        return Response.decode(responses[0])

    def check_replaced(self, host: Host, voters: int = 3) -> Host:
        self.elapse(3.0)
        membership = self.membership
        (member,) = [member for member, urls in membership.peer_urls.items() if urls == host.urls]
        assert host.id in membership.removed
        assert member in membership.voters
        assert len(membership.voters) == voters
        assert self.value(self.site.hosts[member], b"k") == b"v"
        return self.site.hosts[member]


def damaged_follower(lab):
    """Return a stopped follower, its log, and the request that it would send."""
    host = lab.stopped_follower()
    lab.elapse(0.01)
    log = host._storage().intact_log(DAMAGE)
    request = Request(
        cluster_id=CLUSTER,
        peer_urls=host.urls,
        old=host.id,
        birth=host.birth,
        cause="test",
        dialed_as=host.id,
    )
    return host, log, replace(request, base_index=log.base_index, base_term=log.base_term)


def chunk_from(lab, donor, request, *, is_trusted=True):
    responses = []
    donor.node.repairs.serve(request.encode(), is_trusted, responses.append)
    while not responses:
        lab.elapse(0.001)
    return Chunk.decode(responses[0])
