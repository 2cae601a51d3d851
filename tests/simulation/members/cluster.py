"""A cluster of complete members with clients and faults, all determined by one seed."""

import logging
from collections import Counter
from collections.abc import Callable

from kvstore.apply import meta, receipts, stored_times
from kvstore.backend.backend import Reader
from kvstore.backend.schema import Tree
from kvstore.base.errors import RpcError
from kvstore.base.ids import LogIndex, MemberId
from kvstore.base.key_range import prefix_end
from kvstore.lease.checkpoints import load_clock
from kvstore.mvcc import HashResult, ReadView, authors
from kvstore.mvcc.revision import mains_of
from kvstore.raft.consensus import Membership
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.fakes.simulator import Simulator
from kvstore.simulation.machine import Machine
from kvstore.simulation.oracle import Oracle, Violation
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.addresses import Addresses, address_of
from tests.simulation.members.alarms import Alarms
from tests.simulation.members.append_clients import AppendClient, AppendRecords
from tests.simulation.members.auth_clients import Administrator, Permission, Worker
from tests.simulation.members.auth_switch import AuthSwitch
from tests.simulation.members.availability import Availability
from tests.simulation.members.backups import BackupClient, Backups
from tests.simulation.members.calls import Wire
from tests.simulation.members.caps import CappedTenant
from tests.simulation.members.clients import Client, Recorder
from tests.simulation.members.hosts import Site
from tests.simulation.members.hung_disks import HungDisks
from tests.simulation.members.late_responses import LateResponses
from tests.simulation.members.lease_clients import LeaseClient
from tests.simulation.members.lock_clients import LockClient, LockRecords
from tests.simulation.members.newcomers import poll_newcomers
from tests.simulation.members.operator import Operator
from tests.simulation.members.profile import Profile
from tests.simulation.members.raft_invariants import RaftInvariants
from tests.simulation.members.raft_races import RaftRaces
from tests.simulation.members.records import Fate, Operation, Records
from tests.simulation.members.repairs import Repairs
from tests.simulation.members.replicas import Replicas
from tests.simulation.members.slow_links import SlowLinks
from tests.simulation.members.upgrades import Upgrades
from tests.simulation.members.verification import verify
from tests.simulation.members.watchers import WatchClient
from tests.simulation.outcome import Outcome, run
from tests.support.rpc.watch_world import ListHistory

_CONVERGENCE_S = 120.0
_CALMING_S = 5.0
_EXPIRY_ROUND_S = 1.0
"""A leader revokes one entry's worth of leases per round; a slow ReadIndex skips every other."""
_LAST_OPERATIONS_S = 30.0
"""The final operations may have to wait for a pause or a snapshot to end."""
_EQUAL_TREES = (
    Tree.KEYS,
    Tree.LONG_KEYS,
    Tree.LEASES,
    Tree.LEASE_KEYS,
    Tree.MEMBERS,
    Tree.ALARMS,
    Tree.AUTH,
)
_LAST_ATTEMPTS = 3
_LAST_PAUSE_S = 1.0
"""The delay between attempts: a member that has just resumed may be overloaded."""
_FINAL_KEYS = (b"k/0", b"k/1", b"k/2")


def run_seed(seed: int, *, is_traced: bool = False) -> Outcome:
    """Run one seed to completion, or to the first violation."""
    logger = logging.getLogger("kvstore")
    level = logger.level
    logger.setLevel(logging.CRITICAL + 1)
    try:
        return run(seed, Cluster(seed, is_traced=is_traced), is_traced=is_traced)
    finally:
        logger.setLevel(level)  # other tests in this process inspect the log


