"""Hosts that are started with `--peers`, and no operator: they found, join and vote by themselves.

Users are on. Backups and strangers are left to the other scenario, which keeps a seed cheap.
"""

import asyncio
from collections.abc import Sequence
from pathlib import Path

from kvstore.simulation.fakes.simulator import START
from kvstore.simulation.oracle import Oracle
from kvstore.wire.pb import rpc_pb2
from tests.simulation.everything.histories import Endpoint
from tests.simulation.everything.hosts import Host
from tests.simulation.everything.mistakes import stop_in_any_order
from tests.simulation.everything.restores import FromSnapshot
from tests.simulation.everything.runtime import Loop
from tests.simulation.everything.site import Site
from tests.simulation.outcome import VIRTUAL_MIN_S

VOTERS = 3
_MAJORITY = 2
_HOSTS = 5
_REPLACE_AFTER_S = 6
_FORGET_AFTER_S = 14


class Fleet(Site):
    """Up to five replicas of an application. `members` are those that are meant to run."""

    def __init__(self, loop: Loop, oracle: Oracle, directory: Path) -> None:
        super().__init__(loop, oracle, directory, hosts=_HOSTS)
        self.rng.shuffle(self.hosts)  # the lowest URL founds, and may be that of any host
        self.forgets = self.rng.random() < 0.5
        heartbeat_ms = self.rng.choice((300, *[1000] * 7))  # ticks are much of a seed's cost
        self.flags = [
            f"--heartbeat-interval={heartbeat_ms}",
            f"--election-timeout={5 * heartbeat_ms}",
            *("--backup-target=", "--scrub-interval=0s", "--corrupt-check-time=0s"),
            f"--replace-voter-after={_REPLACE_AFTER_S}s",
            f"--forget-after={_FORGET_AFTER_S if self.forgets else 0}s",
            *self.rng.choice(((), ("--snapshot-count=10", "--snapshot-catchup-entries=5"))),
        ]
        self.lists: dict[Host, Sequence[Host]] = {}
        self.port_opened = self._check_one_cluster
        self._clusters: dict[Host, int] = {}
        """The cluster of each disk that a member has run on."""
        self._first_start = loop.create_future()

    def enlist(self, host: Host, listed: Sequence[Host]) -> None:
        """Set a host's `--peers`, for its next start."""
        self.lists[host] = listed
        host.cluster_flags = [f"--peers={','.join(peer.peer_url for peer in listed)}"]

    def wipe(self, host: Host) -> None:
        host.wipe()
        self._clusters.pop(host, None)

    def forget_cluster(self) -> None:
        self._clusters.clear()

    def voters(self) -> list[Host]:
        """Return the voters of a settled cluster."""
        membership = self.members[0].process.node.member.consensus.membership
        urls = {membership.peer_urls[voter][0] for voter in membership.voters}
        return [host for host in self.hosts if host.peer_url in urls]

    async def found(self) -> None:
        """Start three to five hosts in any order, with one of the usual kinds of lists."""
        rng = self.rng
        self.members = self.hosts[: rng.choice((3, 3, 4, 5))]
        kind = rng.choice(("all", "the first three", "up to itself"))
        self.oracle.record(f"lists: {kind}")
        for number, host in enumerate(self.members, 1):
            count = {"all": _HOSTS, "the first three": 3, "up to itself": max(3, number)}[kind]
            self.enlist(host, self.members[:count])
        self.troubles.brew()
        starts = [self._start_after(host, rng.choice((0, 0, 1, 6))) for host in self.members]
        await asyncio.gather(*starts, self._disturb_founding())
        await self.settle()
        await self.add_users()
        self.root.begin(per_s=5.0, weights=(2, 1, 20, 0))

    async def settle(self) -> None:
        """Expect that all members serve, that three of them vote, and that no other host does."""
        await self.calm()
        await self.expect(self._is_whole, f"{self.members} do not end up with {VOTERS} voters")
        if self.has_users:
            await self.expect_service(self.members)

    async def _start_after(self, host: Host, delay_s: float) -> None:
        await self.linger(delay_s)
        if not host.is_enabled:
            host.start()

    async def _disturb_founding(self) -> None:
        """Around the moment of founding, let troubles begin, and perhaps lose one disk."""
        rng = self.rng
        await asyncio.wait([self._first_start], timeout=rng.choice((2.0, 30.0, 30.0, 30.0)))
        founder = self._first_start.result() if self._first_start.done() else self.members[0]
        self.troubles.brew(within_s=rng.choice((0.01, 0.5, 3.0)))
        await self.linger(0.0, 0.1, 1.0)
        if rng.random() < 0.6:
            host = rng.choice((founder, *self.members))
            self.fault("lost_disk_at_founding", host)
            await self.crash(host)
            self.wipe(host)
            host.start()

    def _check_one_cluster(self, host: Host) -> None:
        if host.endpoint.history is not self.history:  # a restore has missed it
            return
        cluster = host.process.node.member.config.cluster_id
        if others := {other: known for other, known in self._clusters.items() if known != cluster}:
            self.oracle.fail("one_cluster", f"{host} runs in cluster {cluster}, beside {others}")
        self._clusters[host] = cluster
        if not self._first_start.done():
            self._first_start.set_result(host)

    def _reserved_votes(self) -> set[int]:
        """Return the voters in the leader's list, if they are a bare majority."""
        for host in self.members:
            if (member := host.process.node.member).is_leader:
                now, listed = member.consensus.membership, member.config.peers.listed
                voters = {voter for voter in now.voters if now.peer_urls[voter][0] in listed}
                return voters if len(voters) == _MAJORITY else set()
        return set()

    async def _is_whole(self) -> bool:
        request = rpc_pb2.MemberListRequest(linearizable=True)
        for host in self.members:
            if not (host.is_alive and await self.ask("Cluster/MemberList", request, [host])):
                return False
        if not all(host.is_alive for host in self.members):
            return False
        nodes = [host.process.node.member for host in self.members]
        membership, ids = nodes[0].consensus.membership, {member.id for member in nodes}
        if absent := self._reserved_votes() - ids:
            request = rpc_pb2.MemberRemoveRequest(ID=min(absent))
            await self.ask("Cluster/MemberRemove", request, self.members)  # as the guide says
            return False
        return (
            all(member.cluster.applied == membership for member in nodes)
            and all(member.consensus.membership == membership for member in nodes)
            and all(member.consensus.leader and not member.is_recovering for member in nodes)
            and len(membership.voters) == VOTERS
            and membership.voters <= ids <= membership.voters | membership.read_replicas
            and not (self.forgets and membership.members - ids)
        )


