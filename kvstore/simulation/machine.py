"""One simulated host. Its disk and keyspaces survive a crash; its member process does not."""

import errno
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random

from kvstore.apply import Outcome, Reply, attributes_operation
from kvstore.apply.command import OperationKind
from kvstore.auth.passwords import COST_MIN
from kvstore.base import fast_paths
from kvstore.base.clock import Clock
from kvstore.base.errors import CorruptWal, MemberFailed, MemberRemoved, MemberTooOld, RpcError
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import Limits
from kvstore.member import MemberConfig
from kvstore.member.bootstrap import Identity, open_member
from kvstore.member.config import VersionConfig
from kvstore.member.node import Node
from kvstore.mvcc import Changes
from kvstore.raft.consensus import Membership
from kvstore.raft.raft import Raft
from kvstore.raft.timing import RaftTiming
from kvstore.rpc.access import AccessControl
from kvstore.rpc.call import Method
from kvstore.rpc.header import ResponseHeaders
from kvstore.server.config.auth import AuthSettings
from kvstore.server.restore.backup import GENERATION, Plan, begin_log, fill_keyspace
from kvstore.server.services import Services
from kvstore.simulation.fakes.disk import SimDisk
from kvstore.simulation.fakes.host import PowerCut, SimKeyspaces, SimLinks, SimScheduler, SimWorker
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.fakes.simulator import DriftingClock, SeededEntropy, Simulator
from kvstore.simulation.oracle import ObservedHost, Oracle
from kvstore.wal.recovery import recover
from kvstore.wal.segment import HEADER_BYTES, WalIdentity
from kvstore.wal.write_ahead_log import WriteAheadLog

CLUSTER = ClusterId(0xC1)
_WAL = Path("/member/wal")
_SLOW_PATH_MEMBER = 1
_RESTART_S = 0.3
_FULL_DISK_BYTES = 6000
"""The space left on a full disk: a record or two may still fit."""


_Action = tuple[Callable[..., None], tuple[object, ...]]
"""A callback and its arguments."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineProfile:
    """The speeds, limits and spontaneous faults of a simulation's machines."""

    timing: RaftTiming
    limits: Limits
    iteration_s: float
    """The duration of a loop iteration. Input that arrives meanwhile shares the next one."""
    disk_s: tuple[float, float]
    """The shortest and the longest duration of a sync."""
    ticks: int = 1
    """The number of ticks per heartbeat interval."""
    message_loss: float = 0.0
    """The probability that a message is dropped, as when a link's queue is full."""
    drift: float = 0.0
    start_cuts: float = 0.0
    """The probability of a power cut while a member starts."""
    switch_cuts: float = 0.0
    """The probability of a power cut soon after a snapshot is installed."""

    @property
    def publishes_name(self) -> bool:
        """Whether members publish their attributes, which membership changes require."""
        return False