class Cluster:
    """One simulation run."""

    faults_for_s = 55.0

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        self.sim = Simulator(seed, is_traced=is_traced)
        self.oracle = Oracle(self.sim)
        self.profile = profile = Profile.draw(self.sim.rng)
        self.records = Records()
        self.is_quiet = False
        self._network = SimNetwork(self.sim, delay_s=profile.delay_s, leftovers=profile.leftovers)
        voters = frozenset(MemberId(n + 1) for n in range(profile.voters))
        initial = Membership(
            voters=voters, peer_urls={member: (address_of(member),) for member in voters}
        )
        self._site = Site(self.sim, self._network, self.oracle, profile)
        self._site.after_step = RaftInvariants(self._site).check
        self._races = RaftRaces(seed, self._site)
        for member_id in sorted(voters):
            self._site.add(member_id, initial)
        self.machines = self._site.hosts
        self.repairs = Repairs(seed, self._site, profile)
        self._upgrades = Upgrades(seed, list(self.machines.values()))
        for machine in self.machines.values():
            machine.start()
        wire = Wire(self.sim, profile.client_delay_s)
        self._recorder = Recorder(wire, self.records, self)
        self._addresses = Addresses(self._recorder)
        replicas = Replicas(seed, self._recorder, self._site)
        self._network.can_connect = lambda one, two: (
            replicas.may_link(one, two)
            and self._addresses.can_connect(one, two)
            and self._site.shakes_hands(one, two)
        )
        self._slow_links = SlowLinks(seed, self._recorder, self._network)
        self._hung_disks = HungDisks(seed, self._recorder)
        self._availability = Availability(seed, self._recorder, self._network)
        self._alarms = Alarms(seed, self._recorder)
        self._tenant = CappedTenant(seed, self._recorder)
        AuthSwitch(seed, self._recorder)
        self._upgrades.begin(self._recorder)
        self._faults: dict[str, Callable[[], None]] = {
            "kill": self._kill,
            "power_cut": self._cut_power,
            "power_cut_all": self._cut_power_of_all,
            "pause": self._pause,
            "partition": self._partition,
            "partial_partition": self._partial_partition,
            "one_way": self._one_way,
            "break": self._break,
            "old_leader": self._leave_with_old_leader,
            "stalled_leader": self._stall_and_depose,
            "sleeping_leader": self._put_to_sleep,
            "late_responses": self._respond_late,
            "slow_disk": self._slow_disk,
            "held_disk": self._held_disk,
            "failing_sync": self._failing_sync,
            "full_disk": self._full_disk,
            "transfer": self._transfer,
            "defragment": self._defragment,
            "bit_rot": self._flip_a_bit,
            "address": self._addresses.change,
        }
        self._fault_bag = [name for name, weight in profile.weights.items() for _ in range(weight)]
        if self.repairs.is_enabled:  # an emptied member finds its place by its address
            self._fault_bag = [name for name in self._fault_bag if name != "address"]
        if profile.drift:
            self.oracle.record("fault: drift")
        if profile.message_loss:
            self.oracle.record("fault: message_loss")
        self._watchers: list[WatchClient] = []
        self._lists = AppendRecords()
        self._locks = LockRecords()
        self._permission = Permission()
        self._backups = Backups()
        self._begin()

    @property
    def counts(self) -> Counter[str]:
        """The event counters."""
        return self.oracle.counts

    @property
    def operations(self) -> int:
        """The number of successful client operations."""
        return self.counts["operation ok"]

    def converge(self) -> None:
        """Heal all faults, and verify the clients' records against the history."""
        try:
            self._heal_and_settle()
        except Violation:
            self._verify()  # a violation that clients observed is the more precise diagnosis
            raise
        self._verify()

    def _verify(self) -> None:
        verify(self.records, self.oracle, drift=self.profile.drift)
        history = ListHistory()
        for revision in range(2, self.oracle.last_revision + 1):
            history.log.append((revision, self.oracle.history[revision].events))
        for watcher in self._watchers:
            watcher.verify(history)
        self._lists.verify(self.oracle)
        self._locks.verify(self.oracle)
        self._permission.verify(self.oracle)
        self._alarms.verify()
        self.repairs.verify()
        self._backups.verify(self.oracle, self.profile)

    def any_member(self) -> MemberId:
        """Pick the member for a client's next request."""
        return self.sim.rng.choice(self._present)

    def join(self, member_id: MemberId, membership: Membership) -> None:
        """Start an added member with the membership that it fetched from a peer."""
        self._site.add(member_id, membership).start()
        self.oracle.record("member joined")

    # --- background activity

    def _begin(self) -> None:
        profile, sim = self.profile, self.sim
        self._connect()
        poll_newcomers(self._site)
        for number in range(profile.clients):
            Client(f"c{number}", self._recorder)
        for number in range(profile.lease_clients):
            LeaseClient(f"l{number}", self._recorder)
        for number in range(profile.watchers):
            self._watchers.append(WatchClient(f"w{number}", self._recorder))
        for number in range(profile.append_clients):
            AppendClient(number, self._recorder, self._lists)
        for number in range(profile.lock_clients):
            LockClient(f"q{number}", self._recorder, self._locks)
        self._operator = Operator("operator", self._recorder) if profile.has_operator else None
        if profile.has_backups:
            BackupClient("backup", self._recorder, self._backups)
        if profile.has_authentication:
            Administrator(self._recorder, self._permission)
            Worker(self._recorder, self._permission)
        sim.after(sim.rng.expovariate(profile.faults), self._fault)

    def _connect(self) -> None:
        self._network.connect_all()
        if self.profile.has_operator:
            self._stop_removed()
        self.sim.after(0.25, self._connect)

    def _stop_removed(self) -> None:
        """Stop each removed member that is connected to a peer that knows of its removal.

        In the end, also stop those that too few voters refuse, because the others are gone.
        """
        for machine in self._alive:
            refusing = {other.id for other in self._alive if other.refuses(machine.id)}
            if not refusing:
                continue
            view = machine.node.member.consensus.membership
            is_told = any(self._network.is_up(machine.id, other) for other in refusing)
            if is_told or (self.is_quiet and view.has_majority(view.voters - refusing)):
                machine.post(0.0, machine.stop_as_removed)

    # --- faults

    @property
    def _present(self) -> list[MemberId]:
        return [member for member, machine in self.machines.items() if not machine.is_removed]

    @property
    def _alive(self) -> list[Machine]:
        return [machine for machine in self.machines.values() if machine.is_alive]

    @property
    def _leaders(self) -> list[Machine]:
        return [machine for machine in self._alive if machine.node.member.is_leader]

    def _fault(self) -> None:
        if self.is_quiet:
            return
        rng, profile = self.sim.rng, self.profile
        self.sim.after(rng.expovariate(profile.faults), self._fault)
        kind = rng.choice(self._fault_bag)
        if not self._alive or (len(self._present) < 2 and kind in _FAULTS_BETWEEN):
            return
        self.sim.log("fault:", kind)
        self.oracle.record(f"fault: {kind}")
        self._faults[kind]()

    def _victim(self) -> Machine:
        rng = self.sim.rng
        return rng.choice(self._leaders if self._leaders and rng.random() < 0.5 else self._alive)

    def _span_s(self, *typical_s: float) -> float:
        return self.sim.rng.choice(typical_s) * (0.5 + self.sim.rng.random())

    def _kill(self) -> None:
        victim = self._victim()
        victim.kill()
        self.sim.after(self._span_s(0.01, 0.5, 3.0), victim.restart)

    def _cut_power(self) -> None:
        victim = self._victim()
        victim.cut_power()
        self.sim.after(self._span_s(0.01, 0.5, 3.0), victim.restart)

    def _cut_power_of_all(self) -> None:
        for victim in self._alive:
            victim.cut_power()
            self.sim.after(self._span_s(0.01, 0.5, 3.0), victim.restart)

    def _pause(self) -> None:
        self._victim().pause(self._span_s(0.1, 1.0, 3.0, 8.0))

    def _slow_disk(self) -> None:
        self._victim().hold_disk(self._span_s(0.05, 0.2))

    def _held_disk(self) -> None:
        self._victim().hold_disk(self._span_s(1.0, 4.0))

    def _failing_sync(self) -> None:
        self._victim().fail_syncs()

    def _full_disk(self) -> None:
        victim = self._victim()
        victim.fill_disk()
        self.sim.after(self._span_s(0.5, 5.0), victim.free_disk)

    def _cut(self, side: list[MemberId], chance: float, *, for_s: float | None = None) -> None:
        loses_all = self.sim.rng.random() < 0.5
        for one in side:
            for two in self.machines:
                if two not in side and self.sim.rng.random() < chance:
                    self._network.cut(one, two, loses_all=loses_all)
        self.sim.after(for_s or self._span_s(0.2, 2.0, 8.0), self._network.heal)

    def _partition(self) -> None:
        rng, present = self.sim.rng, self._present
        side = sorted(rng.sample(present, rng.randint(1, len(present) - 1)))
        self._cut(side, 1.0)

    def _partial_partition(self) -> None:
        self._cut(sorted(self.sim.rng.sample(self._present, 1)), 0.6)

    def _one_way(self) -> None:
        sender, receiver = self.sim.rng.sample(self._present, 2)
        self._network.stall(sender, receiver, self.sim.now + self._span_s(0.2, 1.0, 4.0))

    def _break(self) -> None:
        self._network.break_link(*self.sim.rng.sample(self._present, 2))

    def _leave_with_old_leader(self) -> None:
        """Partition the leader from the majority. Its clients can still reach it."""
        for leader in self._leaders[:1]:
            self._cut([leader.id], 1.0)

    def _stall_and_depose(self) -> None:
        """Stall the leader's disk while it keeps leading, then partition it (etcd #15247)."""
        for leader in self._leaders[:1]:
            held_s, leads_s = self._span_s(4.0), self._span_s(1.0, 2.0)
            for machine in self._alive:  # with fast peers it would resign
                machine.hold_disk(held_s if machine is leader else leads_s)
            self.sim.after(leads_s, self._isolate, leader)

    def _put_to_sleep(self) -> None:
        """Suspend the leader's host: its clients wait, and messages from its peers are lost."""
        for leader in self._leaders[:1]:
            span_s = self._span_s(3.0, 8.0)
            leader.pause(span_s)
            self._cut([leader.id], 1.0, for_s=span_s + self.sim.rng.random())

    def _respond_late(self) -> None:
        for leader in self._leaders[:1]:
            if others := [machine for machine in self._alive if machine is not leader]:
                LateResponses(self._recorder, leader, self.sim.rng.choice(others)).begin()

    def _isolate(self, machine: Machine) -> None:
        if not self.is_quiet:
            self._cut([machine.id], 1.0)

    def _transfer(self) -> None:
        for leader in self._leaders:
            consensus = leader.node.member.consensus
            target = self.sim.rng.choice([None, *sorted(consensus.membership.voters)])
            leader.post(0.0, self._transfer_leadership, leader, target)

    def _transfer_leadership(self, leader: Machine, target: MemberId | None) -> None:
        member = leader.node.member
        if member.is_leader and len(self._present) > 1:
            try:
                member.consensus.transfer_leadership(target)
            except RpcError as refusal:
                self.oracle.record(f"transfer refused: {refusal.message}")
            member.schedule_iteration()

    def _defragment(self) -> None:
        victim = self._victim()
        victim.post(0.0, victim.defragment)

    def _flip_a_bit(self) -> None:
        """Kill a member and corrupt its WAL. The next start detects that, and it is repaired."""
        victim = self._victim()
        victim.kill()
        if victim.flip_a_bit():
            self.oracle.record("bit flipped")
        self.sim.after(self._span_s(0.01, 0.5), victim.restart)

    # --- convergence

    def _heal_and_settle(self) -> None:
        """Heal all faults, and check that all members agree, serve, and have lost nothing."""
        self.is_quiet = True
        self.sim.log("all is healed")
        self._network.heal()
        self.repairs.heal()
        for machine in list(self.machines.values()):
            machine.heal()
        self.sim.run(self.sim.now + _CALMING_S)
        if self._operator:
            for leader in self._leaders:  # the operator's last change may have added a voter
                voters = leader.node.member.cluster.applied.voters
                self._operator.start_those_added(sorted(voters), leader)
        end = self.sim.now + _CONVERGENCE_S
        if self.counts["fault: address"]:
            self._addresses.correct()
        while not (self._addresses.are_right and self._is_calm()):
            if self.sim.now > end:
                self._fail_to_converge("no agreement")
            self.sim.run(self.sim.now + 0.5)
        self._alarms.disarm_finally()
        self._serve_a_last_time()
        self._wait_until_quiet(end + self._expiry_backlog_s())
        self._availability.check(self._leaders[0])
        self._wait_until_quiet(self.sim.now + _CONVERGENCE_S)
        self._slow_links.check_large_writes(self._leaders[0])
        self._wait_until_quiet(self.sim.now + _CONVERGENCE_S)
        self._hung_disks.check_writes_continue(self._leaders[0])
        self._wait_until_quiet(self.sim.now + _CONVERGENCE_S)
        self.repairs.check_duplicate_and_old_image(self._leaders[0], self._recorder)
        self._wait_until_quiet(self.sim.now + _CONVERGENCE_S)
        self.repairs.check_leader_rolled_back(self.machines[self._leaders[0].id], self._recorder)
        self._wait_until_quiet(self.sim.now + _CONVERGENCE_S)
        self._check_equality()
        self._tenant.verify(self._alive)
        self._upgrades.verify()
        self._races.run()
        self.oracle.record("converged")

    def _expiry_backlog_s(self) -> float:
        """Return how long the leases take to expire; a profile's entries may hold one operation."""
        leases = max(len(machine.node.member.machine.lessor.leases()) for machine in self._alive)
        return leases / self.profile.limits.entry_operations_max * _EXPIRY_ROUND_S

    def _wait_until_quiet(self, end: float) -> None:
        while not (self._is_calm() and self._no_lease_is_left() and self._all_is_watched()):
            if self.sim.now > end:
                self._fail_to_converge("not quiet in the end")
            self.sim.run(self.sim.now + 0.5)

    def _fail_to_converge(self, why: str) -> None:
        states = "; ".join(map(_describe, self.machines.values()))
        self.oracle.fail(
            "convergence",
            f"{why}: addresses right {self._addresses.are_right}, "
            f"leases gone {self._no_lease_is_left()}, "
            f"watched {[each.has_seen_last(self.oracle.history) for each in self._watchers]}, "
            f"last {self._last_write}, {states}",
        )

    _last_write = 0

    def _is_calm(self) -> bool:
        members = [machine.node.member for machine in self._alive]
        return (
            len(members) == len(self._present)
            and self.repairs.are_done
            and len(self._leaders) == 1
            and len({member.machine.applied.index for member in members}) == 1
            and len({member.consensus.commit_index for member in members}) == 1
            and len({member.consensus.leader for member in members}) == 1
        )

    def _serve_a_last_time(self) -> None:
        """Write and read through every member, in every watched range."""
        (leader,) = self._leaders
        applied = leader.node.member.cluster.applied
        serving = applied.voters | applied.read_replicas.intersection(self._present)
        pending = {(member, key) for member in serving for key in _FINAL_KEYS}

        def submit(member: MemberId, key: bytes, attempt: int) -> None:
            def written(operation: Operation) -> None:
                if operation.fate is Fate.OK:
                    get = rpc_pb2.RangeRequest(key=key)
                    self._recorder.submit("final", get, read, member=member)
                elif attempt < _LAST_ATTEMPTS:
                    # Installing a snapshot fails a member's pending requests.
                    self.sim.after(_LAST_PAUSE_S, submit, member, key, attempt + 1)

            def read(operation: Operation) -> None:
                if operation.fate is Fate.OK:
                    pending.discard((member, key))
                    self._last_write = max(self._last_write, operation.revision)

            value = b"final.%d.%d.%s" % (member, attempt, key)
            put = rpc_pb2.PutRequest(key=key, value=value)
            self._recorder.submit("final", put, written, member=member)

        for member, key in sorted(pending):
            submit(member, key, 1)
        self._await_last(pending)
        if self._last_write > self.oracle.last_revision:
            self.oracle.fail("acknowledged_write_survives", f"revision {self._last_write}")

    def _await_last(self, pending: set[tuple[MemberId, bytes]]) -> None:
        end = self.sim.now + _LAST_OPERATIONS_S
        while pending:
            if self.sim.now > end:
                self.oracle.fail("convergence", f"a healed cluster did not serve {sorted(pending)}")
            self.sim.run(self.sim.now + 0.5)
            # A member that has just resumed may still forward a request to remove a member.
            pending -= {each for each in pending if self.machines[each[0]].is_removed}

    def _no_lease_is_left(self) -> bool:
        return all(not machine.node.member.machine.lessor.leases() for machine in self._alive)

    def _all_is_watched(self) -> bool:
        return all(watcher.has_seen_last(self.oracle.history) for watcher in self._watchers)

    def _check_equality(self) -> None:
        contents: dict[MemberId, object] = {}
        for machine in self._alive:
            member = machine.node.member
            store = member.machine.store
            view = store.view()
            hashed = _hash(view)
            txn = member.machine.backend.begin_read()
            trees: list[object] = [list(txn.scan(tree)) for tree in _EQUAL_TREES]
            trees += (meta.cluster_version(txn), _times_and_authors(txn), load_clock(txn))
            trees += txn.scan(Tree.META, receipts.PREFIX, prefix_end(receipts.PREFIX))
            txn.close()
            members = member.cluster.applied
            contents[machine.id] = (store.revision, store.compact_revision, hashed, trees, members)
        first, *others = contents.values()
        if any(other != first for other in others):
            self.oracle.fail("state_equality", f"members differ in the end: {contents}"[:2000])


