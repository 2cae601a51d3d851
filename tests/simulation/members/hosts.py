"""Machines that repair themselves, with the server's lifecycle but without its files and sockets.

A member that has only lost its keyspace stays the same `Host`. A replacement is a new `Host` at the
same peer URL. The one that it replaces counts as removed.
"""

from collections import deque
from collections.abc import Callable, Coroutine
from copy import deepcopy
from dataclasses import replace
from functools import partial
from random import Random
from types import coroutine
from typing import NoReturn

from kvstore.base.cluster_version import CHECKSUMS
from kvstore.base.errors import DataLost, KeyspaceDamaged, MemberFailed, ProtocolError
from kvstore.base.ids import MemberId, Term
from kvstore.member.bootstrap import Identity
from kvstore.member.repair.donor import WaitingDonor
from kvstore.member.repair.messages import NOBODY, Chunk, Request, Response
from kvstore.member.repair.recipient import IntactLog, Recipient, Storage
from kvstore.raft.consensus import Membership
from kvstore.server.lifecycle.history import History
from kvstore.server.lifecycle.loop import Lifecycle
from kvstore.server.lifecycle.machine import Event
from kvstore.server.lifecycle.requester import (
    REPAIRABLE,
    Join,
    Requester,
    Wait,
    has_run_before,
    is_stored_at_once,
    negotiate,
)
from kvstore.server.lifecycle.standings import Standings
from kvstore.simulation.fakes.disk import SimDisk
from kvstore.simulation.fakes.host import PowerCut, SimKeyspaces
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.fakes.simulator import DriftingClock, SeededEntropy, Simulator
from kvstore.simulation.machine import _WAL, CLUSTER, Machine, MachineProfile
from kvstore.simulation.oracle import Oracle
from kvstore.transport.session import Refusal
from kvstore.wal.segment import SUFFIX

_TIMEOUT_S = 5.0
_LATE = 0.1
"""The share of lost requests that still arrive, long after their sender has given up on them."""
_CHUNKS_PER_TROUBLE = 10


class _Exit(BaseException):
    """Ends a process at once."""


@coroutine
def _until(begin: Callable[[Callable[..., None]], None]):
    """Call `begin` with a callback, and wait for that callback's result."""
    return (yield begin)


class Site:
    """All hosts of one cluster, and the connections over which they ask for repairs."""

    def __init__(
        self, sim: Simulator, network: SimNetwork, oracle: Oracle, profile: MachineProfile
    ) -> None:
        self.sim = sim
        self.network = network
        self.oracle = oracle
        self.profile = profile
        self.hosts: dict[MemberId, Host] = {}
        self.on_replacement: Callable[[Host], None] = lambda host: None
        self.after_step: Callable[[Host], None] = lambda host: None
        self.random = Random(0)
        self.trouble = 0.0
        """The probability that a request or response is lost, or that its sender crashes."""
        self.state = "new"
        """Every host's --initial-cluster-state."""

    def add(self, member: MemberId, membership: Membership) -> "Host":
        """Create a host, without starting it."""
        if member in self.hosts:
            self.oracle.fail("one_disk_per_id", f"a second disk starts as {member}")
        host = self.hosts[member] = Host(member, self, membership)
        self.network.attach(member, host)
        return host

    def shakes_hands(self, one: MemberId, two: MemberId) -> bool:
        """Whether two members accept each other's hello. One that is refused may stop."""
        is_accepted = True
        pairs = ((self.hosts[one], self.hosts[two]), (self.hosts[two], self.hosts[one]))
        for host, peer in pairs:
            known = peer.node.member.machine.attributes.get(host.id)
            if peer.refuses(host.id):
                host.post(0.0, host.on_refusal, peer.id, Refusal.REMOVED, peer.standings.history())
                is_accepted = False
            elif known is not None and known.birth not in {0, host.birth}:
                host.post(0.0, host.on_refusal, peer.id, Refusal.ALREADY_BOOTSTRAPPED)
                peer.post(0.0, peer.on_refusal, host.id, Refusal.OTHER_BIRTH)
                is_accepted = False
        for host, peer in pairs if is_accepted else ():
            if not host.standings.handle(peer.id, None, peer.standings.history().encode()):
                host.has_forked(peer.id)
        return is_accepted

    def dialed_at(self, host: "Host") -> list[MemberId]:
        """Return the members that running peers dial at the address of `host`."""
        return [
            member
            for peer in self.hosts.values()
            if peer.is_alive and not self.network.is_cut(host.id, peer.id)
            for member, urls in sorted(peer.node.member.cluster.peers.items())
            if host.is_at(urls)
        ]

    def ask(
        self, sender: MemberId, request: Request, done: Callable[[list[Response]], None]
    ) -> None:
        """Send a request to all running members, and collect their responses."""
        responses: list[Response] = []
        peers = [
            host
            for host in self.hosts.values()
            if host.is_alive and not self.network.is_cut(sender, host.id)
        ]
        is_open = True
        responses += self._offers_of_waiting_hosts(sender, request)
        expected = len(peers) + len(responses)

        def finish() -> None:
            nonlocal is_open
            if is_open:
                is_open = False
                done(responses)

        def respond(data: bytes) -> None:
            if is_open and self.random.random() >= self.trouble:
                responses.append(Response.decode(data))
                if len(responses) == expected:
                    self.sim.after(0.001, finish)

        for peer in peers:
            delay_s = self.random.uniform(0.001, 0.05)
            if self.random.random() < self.trouble:
                if self.random.random() >= _LATE:
                    continue
                delay_s = self.random.uniform(_TIMEOUT_S, 4 * _TIMEOUT_S)
            peer.post(delay_s, peer.node.repairs.serve, request.encode(), True, respond)
        self.sim.after(_TIMEOUT_S if peers else 0.01, finish)

    def _offers_of_waiting_hosts(self, sender: MemberId, request: Request) -> list[Response]:
        offers = [
            host.serve_while_waiting(request)
            for host in self.hosts.values()
            if host.id != sender and not self.network.is_cut(sender, host.id)
        ]
        return [Response.decode(offer) for offer in offers if offer]

    def ask_for_chunk(
        self, sender: MemberId, donor: MemberId, request: Request, done: Callable[[Chunk], None]
    ) -> None:
        """Send a request for a chunk. A timeout looks like a donor that ends the transfer."""
        peer, is_open = self.hosts[donor], True

        def finish(chunk: Chunk) -> None:
            nonlocal is_open
            if is_open:
                is_open = False
                done(chunk)

        def respond(data: bytes) -> None:
            self.sim.after(0.001, finish, Chunk.decode(data))

        is_lost = self.random.random() < self.trouble / _CHUNKS_PER_TROUBLE
        if not (is_lost or self.network.is_cut(sender, donor)):
            if peer.is_alive:
                peer.post(0.001, peer.node.repairs.serve, request.encode(), True, respond)
            elif chunk := peer.serve_while_waiting(request):
                respond(chunk)
        self.sim.after(_TIMEOUT_S, finish, Chunk(Term(0), b""))


