"""Damaged and lost disks in some seeds, which the members must repair by themselves.

One initial member or its successor is damaged at a time, so that a healthy majority remains; only
keyspaces are lost together. All other faults continue meanwhile. This uses a separate RNG, so
that it does not change other seeds.
"""

from collections.abc import Iterable, Mapping
from random import Random

from kvstore.base.errors import DataLost
from kvstore.base.ids import LogIndex, MemberId
from kvstore.member.repair.messages import Request, Response
from kvstore.server.lifecycle.requester import GiveUp, Join, Requester
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.simulation.machine import CLUSTER, Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.clients import Recorder
from tests.simulation.members.hosts import Host, Site
from tests.simulation.members.profile import Profile

_SHARE_OF_SEEDS = 1 / 2
_VOTERS_MIN = 3
_DAMAGES = ("damaged_keyspace", "damaged_log", "lost_log", "empty_disk", "empty_disk")
_SETTLES_S = 5.0


def run_duplicate(site: Site, of: Host) -> GiveUp | Join:
    """Run a second process with a member's flags and an empty disk, until it decides."""
    request = Request(cluster_id=CLUSTER, peer_urls=of.urls, cause="the disk is empty")
    requester = Requester(request, DataLost(), SeededEntropy(site.random))
    while True:
        rounds: list[list[Response]] = []
        site.ask(of.id, requester.request, rounds.append)
        while not rounds:
            site.sim.run(site.sim.now + 0.5)
        if isinstance(step := requester.step(rounds[0], site.sim.now), GiveUp | Join):
            return step


