"""A cluster of real Raft engines whose messages and fsyncs are driven by the test."""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from random import Random

from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.raft import messages as wire
from kvstore.raft.consensus import Entry, EntryKind, Membership, Role
from kvstore.raft.journal import Applied, Journal
from kvstore.raft.raft import Raft
from kvstore.raft.timing import RaftTiming
from kvstore.simulation.fakes.simulator import SeededEntropy
from tests.support.simulated.manual_clock import ManualClock
from tests.support.storage.memory_log import Image, MemoryLog

TIMING = RaftTiming(heartbeat_s=0.1, election_s=1.0)


class LabMember:
    """An engine with its log and its recorded output."""

    def __init__(self, lab: "Lab", member: MemberId, image: Image, first: Membership) -> None:
        self.lab = lab
        self.id = member
        self.image = image
        self.applied: list[Entry] = []
        self.snapshots_wanted: list[MemberId] = []
        self.on_apply: Callable[[Sequence[Entry]], None] = lambda entries: None
        self.log = MemoryLog(image)
        recovered = self.log.recovered()
        if recovered.base.index == 0:
            recovered = Journal.begin_new(self.log, first, generation=1)  # type: ignore[arg-type]
        self.journal = Journal(self.log, recovered)  # type: ignore[arg-type]  # a fake
        base = recovered.base
        self.engine = Raft(
            member,
            self.journal,
            self,
            lab.clock,
            SeededEntropy(Random(member)),
            TIMING,
            applied=Applied(
                LogIndex(base.index),
                Term(base.term),
                self.journal.membership_at(LogIndex(base.index)),
                base.generation,
            ),
            limits=lab.limits,
        )

    # --- ConsensusHost

    def apply(self, entries: Sequence[Entry]) -> bool:
        self.on_apply(entries)
        self.applied += entries
        return True

    def send(self, member: MemberId, message: bytes) -> None:
        if member in self.engine.linked:
            self.lab.queue(self.id, member).append(message)

    def leader_changed(self, leader: MemberId | None, term: Term) -> None: ...

    def membership_changed(self, membership: Membership) -> None: ...

    def snapshot_wanted(self, member: MemberId) -> None:
        self.snapshots_wanted.append(member)

    # --- for tests

    @property
    def leads(self) -> bool:
        return self.engine.role is Role.LEADER

    @property
    def commands(self) -> list[bytes]:
        """The commands that were applied."""
        return [entry.data for entry in self.applied if entry.kind is EntryKind.COMMAND]

    @property
    def log_commands(self) -> list[bytes]:
        """The commands in the log."""
        return [entry.data for entry in self.journal._log[1:] if entry.kind is EntryKind.COMMAND]

    def advance(self, *, announces_commit: bool = True) -> None:
        """Run one iteration of the engine, and apply committed entries."""
        self.engine.advance(announces_commit=announces_commit)
        self.engine.apply()

    def sync(self) -> None:
        """Complete the pending fsyncs."""
        self.log.sync()
        self.engine.log_durable()


class Lab:
    """Members 1 to n."""

    def __init__(
        self, members: int = 3, *, limits: Limits | None = None, syncs: bool = True
    ) -> None:
        self.clock = ManualClock(1000.0)
        self.limits = limits or Limits()
        self.syncs = syncs
        """Whether `flow` and `settle` complete fsyncs after each message."""
        self.ids = [MemberId(number + 1) for number in range(members)]
        self.first = Membership(voters=frozenset(self.ids))
        self.members: dict[MemberId, LabMember] = {}
        self._queues: dict[tuple[MemberId, MemberId], deque[bytes]] = {}
        for member in self.ids:
            self.start(member)
        for member in self.ids:
            self.link(member)

    def __getitem__(self, member: int) -> LabMember:
        return self.members[MemberId(member)]

    def start(self, member: MemberId, image: Image | None = None) -> LabMember:
        """Start a member, or restart it from its durable state."""
        self.members[member] = LabMember(self, member, image or Image(), self.first)
        return self.members[member]

    def join(self, member: int) -> LabMember:
        """Start a new member with an empty log."""
        joiner = MemberId(member)
        self.members[joiner] = LabMember(self, joiner, Image(), Membership())
        self.link(joiner)
        return self.members[joiner]

    def link(self, member: MemberId) -> None:
        """Connect a member with all others."""
        for other in self.members:
            if other != member:
                self.members[member].engine.peer_connected(other)
                self.members[other].engine.peer_connected(member)

    def queue(self, sender: int, receiver: int) -> deque[bytes]:
        """Return the messages in flight from `sender` to `receiver`."""
        return self._queues.setdefault((MemberId(sender), MemberId(receiver)), deque())

    def lose(self, sender: int, *receivers: int) -> None:
        """Drop the messages in flight."""
        for receiver in receivers:
            self.queue(sender, receiver).clear()

    def flow(self, sender: int, receiver: int, count: int | None = None) -> int:
        """Deliver messages and run the receiver; return the number delivered."""
        queue = self.queue(sender, receiver)
        delivered = 0
        while queue and delivered != count:
            self[receiver].engine.receive(MemberId(sender), queue.popleft())
            delivered += 1
        self.advance(receiver)
        return delivered

    def say(self, sender: int, receiver: int, message: wire.PeerMessage) -> None:
        """Deliver a forged or long-delayed message."""
        self[receiver].engine.receive(MemberId(sender), wire.encode(message))

    def advance(self, *members: int) -> None:
        """Run one iteration of each given member."""
        for member in members:
            self[member].advance()
            if self.syncs:
                self[member].sync()
                self[member].advance()

    def pass_time(self, seconds: float) -> None:
        """Advance the clock without running any member."""
        self.clock.now += seconds

    def settle(self, members: Iterable[int] | None = None, *, periods: int = 6) -> None:
        """Run several heartbeat periods with reliable delivery among `members`."""
        present = sorted(members or self.members)
        for _ in range(periods):
            self.pass_time(0.11)
            self.advance(*present)
            for _ in range(6):
                for sender in present:
                    for receiver in present:
                        if sender != receiver:
                            self.flow(sender, receiver)

    def elect(self, candidate: int, voters: Iterable[int] | None = None) -> LabMember:
        """Elect `candidate` with the votes of exactly `voters`, and deliver nothing else."""
        others = [member for member in self.members if member != candidate]
        chosen = list(voters if voters is not None else others)
        self.pass_time(2.5)
        for member in others:
            self.lose(candidate, member)
            self.lose(member, candidate)
        leader = self[candidate]
        for _ in range(3):
            self.advance(candidate)
            for voter in chosen:
                self.flow(candidate, voter)
                self.flow(voter, candidate)
            if leader.leads:
                break
        assert leader.leads, f"member {candidate} is not elected"
        for member in others:
            self.lose(candidate, member)
            self.lose(member, candidate)
        return leader

    def put(self, leader: int, *commands: str) -> None:
        """Propose one entry per command, and let the leader send them."""
        for command in commands:
            self[leader].engine.propose(command.encode())
        self.advance(leader)


def led(members: int = 3, **limits: int) -> Lab:
    """Return a cluster in which all members know member 1 as the leader."""
    lab = Lab(members, limits=Limits(**limits))
    lab.elect(1)
    lab.settle()
    return lab


def cut(lab: Lab, one: int, *others: int) -> None:
    """Disconnect a member from the others, and drop the messages in flight."""
    for other in others:
        lab[one].engine.peer_disconnected(MemberId(other))
        lab[other].engine.peer_disconnected(MemberId(one))
        lab.lose(one, other)
        lab.lose(other, one)