class Host(Machine):
    """A machine whose disk can be damaged, emptied or rolled back."""

    def __init__(self, member: MemberId, site: Site, membership: Membership) -> None:
        super().__init__(member, site.sim, site.network, site.oracle, site.profile, membership)
        self.urls = membership.peer_urls.get(member, ())
        self.first = self
        """The host with the ID that the flags at this URL derive."""
        self.is_damaged = False
        self.revision_min = site.oracle.last_revision
        """The cluster's revision when this disk was last empty."""
        self.stored: Request | None = None
        """The request of an unfinished repair, on the disk."""
        self.waits_because = ""
        self.gave_up = ""
        self._site = site
        self._marked: int | None = None
        """The generation of the keyspace that is marked as damaged."""
        self._log: IntactLog | None = None
        self._donor: WaitingDonor | None = None
        self._is_empty = False
        self._process: Coroutine | None = None

    def is_at(self, urls: tuple[str, ...]) -> bool:
        """Whether one of these URLs leads to this host."""
        return not set(self.urls).isdisjoint(urls)

    def serve_while_waiting(self, request: Request) -> bytes | None:
        """Respond to another member under repair, if this one is under repair too."""
        is_listening = self._donor is not None and not self._is_empty
        return self._donor.serve(request.encode(), True) if is_listening else None

    def link_up(self, peer: MemberId) -> None:
        if self._site.hosts[peer].is_at(self.node.member.cluster.peers.get(peer, ())):
            self._links.dialable.add(peer)
        super().link_up(peer)

    @property
    def has_unsynced_snapshot(self) -> bool:
        """Whether a whole snapshot has arrived, and is neither installed nor discarded yet."""
        incoming = self.node._snapshots._incoming
        return incoming is not None and incoming.is_finishing

    # --- faults; all but the first two need a stopped process

    def hold_keyspace(self, duration_s: float) -> None:
        """Block the syncs of the keyspace, but not those of the log."""
        self._disk_worker.held_until = self._sim.now + duration_s

    def find_damage(self) -> None:
        """Let a read find a wrong checksum, which marks the keyspace."""
        self.is_damaged, self._marked = True, self.node._snapshots.generation
        self.post(0.0, self.node.member.stop, KeyspaceDamaged("a wrong checksum"))

    def damage_log(self) -> None:
        """Flip a bit in the durable part of the WAL; if there is none, lose the WAL."""
        if not self.flip_a_bit():
            self.lose_log()
        self._rot, self.is_damaged = None, True

    def cut_log(self, before: bytes) -> None:
        """Shorten the WAL's only segment to what precedes these bytes."""
        (name,) = (name for name in self._disk.names(_WAL) if name.endswith(SUFFIX))
        self._disk.truncate(_WAL / name, self._disk.read(_WAL / name).index(before))
        self.is_damaged = True

    def lose_log(self) -> None:
        self._disk, self.is_damaged = SimDisk(), True

    def empty(self) -> "Host":
        """Empty the disk; return the host that a start with the same flags then is."""
        first = self.first
        self.is_removed, first.is_removed = True, False
        first.versions = self.versions
        first._disk, first.keyspaces, first.stored = SimDisk(), SimKeyspaces(), None
        first.is_damaged = first._is_empty = True
        first._marked = None
        first.revision_min = self._oracle.last_revision
        return first

    def image(self) -> Callable[[], None]:
        """Copy the disk; return the function that restores the copy."""
        disk, keyspaces = self._disk.copy(), deepcopy(self.keyspaces)

        def restore() -> None:
            self._disk, self.keyspaces, self.is_damaged = disk, keyspaces, True

        return restore

    # --- the process

    def start(self) -> None:
        if self._process is None:
            self._process = Lifecycle(self, lambda _report: None, rejoins=False).run()
            self._continue(self._process)

    def _continue(self, process: Coroutine, result: object = None) -> None:
        """Run the process up to its next wait, unless it has been killed."""
        if process is not self._process:
            return
        try:
            begin_wait = process.send(result)
        except (StopIteration, _Exit):
            self._process = None
        else:
            begin_wait(partial(self._continue, process))

    def _act(
        self, incarnation: int, held_up: deque, action: Callable[..., None], arguments: tuple
    ) -> None:
        super()._act(incarnation, held_up, self._step, (action, arguments))

    def _step(self, action: Callable[..., None], arguments: tuple) -> None:
        action(*arguments)
        if self.is_alive and self.node.member.failure is None:
            self._site.after_step(self)

    def _end(self) -> None:
        self._process = None
        super()._end()

    def on_refusal(self, peer: MemberId, reason: Refusal, history: History | None = None) -> None:
        """Let the member decide on a refused connection, as the server does."""
        if (failure := self.standings.decide(peer, reason, history)) is not None:
            # A member that was removed before it got an entry must ask whether it was replaced.
            self.is_damaged |= reason is Refusal.REMOVED and isinstance(failure, DataLost)
            self.node.member.stop(failure)

    def _stopped(self, failure: BaseException) -> None:
        if self.is_damaged and isinstance(failure, REPAIRABLE):
            self.post(0.0, self._continue, self._process, failure)
        else:
            super()._stopped(failure)

    def _open(self, entropy: SeededEntropy) -> None:
        super()._open(entropy)
        self.standings = Standings(
            self.node.member, repairs_itself=True, birth=self.birth, disconnect=self.has_forked
        )

    def _tick(self) -> None:
        self.standings.tick()
        super()._tick()

    def has_forked(self, peer: MemberId) -> None:
        """Fail the run: within a minority of faults, no comparison may find a fork."""
        self._oracle.fail("one_history", f"{self.id} takes the history of {peer} for another")

    # --- the lifecycle's `Steps`

    async def inspect(self) -> Event:
        if self.stored is None and self._marked is not None and self._has_fetched():
            self._marked, self.is_damaged = None, False
        if self._is_empty and self.stored is None:
            await self._find_place()
        if self.stored is not None or self._marked is not None:
            raise KeyspaceDamaged("an earlier run found damage")
        return Event.DONE

    async def run_member(self) -> None:
        try:
            super().start()
        except REPAIRABLE:
            self._disk.kill()
            raise
        if self.is_alive:
            process, failure = self._process, await _until(lambda _resume: None)
            self.kill()
            self._process = process
            raise failure

    async def repair(self, failure: MemberFailed) -> None:
        if not self.is_damaged:
            raise failure
        self._sim.log(self.id, "repairs itself:", failure)
        self._oracle.record(f"repair after {type(failure).__name__}")
        request = self.stored or replace(self._by_flags(), cause=str(failure))
        if self.stored is None and type(failure) is not DataLost:
            request = replace(request, old=self.id, birth=self.birth)
        if is_stored_at_once(failure):
            self.stored = request
        self._heal_disk()
        self._donor = None if self.stored else WaitingDonor(self._storage(), failure)
        self._log = None if self.stored else self._storage().intact_log(failure)
        self._requester = Requester(request, failure, SeededEntropy(self._site.random), self._log)
        try:
            ending = await negotiate(self._requester, self, DriftingClock(self._sim))
        finally:
            self._donor = None
        if isinstance(ending, Join):
            self._join(ending)
        elif ending is not None:
            self.gave_up, self.is_removed = ending
            self._oracle.record("repair refused: removed" if self.is_removed else "repair given up")
            self._exit_for_a_restart()

    async def _find_place(self) -> None:
        responses = await _until(partial(self._site.ask, self.id, self._by_flags()))
        is_new = self._site.state == "new"
        leader = next((response for response in responses if response.is_confirmed), None)
        if has_run_before(responses, self.id if is_new else NOBODY):
            self.stored = replace(self._by_flags(), cause="the disk is empty")
        elif is_new:
            self._oracle.record("emptied member starts under its first ID")
            self._is_empty, self.birth = False, self._site.random.getrandbits(63)
        elif leader is not None and leader.holder:
            self._join(Join(CLUSTER, leader.holder, leader.membership))
        else:
            self.is_removed = leader is not None
            self._exit_for_a_restart()

    # --- the negotiation's `Peers`

    async def ask(self, request: Request) -> list[Response]:
        for member in self._site.dialed_at(self):
            self._requester.on_dialed(member)
        responses = await _until(partial(self._site.ask, self.id, self._requester.request))
        random = self._site.random
        if random.random() < self._site.trouble:
            self._oracle.record("crash during a repair")
            loses_disk = random.random() < 1 / 3 and not self._has_peer_without_log()
            (self.empty() if loses_disk else self)._exit_for_a_restart()
        self._sim.log(self.id, "repair:", [response.verdict.value for response in responses])
        return responses

    async def fetch(self, request: Request, offer: Response) -> bool:
        recipient = Recipient(self._storage(), self._log, self._requester.request)
        ask = partial(self._site.ask_for_chunk, self.id, offer.donor)
        try:
            while not self._add(recipient, await _until(partial(ask, recipient.request))):
                pass
        except ProtocolError:
            recipient.discard()
            await _until(partial(self._sim.after, 1.0))
            return False
        self._oracle.record("keyspace fetched")
        return True

    def store(self, request: Request) -> None:
        self.stored = request

    async def wait(self, request: Request, wait: Wait) -> None:
        self.waits_because = wait.why
        await _until(partial(self._sim.after, wait.pause_s))

    # --- the disk and the supervisor

    def _by_flags(self) -> Request:
        return Request(cluster_id=CLUSTER, peer_urls=self.urls)

    def _exit_for_a_restart(self) -> NoReturn:
        self._restart_later()
        raise _Exit

    def _heal_disk(self) -> None:
        """End the faults that were meant for the process that has exited, as `start` does."""
        self._disk.fault = None
        self.free_disk()
        self.keyspaces.fail_syncs(syncs_fail=False)

    def _storage(self) -> Storage:
        return Storage(
            identity=Identity(
                cluster_id=CLUSTER,
                member_id=self.id,
                birth=self.birth,
                founding_version=self.founding_version,
            ),
            keyspaces=self.keyspaces,
            wal_directory=_WAL,
            disk=self._disk,
            limits=self._profile.limits,
            entropy=SeededEntropy(self._site.random),
        )

    def _has_fetched(self) -> bool:
        self._heal_disk()
        log = self._storage().intact_log(KeyspaceDamaged())
        return log is not None and log.generation != self._marked

    def _add(self, recipient: Recipient, chunk: Chunk) -> bool:
        random = self._site.random
        self._heal_disk()
        if random.random() < 2 * self._site.trouble:  # only the last chunk reaches the WAL's disk
            self._disk.fault, self._start_cut_after = self._fault, random.randint(1, 12)
        try:
            return recipient.add(chunk)
        except PowerCut:
            self._oracle.record("power cut while installing a keyspace")
            self._disk.crash(SeededEntropy(random))
            self.keyspaces.crash()
            self._exit_for_a_restart()
        finally:
            self._start_cut_after = None

    def _has_peer_without_log(self) -> bool:
        """Whether losing this disk too could leave no majority with its WALs."""
        return any(
            host is not self and not host.is_removed and host.is_damaged and host._marked is None
            for host in self._site.hosts.values()
        )

    def _join(self, join: Join) -> NoReturn:
        self._oracle.record("member replaced")
        self.is_removed = True
        host = self._site.add(join.member_id, join.membership)
        host.first, host.versions, host._is_healed = self.first, self.versions, self._is_healed
        host.publishes_name = True
        if join.cluster_version >= CHECKSUMS:
            host.founding_version = join.cluster_version
        self._site.on_replacement(host)
        host.start()
        raise _Exit