class Machine:
    """A host that runs one member, and can be paused, killed or powered off."""

    def __init__(  # noqa: PLR0913, PLR0917
        self,
        member_id: MemberId,
        sim: Simulator,
        network: SimNetwork,
        oracle: Oracle,
        profile: MachineProfile,
        initial_members: Membership,
        keyspaces: SimKeyspaces | None = None,
    ) -> None:
        self.id = member_id
        self.birth: int = member_id
        self.is_alive = False
        self.is_removed = False
        self.fan_out_s = 0.0
        """Virtual time that each call of the watch hub takes."""
        self.versions = VersionConfig()
        """Takes effect at the next start. A lower `version_max` stands for an older release."""
        self.founding_version = 0
        self.publishes_name = profile.publishes_name
        self.raft_clock: Clock | None = None
        """Takes the place of the machine's clock in Raft, from the next start."""
        self.methods: dict[str, Method] = {}
        self.connections: dict[object, Callable[[], None]] = {}
        """The clients' open connections, each with a callback for when the process exits."""
        self._sim = sim
        self._network = network
        self._oracle = oracle
        self._profile = profile
        self._initial_members = initial_members
        self._disk = SimDisk()
        self.keyspaces = keyspaces or SimKeyspaces()
        self._rate = 1.0 + sim.rng.uniform(-profile.drift, profile.drift)
        self._incarnation = 0
        self._paused_until = 0.0
        self._hangs_until = 0.0
        self._held_up: deque[_Action] = deque()
        self._late_timers: deque[_Action] = deque()
        self._may_fail = False
        self._is_healed = False
        self._dozes = self._has_skipped_tick = False
        self._start_cut_after: int | None = None
        self._rot: tuple[Path, int, int] | None = None
        """The file, offset and bit mask of a corruption that has not been detected yet."""

    # --- lifecycle

    def start(self) -> None:
        """Start the member's process; the power may be cut while it starts."""
        self._incarnation += 1
        rng, profile = self._sim.rng, self._profile
        entropy = SeededEntropy(Random(rng.getrandbits(64)))
        if not self._is_healed and rng.random() < profile.start_cuts:
            self._start_cut_after = rng.randint(1, 12)
        self._disk.fault = self._fault
        self._disk.free_bytes = None
        self.keyspaces.fill(is_full=False)
        self.keyspaces.fail_syncs(syncs_fail=False)
        self._may_fail = False
        try:
            self._open(entropy)
        except PowerCut:
            self._oracle.record("power cut while starting")
            self._disk.crash(entropy)
            self.keyspaces.crash()
            self._restart_later()
            return
        except MemberTooOld:
            self._upgrade()
            self._disk.kill()
            self._restart_later()
            return
        except CorruptWal:
            if self._rot is None:
                raise
            self._oracle.record("bit rot found")
            self._repair()
            self._restart_later()
            return
        finally:
            self._start_cut_after = None
        if self._rot is not None:
            self._oracle.fail("corruption_is_found", f"{self.id} starts in spite of {self._rot}")
        self.is_alive = True
        self.node.start()
        if self.publishes_name:
            self.publish_name()
        self._tick()
        self._sim.log(self.id, "starts at", self.node.member.machine.applied.index)

    def restore(self, backup: Path) -> None:
        """Restore a backup onto the empty disk, as an initial member of a new cluster."""
        plan = Plan(
            data_dir=_WAL.parent,
            wal_dir=None,
            initial_members=self._initial_members,
            member_id=self.id,
        )
        backend = self.keyspaces.open(GENERATION)
        head, _ = fill_keyspace(backup, plan, backend, lambda _: None)
        wal, _ = WriteAheadLog.open(
            _WAL,
            disk=self._disk,
            limits=self._profile.limits,
            identity=WalIdentity(CLUSTER, self.id),
            entropy=SeededEntropy(self._sim.rng),
        )
        begin_log(wal, plan, head)

    def kill(self) -> None:
        """Kill the process. Writes that reached the page cache survive."""
        self._end()
        self._disk.kill()
        self.keyspaces.kill()

    def cut_power(self) -> None:
        """Cut the power. Unsynced writes may be lost or torn."""
        self._end()
        self._start_cut_after = self._sim.rng.randint(1, 4)
        self._log_worker.cut_off()
        self._disk_worker.cut_off()
        self._start_cut_after = None
        self._disk.fault = None
        self._disk.crash(SeededEntropy(self._sim.rng))
        self.keyspaces.crash()

    def restart(self) -> None:
        """Start the member, unless it is running or has been removed."""
        if not (self.is_alive or self.is_removed):
            self.start()

    def publish_name(self) -> None:
        """Publish the member's attributes, as a server does at startup."""

        def done(outcome: Outcome) -> None:
            if not isinstance(outcome, Reply):
                self.post(1.0, self.publish_name)

        payload = attributes_operation(self.id, self.node.versions.attributes())
        self.node.member.propose(OperationKind.MEMBER_ATTRIBUTES, payload, done)

    def stop_as_removed(self) -> None:
        """Stop the member, because a peer has refused it as removed."""
        if not self.is_removed:
            self._stopped(MemberRemoved("refused by a peer"))

    def refuses(self, peer: MemberId) -> bool:
        """Whether this member refuses `peer` as removed."""
        return self.is_alive and peer in self._links.refused

    def post(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Run `action` after `delay_s` or the current pause, unless the process exits first."""
        self._sim.after(delay_s, self._act, self._incarnation, self._held_up, action, arguments)

    def set_timer(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Like `post`, but after a pause run `action` after all posted actions.

        A resumed event loop reads its sockets before it runs timers.
        """
        self._sim.after(delay_s, self._act, self._incarnation, self._late_timers, action, arguments)

    def doze(self, *, dozes: bool) -> None:
        """Stop the member's ticks, or resume them."""
        self._dozes = dozes
        if self._has_skipped_tick and not dozes:
            self._has_skipped_tick = False
            self.set_timer(0.0, self._tick)

    # --- faults

    def pause(self, duration_s: float) -> None:
        """Suspend the process. Its clock keeps running."""
        self._paused_until = max(self._paused_until, self._sim.now + duration_s)

    def resume(self) -> None:
        """End a pause early."""
        self._paused_until = 0.0
        self._resume(self._incarnation)

    @property
    def is_paused(self) -> bool:
        return self._sim.now < self._paused_until

    @property
    def access(self) -> AccessControl:
        """The running member's authentication and authorization."""
        return self._services.access

    @property
    def leads(self) -> bool:
        """Whether the member considers itself the leader."""
        return self.node.member.is_leader

    def hold_disk(self, duration_s: float) -> None:
        """Block all syncs for `duration_s`."""
        until = max(self._sim.now + duration_s, self._hangs_until)
        self._log_worker.held_until = until
        self._disk_worker.held_until = until

    def hang_disk(self, duration_s: float) -> None:
        """Like `hold_disk`, but a sync on the event loop also blocks the whole process."""
        self._hangs_until = self._sim.now + duration_s
        self.hold_disk(duration_s)

    def fail_syncs(self) -> None:
        """Make the next sync fail, which must stop the member."""
        self._may_fail = True
        self.keyspaces.fail_syncs(syncs_fail=True)
        self._disk.fault = _failing_sync

    def fill_disk(self) -> None:
        """Leave almost no free space, until `free_disk` or the next start."""
        self._may_fail = True
        self._disk.free_bytes = self._sim.rng.randint(0, _FULL_DISK_BYTES)
        self.keyspaces.fill(is_full=True)

    def fill_log_disk(self) -> None:
        """Fill only the WAL's disk."""
        self._disk.free_bytes = 0

    def free_disk(self) -> None:
        self._disk.free_bytes = None
        self.keyspaces.fill(is_full=False)

    def defragment(self) -> None:
        """Start a defragmentation, unless one is running."""

        def done(error: RpcError | None) -> None:
            self._oracle.record("defragmented" if error is None else f"refused: {error.message}")

        if not self.node.defragmentation.is_running:
            self.node.defragmentation.start(done)

    def flip_a_bit(self) -> bool:
        """Flip a bit in the durable part of the closed WAL; return False if that is empty."""
        assert not self.is_alive
        names = self._disk.names(_WAL)
        log = recover(_WAL, names, self._disk, WalIdentity(CLUSTER, self.id))
        if log is None or log.watermark <= log.segments[0].start:
            return False
        rng = self._sim.rng
        position = rng.randrange(log.segments[0].start, log.watermark)
        segment = next(each for each in log.segments if position < each.end)
        offset = HEADER_BYTES + position - segment.start
        self._rot = (_WAL / segment.name, offset, 1 << rng.randrange(8))
        self._disk.rot(*self._rot)
        return True

    def heal(self) -> None:
        """End all faults except pauses, whose queued actions must still run in order."""
        self._is_healed = True
        self._repair()
        self.restart()
        self._links.loss = 0.0
        self._log_worker.held_until = self._disk_worker.held_until = self._hangs_until = 0.0
        self.free_disk()
        self.keyspaces.fail_syncs(syncs_fail=False)
        if self._disk.fault is _failing_sync:
            self._disk.fault = self._fault

    # --- the network's endpoint

    def link_up(self, peer: MemberId) -> None:
        other = self._network.endpoint(peer)
        assert isinstance(other, Machine)
        self.post(0.0, self._link_up, peer, other.node.member.incarnation)

    def link_down(self, peer: MemberId) -> None:
        self.post(0.0, self._link_down, peer)

    def deliver(self, sender: MemberId, message: bytes, *, is_stale: bool) -> None:
        if not is_stale:  # the transport discards a closed link's messages
            self._act(self._incarnation, self._held_up, self._receive, (sender, message))

    # --- internals

    def _open(self, entropy: SeededEntropy) -> None:
        sim, profile, member_id = self._sim, self._profile, self.id
        opened = open_member(
            Identity(
                cluster_id=CLUSTER,
                member_id=member_id,
                birth=self.birth,
                founding_version=self.founding_version,
            ),
            self.keyspaces,
            _WAL,
            disk=self._disk,
            initial_members=self._initial_members,
            limits=profile.limits,
            entropy=entropy,
        )
        self._machine = opened.machine
        # One member runs without fast paths, and must end up with the same state as the others.
        self._machine.has_fast_paths = fast_paths.ARE_ON and member_id != _SLOW_PATH_MEMBER
        self.journal = opened.journal
        clock = DriftingClock(sim, rate=self._rate)
        duration = partial(sim.rng.uniform, *profile.disk_s)
        self._log_worker = SimWorker(sim, self, duration)
        self._disk_worker = SimWorker(sim, self, duration)
        loss = 0.0 if self._is_healed else profile.message_loss
        self._links = SimLinks(member_id, sim, self._network, loss)
        headers = ResponseHeaders(CLUSTER, member_id)
        timing = profile.timing
        self.node = Node(
            MemberConfig(
                cluster_id=CLUSTER,
                member_id=member_id,
                name=f"m{member_id}",
                client_urls=(),
                heartbeat_s=timing.heartbeat_s,
                election_timeout_s=timing.election_s,
                watch_progress_interval_s=5.0,
                versions=self.versions,
                limits=profile.limits,
            ),
            opened,
            lambda host: Raft(
                member_id,
                opened.journal,
                ObservedHost(host, member_id, self._oracle),
                self.raft_clock or clock,
                entropy,
                timing,
                applied=opened.applied,
                limits=profile.limits,
            ),
            incarnation=entropy.bits(63),
            links=self._links,
            scheduler=SimScheduler(self, self._rate, profile.iteration_s),
            log_worker=self._log_worker,
            disk_worker=self._disk_worker,
            clock=clock,
            entropy=entropy,
            header=headers.field,
            stopped=self._stopped,
            publish=self._publish,
        )
        self._services = Services(
            self.node,
            headers,
            entropy,
            auth=AuthSettings(bcrypt_cost=COST_MIN, trusts_certificates=True),
            auth_worker=self._disk_worker,
        )
        self.methods = dict(self._services.methods)

    def _publish(self, changes: Iterable[Changes]) -> None:
        applied = list(changes)
        self._oracle.revisions_applied(self.id, applied)
        self.node.hub.publish(applied)
        self._sim.now += self.fan_out_s

    def _tick(self) -> None:
        if self._dozes:
            self._has_skipped_tick = True
            return
        self.node.tick()
        self._services.tick()
        if self.node.member.machine is not self._machine:
            if self.node.versions.version > self._machine.cluster_version:
                self._oracle.record("version raised by a snapshot")
            self._machine = self.node.member.machine
            self._oracle.record("snapshot installed")
            if not self._is_healed and self._sim.rng.random() < self._profile.switch_cuts:
                self._oracle.record("fault: power_cut_after_snapshot")
                self.post(self._sim.rng.uniform(0.0, 0.3), self._cut_power_by_chance)
        interval = self._profile.timing.heartbeat_s / self._profile.ticks
        self.set_timer(interval / self._rate, self._tick)

    def _act(
        self,
        incarnation: int,
        held_up: deque[_Action],
        action: Callable[..., None],
        arguments: tuple[object, ...],
    ) -> None:
        """Run `action`, or queue it in `held_up` during a pause."""
        if (
            incarnation != self._incarnation or not self.is_alive
        ):  # a client may write to a process that just exited
            return
        if self._held_up or self._late_timers or self.is_paused:
            if not (self._held_up or self._late_timers):
                self._sim.at(self._paused_until, self._resume, incarnation)
            held_up.append((action, arguments))
            return
        action(*arguments)

    def _resume(self, incarnation: int) -> None:
        """Run the actions queued during a pause in order, unless the pause was extended."""
        if incarnation != self._incarnation:
            return
        if self.is_paused:
            self._sim.at(self._paused_until, self._resume, incarnation)
            return
        while incarnation == self._incarnation and (waiting := self._held_up or self._late_timers):
            action, arguments = waiting.popleft()
            action(*arguments)

    def _link_up(self, peer: MemberId, incarnation: int) -> None:
        self._links.incarnations[peer] = incarnation
        self._links.linked.add(peer)
        self.node.member.peer_connected(peer)

    def _link_down(self, peer: MemberId) -> None:
        self._links.linked.discard(peer)
        self.node.member.peer_disconnected(peer)

    def _receive(self, sender: MemberId, message: bytes) -> None:
        self._sim.log(sender, "->", self.id, message[0], len(message))
        self.node.member.receive(sender, message[0], message[1:])

    def _stopped(self, failure: BaseException) -> None:
        if isinstance(failure, MemberRemoved):
            self._oracle.record("member removed")
            self._sim.log(self.id, "is removed")
            self.is_removed = True
            self.post(0.0, self.kill)
            return
        if isinstance(failure, MemberTooOld):
            self._upgrade()
            self.post(0.0, self._exit)
            return
        if not self._may_fail or not isinstance(failure, MemberFailed):
            # Raise from the simulator's loop: inside this step it would stop the member again.
            self._sim.after(0.0, _raise, failure)
            return
        self._oracle.record("member stopped by its disk")
        self._sim.log(self.id, "stops:", failure)
        # The process exits cleanly after the current step.
        self.post(0.0, self._exit)

    def _upgrade(self) -> None:
        """Do what the message of a member that is too old tells its operator."""
        self._oracle.record("member too old")
        self.versions = VersionConfig(delay_s=self.versions.delay_s)

    def _repair(self) -> None:
        """Undo the injected corruption."""
        if self._rot is not None:
            self._disk.rot(*self._rot)
            self._rot = None

    def _exit(self) -> None:
        self.kill()
        self._restart_later()

    def _cut_power_by_chance(self) -> None:
        if not self._is_healed:
            self.cut_power()
            self._restart_later()

    def _restart_later(self) -> None:
        self._sim.after(_RESTART_S * (1 + self._sim.rng.random()), self.restart)

    def _end(self) -> None:
        self._incarnation += 1
        self.is_alive = False
        self._paused_until = self._hangs_until = 0.0
        self._held_up.clear()
        self._late_timers.clear()
        self._network.drop_node(self.id)
        connections, self.connections = self.connections, {}
        for lost in connections.values():
            lost()

    def _fault(self, operation: str, path: Path) -> None:
        if (
            operation == "sync" and self._sim.now < self._hangs_until
        ):  # so this sync is on the event loop
            self._oracle.record("loop blocked by a hung disk")
            self.pause(self._hangs_until - self._sim.now)
        if self._start_cut_after is not None:
            self._start_cut_after -= 1
            if self._start_cut_after == 0:
                raise PowerCut


def _raise(failure: BaseException) -> None:
    raise failure


def _failing_sync(operation: str, path: Path) -> None:
    if operation in {"sync", "sync_directory"}:
        raise OSError(errno.EIO, "the simulated sync failed", str(path))