def _times_and_authors(txn: Reader) -> list[object]:
    """Members sweep their pages of authors at different times, so read the authors instead."""
    times = list(txn.scan(Tree.META, stored_times.PREFIX, authors.PREFIX))
    revisions = mains_of([key for key, _ in txn.scan(Tree.REVISIONS)])
    return [times, [authors.author_of(txn, revision) for revision in revisions]]


def _hash(view: ReadView) -> HashResult:
    slices = view.hash_kv(0)
    while True:
        try:
            next(slices)
        except StopIteration as end:
            view.close()
            result: HashResult = end.value
            return result


def _describe(machine: Machine) -> str:
    if not machine.is_alive:
        return f"{machine.id} is dead"
    member = machine.node.member
    index: LogIndex = member.consensus.last_index
    return (
        f"{machine.id} {member.consensus.role.value} of {member.consensus.leader} in "
        f"{member.consensus.term}, log {index}, commit {member.consensus.commit_index}, applied "
        f"{member.machine.applied.index}, revision {member.machine.store.revision}"
    )


_FAULTS_BETWEEN = {
    "partition",
    "partial_partition",
    "one_way",
    "break",
    "old_leader",
    "stalled_leader",
    "sleeping_leader",
    "late_responses",
    "transfer",
    "address",
}