async def scale_up(fleet: Fleet) -> None:
    """Start the other hosts: new ones, and ones that have left, were forgotten, or were away."""
    running = fleet.members
    fleet.members = list(fleet.hosts)
    for host in fleet.hosts:
        if host not in running:
            lists = (fleet.hosts[:3], fleet.hosts, [*running, host])
            fleet.enlist(
                host, fleet.rng.choice([peers for peers in lists if set(peers) & set(running)])
            )
            host.start()


async def scale_down(fleet: Fleet) -> None:
    """Take any hosts away at once, by SIGTERM or by leaving, until three are left."""
    await _grow(fleet)
    await fleet.calm()  # a handover needs a quorum
    await fleet.settle()
    going = fleet.rng.sample(fleet.members, len(fleet.members) - VOTERS)
    if set(going) <= set(fleet.voters()):
        fleet.oracle.record("only voters go")
    fleet.members = [host for host in fleet.members if host not in going]
    await asyncio.gather(*(_retire(fleet, host) for host in going))
    # No timeout has passed yet, so only a handover can have brought this about.
    await asyncio.sleep(0.5)
    staying = [host.process.node.member for host in fleet.members]
    leader = next((member for member in staying if member.is_leader), None)
    if leader is None or not leader.consensus.membership.voters <= {
        member.id for member in staying
    }:
        fleet.oracle.fail("a_member_hands_over", f"{going} took a vote or the leadership along")


async def _retire(fleet: Fleet, host: Host) -> None:
    await fleet.linger(0.0, 0.0, 0.05, 0.5)
    # Listed nodes that only stop keep their majority.
    lists = [set(listed) for listed in fleet.lists.values() if host in listed]
    may_stop = all(len(listed & set(fleet.members)) >= _MAJORITY for listed in lists)
    way = fleet.rng.choice(("SIGUSR1", "MemberRemove", *["SIGTERM"] * 2 * may_stop))
    member = host.process.node.member
    fleet.oracle.record(f"{'the leader' if member.is_leader else 'a member'} goes: {way}")
    if way == "SIGTERM":
        await host.stop(is_graceful=True)
        return

    async def has_left() -> bool:
        if host.is_alive and way == "SIGUSR1":
            host.post(0.0, host.process.leave)
            await asyncio.sleep(2.0)
        elif host.is_alive:
            request = rpc_pb2.MemberRemoveRequest(ID=member.id)
            await fleet.ask("Cluster/MemberRemove", request, [host])
        return not host.is_enabled

    await fleet.expect(has_left, f"{host} cannot leave")


