"""A single-threaded Raft cluster with clients and faults, all determined by one seed."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from kvstore.base.ids import MemberId
from kvstore.raft.consensus import Membership
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.fakes.simulator import START, Simulator
from tests.simulation.checkers import Checkers
from tests.simulation.disks import MemoryDisk, SectorDisk
from tests.simulation.node import HashChainMember
from tests.simulation.outcome import FAULTS_MIN, Outcome, faults_in, is_ahead, run
from tests.simulation.profile import Profile

_CONVERGENCE_S = 300.0
_MEMBERS_MAX = 6
_CONCURRENT_READS = 3
_SKIP_FAULT = 0.75
"""The probability of skipping a fault in a run that only needs more operations to count."""
_CUT_SHORT_S = 0.2
_BACKLOG_MAX = 200
"""The limit on uncommitted entries. A real member also applies back-pressure."""


def run_seed(seed: int, *, is_traced: bool = False) -> Outcome:
    """Run one seed to completion, or to the first violation."""
    return run(seed, Cluster(seed, is_traced=is_traced), is_traced=is_traced)


class Cluster:
    """One simulation run."""

    faults_for_s = 58.0

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        self.sim = Simulator(seed, is_traced=is_traced)
        self.checkers = Checkers(self.sim)
        self.profile = Profile.draw(self.sim.rng)
        self.network = SimNetwork(
            self.sim,
            delay_s=self.profile.delay_s,
            leftovers=self.profile.leftovers,
            unordered=self.profile.unordered,
        )
        self.members: dict[MemberId, HashChainMember] = {}
        self._commands = 0
        self._is_quiet = False
        self._faults: dict[str, Callable[[list[MemberId]], None]] = {
            "crash": self._crash_one,
            "crash_all": self._crash_all,
            "partition": self._partition,
            "break": self._break,
            "stall": self._stall,
            "slow_disk": self._slow_disk,
            "pause": self._pause,
            "old_leader": self._leave_with_old_leader,
        }
        first = frozenset(MemberId(number + 1) for number in range(self.profile.voters))
        for node_id in sorted(first):
            self._add(node_id, Membership(voters=first))
        for member in self.members.values():
            member.start()
        self._begin()

    @property
    def counts(self) -> Counter[str]:
        """The event counters."""
        return self.checkers.counts

    @property
    def operations(self) -> int:
        """The number of completed client operations."""
        return self.counts["write acknowledged"] + self.counts["read served"]

    # --- machines

    def _add(self, node_id: MemberId, first: Membership) -> HashChainMember:
        rng = self.sim.rng
        member = HashChainMember(
            node_id,
            self.sim,
            self.network,
            self.checkers,
            self.profile,
            first,
            SectorDisk(node_id, rng) if self.profile.real_log else MemoryDisk(rng),
        )
        member.on_crash = lambda member, why: self._check_durability(why)
        member.on_commit = self._committed
        self.members[node_id] = member
        self.network.attach(node_id, member)
        return member

    @property
    def _alive(self) -> list[HashChainMember]:
        return [member for member in self.members.values() if member.is_alive]

    @property
    def _running(self) -> list[HashChainMember]:
        return [member for member in self._alive if not member.is_paused]

    @property
    def _leaders(self) -> list[HashChainMember]:
        return [member for member in self._running if member.is_leader]

    def _restart(self, member: HashChainMember) -> None:
        if not member.is_alive and not member.is_removed:
            member.start()

    def _committed(self, member: HashChainMember) -> None:
        self._check_durability(f"commit by {member.node_id}")
        for gone in member.state.membership.removed:
            removed = self.members[gone]
            if not removed.is_removed and self.sim.rng.random() < 0.1:
                # A peer refuses the removed node, which then stops permanently.
                removed.is_removed = True
                self.sim.after(0.0, removed.crash)

    def _check_durability(self, why: str) -> None:
        committed = self.checkers.committed
        holders = frozenset(
            node_id
            for node_id in committed.voters
            if self.members[node_id].holds(committed.index, committed.term)
        )
        self.checkers.durable_on(holders, why)

    # --- background activity

    def _begin(self) -> None:
        profile = self.profile
        self._every(lambda: 0.25, self.network.connect_all, is_for_ever=True)
        self._at_rate(profile.proposals, self._propose)
        self._at_rate(profile.reads, self._read)
        self._at_rate(profile.compactions, self._compact)
        self._at_rate(profile.faults, self._fault)
        self._at_rate(profile.transfers, self._transfer)
        self._at_rate(profile.memberships, self._change_membership)

    def _at_rate(self, rate: float, action: Callable[[], None]) -> None:
        if rate:
            self._every(partial(self.sim.rng.expovariate, rate), action)

    def _every(
        self, wait_s: Callable[[], float], action: Callable[[], None], *, is_for_ever: bool = False
    ) -> None:
        def act() -> None:
            if self._is_quiet and not is_for_ever:
                return
            self.sim.after(wait_s(), act)
            action()

        self.sim.after(wait_s(), act)

    def _propose(self) -> None:
        if is_ahead(self):
            return
        for leader in self._leaders:
            if leader.backlog > _BACKLOG_MAX:
                continue
            for _ in range(self.sim.rng.randint(1, self.profile.burst)):
                leader.propose(self._next_command())

    def _next_command(self) -> bytes:
        self._commands += 1
        return b"command %d" % self._commands + b"." * self.profile.command_bytes

    def _read(self) -> None:
        # Half of the reads go to nodes that consider themselves leader: a deposed one must not
        # serve them.
        candidates = self._leaders if self.sim.rng.random() < 0.5 else self._running
        if candidates:
            member = self.sim.rng.choice(candidates)
            for _ in range(self.sim.rng.randint(1, _CONCURRENT_READS)):
                member.read()

    def _compact(self) -> None:
        for member in self._running:
            if self.sim.rng.random() < 0.5:
                member.compact(self.sim.rng.randint(0, self.profile.retained_entries))

    def _transfer(self) -> None:
        for leader in self._leaders:
            if leader.transfer_leadership():
                self.checkers.record("fault: transfer")

    # --- membership

    def _change_membership(self) -> None:
        rng = self.sim.rng
        if not self._leaders:
            return
        leader = rng.choice(self._leaders)
        now = leader.membership
        voters, learners, removed = now.voters, now.learners, now.removed
        newcomer: MemberId | None = None
        what = rng.random()
        if what < 0.5 and len(now.members) < _MEMBERS_MAX:
            newcomer = MemberId(max(self.members) + 1)
            if what < 0.3:
                learners |= {newcomer}
            else:
                voters |= {newcomer}
        elif what < 0.75 and learners:
            promoted = rng.choice(sorted(learners))
            voters, learners = voters | {promoted}, learners - {promoted}
        elif len(voters) > 1:
            gone = rng.choice(sorted(now.members))
            voters, learners, removed = voters - {gone}, learners - {gone}, removed | {gone}
        else:
            return
        changed = Membership(voters=voters, learners=learners, removed=removed)
        if not leader.propose_membership(changed):
            return
        if newcomer is not None:
            self._add(newcomer, Membership()).start()
        if rng.random() < self.profile.change_crashes:
            self.checkers.record("fault: change_cut_short")
            leader.stall_disk(_CUT_SHORT_S)
            self.sim.after(rng.uniform(0.0, _CUT_SHORT_S), self._crash, [leader])

    # --- faults

    def _fault(self) -> None:
        rng, weights = self.sim.rng, self.profile.weights
        is_late = self.sim.now - START > self.faults_for_s
        if is_late and faults_in(self.counts) >= FAULTS_MIN and rng.random() < _SKIP_FAULT:
            return
        kind = rng.choice([name for name, weight in weights.items() for _ in range(weight)])
        present = sorted(node_id for node_id, each in self.members.items() if not each.is_removed)
        if not self._alive or (len(present) < 2 and kind not in _SINGLE_NODE_FAULTS):
            return
        self.checkers.record(f"fault: {kind}")
        self._faults[kind](present)

    def _crash_one(self, present: list[MemberId]) -> None:
        rng = self.sim.rng
        victim = rng.choice(self._alive)
        if self._leaders and rng.random() < 0.5:
            victim = rng.choice(self._leaders)
        self._crash([victim])

    def _crash_all(self, present: list[MemberId]) -> None:
        self._crash(self._alive)

    def _break(self, present: list[MemberId]) -> None:
        self.network.break_link(*self.sim.rng.sample(present, 2))

    def _stall(self, present: list[MemberId]) -> None:
        rng = self.sim.rng
        sender, receiver = rng.sample(present, 2)
        until = self.sim.now + rng.choice((0.1, 1.0, 5.0)) * rng.random()
        self.network.stall(sender, receiver, until)

    def _slow_disk(self, present: list[MemberId]) -> None:
        rng = self.sim.rng
        rng.choice(self._alive).stall_disk(rng.choice((0.1, 1.0, 3.0)) * rng.random())

    def _pause(self, present: list[MemberId]) -> None:
        rng = self.sim.rng
        rng.choice(self._alive).pause(rng.choice((0.1, 1.0, 3.0)) * rng.random())

    def _crash(self, victims: list[HashChainMember]) -> None:
        rng = self.sim.rng
        for victim in victims:
            victim.crash()
            down_s = rng.choice((0.01, 0.5, 3.0)) * (0.5 + rng.random())
            self.sim.after(down_s, self._restart, victim)

    def _partition(self, present: list[MemberId]) -> None:
        rng = self.sim.rng
        side = sorted(rng.sample(present, rng.randint(1, len(present) - 1)))
        loses_all = rng.random() < 0.5
        is_partial = rng.random() < 0.3
        for one in side:
            for two in present:
                if two not in side and (not is_partial or rng.random() < 0.6):
                    self.network.cut(one, two, loses_all=loses_all)
        self.sim.after(rng.choice((0.2, 1.0, 6.0)) * (0.5 + rng.random()), self.network.heal)

    def _leave_with_old_leader(self, present: list[MemberId]) -> None:
        """Partition off the leader and one follower, and delay that follower's messages."""
        rng = self.sim.rng
        if not self._leaders:
            return
        leader = rng.choice(self._leaders).node_id
        follower = rng.choice([node_id for node_id in present if node_id != leader])
        self.network.stall(follower, leader, self.sim.now + rng.uniform(1.0, 8.0))
        for one in (leader, follower):
            for two in present:
                if two not in {leader, follower}:
                    self.network.cut(one, two)
        self.sim.after(rng.uniform(1.0, 5.0), self.network.heal)

    # --- convergence

    def converge(self) -> None:
        """Heal all faults; check that one leader commits on every member, and nothing is lost."""
        self._is_quiet = True
        self.sim.log("all is healed")
        self.network.heal()
        for member in self.members.values():
            member.heal()
            self._restart(member)
        end = self.sim.now + _CONVERGENCE_S
        while self.sim.now < end:
            self.sim.run(self.sim.now + 1.0)
            if len(self._leaders) == 1 and self._agrees_with(self._leaders[0]):
                self.checkers.record("converged")
                return
        states = ", ".join(member.describe() for member in self.members.values())
        self.checkers.fail("convergence", f"not after {_CONVERGENCE_S:.0f} s: {states}")

    def _agrees_with(self, leader: HashChainMember) -> bool:
        before = self.checkers.counts["write acknowledged"]
        leader.propose(self._next_command())
        self.sim.run(self.sim.now + 1.0)
        if not leader.is_leader or self.checkers.counts["write acknowledged"] == before:
            return False
        last = leader.applied_index
        if last < self.checkers.acknowledged_index:
            self.checkers.fail("commit_durability", "an acknowledged write is gone")
        self.sim.run(self.sim.now + 1.0)
        members = [self.members[node_id] for node_id in leader.membership.members]
        return all(
            member.is_removed or (member.is_alive and member.applied_index >= last)
            for member in members
        )


_SINGLE_NODE_FAULTS = {"crash", "crash_all", "slow_disk", "pause"}
