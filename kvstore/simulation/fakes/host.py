"""Fakes of a member's host interfaces: keyspaces, workers, the scheduler and peer links.

All callbacks pass through a `Gate`, which queues them while the machine is paused and drops those
of an earlier incarnation.
"""

from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Protocol, TypeVar

from kvstore.backend.backend import Backend
from kvstore.backend.memory_backend import MemoryBackend, MemoryCheckpoint
from kvstore.base.errors import MemberFailed, StorageFull
from kvstore.base.ids import MemberId
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.fakes.simulator import Simulator
from kvstore.transport.session import Channel, has_priority

_Result = TypeVar("_Result")
_HANDOVER_S = 0.00005
"""The time for a worker thread to pass its result to the event loop."""
_HELD_POLL_S = 0.25
"""How often a blocked worker checks whether it was released early."""


class PowerCut(BaseException):
    """The machine stops in the middle of a step."""


class Gate(Protocol):
    """Runs a machine's callbacks, subject to its pauses and restarts."""

    def post(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Run `action` after `delay_s` or the current pause, unless the process exits first."""
        ...

    def set_timer(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Like `post`, but after a pause run `action` after all posted actions."""
        ...


class _SimCheckpoint(MemoryCheckpoint):
    """A checkpoint whose sync can fail, or run out of space."""

    def __init__(self, backend: "SimBackend", inner: MemoryCheckpoint) -> None:
        self._of = backend
        self._inner = inner

    def make_durable(self) -> None:
        if self._of.syncs_fail:
            raise MemberFailed("the keyspace could not be synced")
        if self._of.is_full:
            raise StorageFull("the simulated disk has no space for a checkpoint")
        self._inner.make_durable()

    def finish(self) -> None:
        self._inner.finish()

    def abandon(self) -> None:
        self._inner.abandon()


class SimBackend(MemoryBackend):
    """A keyspace in memory that can be killed, lose power, fill up and fail to sync."""

    def __init__(self) -> None:
        super().__init__()
        self.is_full = False
        self.syncs_fail = False

    def reserve(
        self, upcoming_bytes: int, changes: int, *, removals: int = 0, may_use_reserve: bool = False
    ) -> None:
        self.reserve_written()

    def reserve_written(self) -> None:
        if self.is_full:
            raise StorageFull("the simulated disk is full")

    @property
    def spare_bytes(self) -> int:
        return 0 if self.is_full else super().spare_bytes

    def begin_checkpoint(self) -> MemoryCheckpoint:
        return _SimCheckpoint(self, super().begin_checkpoint())


class SimKeyspaces:
    """`Keyspaces` in memory."""

    def __init__(self) -> None:
        self._backends: dict[int, SimBackend] = {}
        self.adds_checksums = False
        self._is_full = False
        self._syncs_fail = False

    def generations(self) -> list[int]:
        return sorted(self._backends)

    def open(self, generation: int) -> SimBackend:
        backend = self._backends.get(generation)
        if backend is None:
            if self._is_full:
                raise StorageFull("the simulated disk is full")
            backend = self._backends[generation] = SimBackend()
            backend.syncs_fail = self._syncs_fail
            backend.has_checksums = self.adds_checksums
        backend.crash()  # only the checkpoint survives, however the process exited
        return backend

    def copy(
        self, source: Backend, generation: int, proceed: Callable[[], None] = lambda: None
    ) -> SimBackend:
        assert isinstance(source, SimBackend)
        proceed()
        backend = self.open(generation)
        if self._syncs_fail:
            raise MemberFailed("the copy could not be synced")
        backend.take_from(source)
        return backend

    def remove(self, generation: int, *, in_steps: bool = False) -> None:
        del in_steps
        self._backends.pop(generation, None)

    # --- faults

    def kill(self) -> None:
        """Do nothing: `open` discards what a killed process left."""

    def crash(self) -> None:
        """Cut the power: every keyspace reverts to its last checkpoint."""
        for backend in self._backends.values():
            backend.crash()

    def fill(self, *, is_full: bool) -> None:
        self._is_full = is_full
        for backend in self._backends.values():
            backend.is_full = is_full

    def fail_syncs(self, *, syncs_fail: bool) -> None:
        self._syncs_fail = syncs_fail
        for backend in self._backends.values():
            backend.syncs_fail = syncs_fail


class SimScheduler:
    """A `Scheduler` on virtual time, which runs at the rate of the machine's clock."""

    def __init__(self, gate: Gate, rate: float, iteration_s: float) -> None:
        self._gate = gate
        self._rate = rate
        self._iteration_s = iteration_s

    def soon(self, action: Callable[[], None]) -> None:
        self._gate.post(self._iteration_s, action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        self._gate.set_timer(delay_s / self._rate, action)


_Job = tuple[Callable[[], object], Callable[[object], None]]


class SimWorker:
    """A `Worker` whose jobs take virtual time, and which can be blocked."""

    def __init__(self, sim: Simulator, gate: Gate, duration_s: Callable[[], float]) -> None:
        self._sim = sim
        self._gate = gate
        self._duration_s = duration_s
        self._jobs: deque[_Job] = deque()
        self.held_until = 0.0

    def submit(
        self, work: Callable[[], _Result], done: Callable[[_Result | BaseException], None]
    ) -> None:
        self._jobs.append((work, done))  # type: ignore[arg-type]  # each `done` fits its `work`
        if len(self._jobs) == 1:
            self._gate.post(self._duration_s(), self._run)

    def cut_off(self) -> None:
        """Cut the power during the current job, which never completes."""
        if self._jobs:
            with suppress(PowerCut, Exception):
                self._jobs[0][0]()
        self._jobs.clear()

    def _run(self) -> None:
        if self._sim.now < self.held_until:
            remaining_s = self.held_until - self._sim.now
            self._gate.post(min(remaining_s, _HELD_POLL_S), self._run)
            return
        work, done = self._jobs[0]
        result: object
        try:
            result = work()
        except Exception as problem:  # passed to the loop, as a real worker does
            result = problem
        self._jobs.popleft()
        if self._jobs:
            self._gate.post(self._duration_s(), self._run)
        self._gate.post(_HANDOVER_S, done, result)


class SimLinks:
    """`PeerLinks` over the simulated network."""

    def __init__(self, me: MemberId, sim: Simulator, network: SimNetwork, loss: float) -> None:
        self._me = me
        self._sim = sim
        self._network = network
        self.loss = loss
        """The probability that a message is dropped as if its queue were full."""
        self.linked: set[MemberId] = set()
        self.incarnations: dict[MemberId, int] = {}
        """The incarnation of each peer when its link came up."""
        self.dialable: set[MemberId] = set()
        """The peers at whose URLs this process has reached a member."""
        self.refused: frozenset[MemberId] = frozenset()
        self.older: set[MemberId] = set()
        """The members that are treated as running an older version."""
        self.dropped = 0

    def set_peers(self, peer_urls: Mapping[MemberId, tuple[str, ...]]) -> None:
        """Do nothing: the simulated network connects all members."""

    def refuse(self, members: frozenset[MemberId]) -> None:
        """Record the removed members."""
        self.refused = members

    def send(self, member: MemberId, channel: Channel, payload: bytes) -> bool:
        if self.loss and self._sim.rng.random() < self.loss:
            self.dropped += 1
            return False
        message, is_urgent = bytes((channel,)) + payload, has_priority(channel, payload)
        return self._network.send(self._me, member, message, has_priority=is_urgent)

    def flush(self) -> None:
        """Do nothing: messages are sent immediately."""

    def has_capacity(self, member: MemberId, channel: Channel) -> bool:
        return True

    def is_linked(self, member: MemberId) -> bool:
        return member in self.linked

    def is_dialable(self, member: MemberId) -> bool:
        return member in self.dialable

    def incarnation_of(self, member: MemberId) -> int | None:
        return self.incarnations.get(member) if member in self.linked else None

    def knows_disk_space(self, member: MemberId) -> bool:
        return member in self.linked and member not in self.older