class Repairs:
    """The damages of one run."""

    def __init__(self, seed: int, site: Site, profile: Profile) -> None:
        """Configure the initial hosts, before they start."""
        self._random = site.random = Random(f"repairs {seed}")
        self._site = site
        self._sim = site.sim
        self.is_enabled = self._random.random() < _SHARE_OF_SEEDS and profile.voters >= _VOTERS_MIN
        self.removed_on_purpose: set[MemberId] = set()
        self.leaving: set[MemberId] = set()
        """The members whose removal was requested: it may take effect at any later time."""
        self._urls = {url for host in site.hosts.values() for url in host.urls}
        self._published_at: dict[MemberId, LogIndex] = {}
        """For each member, an index by which its birth ID was applied."""
        self._victim: MemberId | None = None
        self._is_healed = False
        if self.is_enabled:
            site.trouble = self._random.choice((0.0, 0.05, 0.15))
            # Added members may not know the birth IDs yet, which `new` would rely on.
            site.state = "existing" if profile.has_operator else "new"
            for host in site.hosts.values():
                host.publishes_name = True
            self._poll()

    def looks_after(self, peer_urls: Iterable[str]) -> bool:
        """Whether the member at these URLs starts by itself."""
        return self.is_enabled and not self._urls.isdisjoint(peer_urls)

    def removable(self, present: Mapping[MemberId, rpc_pb2.Member]) -> list[MemberId]:
        """Return the members whose removal leaves a healthy majority: added or damaged ones."""
        return sorted(
            member
            for member, listed in present.items()
            if member == self._victim or not self.looks_after(listed.peerURLs)
        )

    @property
    def are_done(self) -> bool:
        """Whether no disk is damaged, and every running member knows all successors as voters."""
        if not self.is_enabled:
            return True
        own = self._own
        running = [host for host in self._site.hosts.values() if host.is_alive]
        return not any(host.is_damaged for host in own) and all(
            host.id in other.node.member.cluster.applied.voters for host in own for other in running
        )

    def heal(self) -> None:
        """End the faults."""
        self._is_healed, self._site.trouble = True, 0.0

    def check_duplicate_and_old_image(self, leader: Machine, recorder: Recorder) -> None:
        """In a healthy cluster, start a duplicate of a follower, and then roll its disk back."""
        followers = [host for host in self._own if host is not leader]
        if not self.is_enabled or len(self._own) < _VOTERS_MIN:
            return
        sim, oracle, host = self._sim, self._site.oracle, self._random.choice(followers)
        if isinstance(run_duplicate(self._site, host), Join):
            oracle.fail("duplicate_evicts_nobody", f"{host.id} was replaced while connected")
        oracle.record("duplicate refused")
        host.kill()
        restore = host.image()
        host.restart()
        put = rpc_pb2.PutRequest(key=b"image", value=b"image")
        recorder.submit("image", put, lambda _: None, member=leader.id)
        sim.run(sim.now + _SETTLES_S)
        oracle.record("fault: old_image")
        host.kill()
        restore()
        host.restart()
        sim.run(sim.now + 2 * _SETTLES_S)
        if host.is_alive:  # a snapshot has restored what it lost
            host.is_damaged = False

    def check_leader_rolled_back(self, leader: Host, recorder: Recorder) -> None:
        """Let a bare majority commit a write, and restart the leader at once without it."""
        sim, network, oracle = self._sim, self._site.network, self._site.oracle
        voters = leader.node.member.consensus.membership.voters
        if not self.is_enabled or len(voters) < _VOTERS_MIN or leader not in self._own:
            return
        restore, end = leader.image(), sim.now + _SETTLES_S
        for lagging in self._random.sample(sorted(voters - {leader.id}), (len(voters) - 1) // 2):
            network.stall(leader.id, lagging, end)
        done: list[object] = []
        put = rpc_pb2.PutRequest(key=b"image", value=b"leader")
        recorder.submit("leader image", put, done.append, member=leader.id)
        while not done and sim.now < end:
            sim.run(sim.now + 0.01)
        oracle.record("fault: old_image_of_leader")
        leader.kill()
        restore()
        leader.restart()
        sim.run(sim.now + 2 * _SETTLES_S)
        if leader.is_alive:  # it has caught up under its ID
            leader.is_damaged = False

    def verify(self) -> None:
        """Check that nobody has taken the place of a member that the operator removed."""
        hosts = self._site.hosts
        leader = next((host for host in hosts.values() if host.is_alive and host.leads), None)
        used = leader.node.member.cluster.applied.peer_urls.values() if leader else ()
        for member in sorted(self.removed_on_purpose & hosts.keys()):
            if hosts[member].urls in used:
                self._site.oracle.fail("removed_stays_removed", f"{member} has a successor")

    @property
    def _own(self) -> list[Host]:
        hosts = self._site.hosts.values()
        return [host for host in hosts if not host.is_removed and self.looks_after(host.urls)]

    def _poll(self) -> None:
        if self._is_healed:
            return
        self._sim.after(self._random.uniform(0.2, 2.0), self._poll)
        own = self._own
        for host in own:
            if host.is_alive and host.id in (machine := host.node.member.machine).attributes:
                self._published_at.setdefault(host.id, machine.applied.index)
        ready = [host for host in own if host.is_alive and self._is_birth_durable(host)]
        staying = sum(host.id not in self.leaving for host in own)
        if ready and staying >= _VOTERS_MIN and self.are_done and self._random.random() < 1 / 3:
            self._damage(self._random.choice(ready))

    def _is_birth_durable(self, host: Host) -> bool:
        """Whether no peer can forget the member's birth ID. Before that, a loss can go unseen."""
        index = self._published_at.get(host.id)
        return index is not None and all(
            other.is_alive and other.node.housekeeping._checkpointed_index >= index
            for other in self._own
        )

    def _damage_more_keyspaces(self, first: Host) -> None:
        """Leave one keyspace, and only one that every other log can continue from."""
        if self._site.state != "new":  # the operator may remove the last healthy member
            return
        others = [host for host in self._own if host is not first]
        spared = self._random.choice(others)
        for host in others:
            is_covered = spared.journal.durable_index >= host.journal.first_index
            if host is not spared and is_covered and self._random.random() < 1 / 2:
                self._site.oracle.record("fault: another damaged keyspace")
                host.find_damage()

    def _damage(self, host: Host) -> None:
        kind = self._random.choice(_DAMAGES)
        self._sim.log("fault:", kind, host.id)
        self._site.oracle.record(f"fault: {kind}")
        self._victim = host.id
        if kind == "damaged_keyspace":
            host.find_damage()
            self._damage_more_keyspaces(host)
            return
        host.kill()
        if kind == "damaged_log":
            host.damage_log()
        elif kind == "lost_log":
            host.lose_log()
        else:
            host = host.empty()
        self._sim.after(self._random.choice((0.01, 0.5, 3.0)), host.restart)