async def _grow(fleet: Fleet) -> None:
    if len(fleet.members) == VOTERS:
        await scale_up(fleet)
        await fleet.settle()
        fleet.troubles.brew()


async def dead_host(fleet: Fleet) -> None:
    """Lose a host for good, without notice."""
    await _grow(fleet)
    host = fleet.rng.choice(fleet.members)
    fleet.members = fleet.others(host)
    await fleet.crash(host)


async def long_partition(fleet: Fleet) -> None:
    """Cut a host off until it has lost its vote, or about until it is forgotten."""
    fleet.troubles.isolate(fleet.rng.choice(fleet.members), fleet.rng.uniform(8.0, 24.0))


async def rolling_restart(fleet: Fleet) -> None:
    for host in fleet.rng.sample(fleet.members, 2):
        await host.stop()
        host.start()
        await fleet.linger(0.1, 2.0)


async def lost_disk(fleet: Fleet) -> None:
    """Start a host without its data, perhaps while it cannot reach the others."""
    host = fleet.rng.choice(fleet.members)
    await fleet.crash(host)
    fleet.wipe(host)
    if fleet.rng.random() < 0.3:
        fleet.troubles.isolate(host, 6.0)
    host.start()


async def missing_volumes(fleet: Fleet) -> None:
    """Start all hosts but one or two without their volumes, and later with them."""
    await fleet.calm()
    await fleet.settle()
    if len(fleet.members) > VOTERS:  # move a vote, perhaps to a host that is not listed
        host = fleet.rng.choice(fleet.voters())
        await host.stop(is_graceful=True)
        host.start()
        await fleet.settle()
    rng, voters = fleet.rng, fleet.voters()
    unlisted = [host for host in fleet.members if host not in fleet.hosts[:3]]
    kept = [rng.choice([host for host in voters if host in unlisted] or voters)]
    kept += rng.choice(([], [host for host in unlisted if host not in voters]))
    emptied = [host for host in fleet.members if host not in kept]
    await fleet.crash(*emptied)
    for host in emptied:
        host.data_dir.rename(fleet.directory / f"volume-{host}")
        host.start()
    if any(set(fleet.lists[host]) <= set(emptied) for host in emptied):
        fleet.oracle.record("all listed peers are empty")  # only the calls of a member tell them
    else:
        for host in kept:
            fleet.troubles.isolate(host, rng.choice((0.1, 6.0)))
    await asyncio.sleep(7.0)
    await fleet.crash(*emptied)
    for host in emptied:
        host.wipe()
        (fleet.directory / f"volume-{host}").rename(host.data_dir)
        host.start()


async def _shut_down(fleet: Fleet) -> tuple[list[Host], list[Host]]:
    """Stop five hosts with one list of three, in any order; return those three, and the others."""
    await scale_up(fleet)
    await fleet.settle()
    listed = fleet.voters()
    await fleet.crash(*fleet.hosts)
    for host in fleet.hosts:
        fleet.enlist(host, listed)
        host.start()
    await fleet.settle()
    await fleet.expect(lambda: fleet.root.save(listed[0]), "no snapshot is saved")
    await stop_in_any_order(fleet, fleet.hosts, is_graceful=True)
    return listed, [host for host in fleet.hosts if host not in listed]


async def shutdown(fleet: Fleet) -> None:
    """After a shutdown, the listed hosts serve without the others."""
    fleet.members, _ = await _shut_down(fleet)
    for host in fleet.members:
        host.start()


async def restore_of_the_listed(fleet: Fleet) -> None:
    """Restore one listed host, empty the other two, and forget the rest for a while."""
    listed, forgotten = await _shut_down(fleet)
    fleet.forget_cluster()
    for host in listed:
        host.wipe()
    fleet.members = listed[:1]
    source = FromSnapshot(fleet, is_bumped=False)
    fleet.put_in_service(source.restore(listed[0], listed[0].data_dir))
    fleet.members = listed
    for host in listed:
        host.endpoint = Endpoint(fleet.history)
    for host in fleet.hosts:
        host.start()
    await fleet.settle()
    await fleet.linger(8.0)
    await fleet.crash(*forgotten)
    for host in forgotten:
        host.wipe()
        host.endpoint = Endpoint(fleet.history)


async def rest(fleet: Fleet) -> None:
    """Leave the hosts alone for as long as the seed needs to count."""
    await asyncio.sleep(max(START + VIRTUAL_MIN_S - fleet.sim.now, 5.0))


EPISODES = (
    scale_up,
    scale_down,
    dead_host,
    long_partition,
    rolling_restart,
    lost_disk,
    missing_volumes,
    shutdown,
    restore_of_the_listed,
)
