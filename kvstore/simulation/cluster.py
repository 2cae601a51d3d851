"""Real members behind real client ports, on simulated machines, and the faults that hit them."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from random import Random

from google.protobuf.message import Message

from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.base.errors import RequestRefused
from kvstore.base.ids import MemberId, Term
from kvstore.base.limits import KIB, Limits
from kvstore.raft.consensus import Membership
from kvstore.raft.timing import RaftTiming
from kvstore.rpc.call import BufferedBody, Method, UnaryMethod
from kvstore.server.net.listener import Connection, Listener
from kvstore.simulation.client_port import PORT, after_replay, http_handler, with_client_urls
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.fakes.simulator import DriftingClock, Simulator
from kvstore.simulation.fakes.sockets import NetworkLoop
from kvstore.simulation.machine import Machine, MachineProfile
from kvstore.simulation.oracle import Oracle
from kvstore.wire.http import Body, BodyEvents
from kvstore.wire.origin import NO_CONNECTION

_REDIAL_S = 0.25
_SETTLE_POLL_S = 0.05
_PROFILE = MachineProfile(
    timing=RaftTiming(heartbeat_s=0.25, election_s=1.25),
    limits=Limits(wal_segment_bytes=64 * KIB),
    iteration_s=0.0001,
    disk_s=(0.0002, 0.004),
)

Undo = Callable[[], None]
"""Ends a fault."""
Intercept = Callable[[Process, Machine], Mapping[str, Method]]
"""Returns the methods of a member as one client process sees them."""


class DetachedCall:
    """A `UnaryCall` without a client."""

    timeout_s = None
    is_open = True
    origin = NO_CONNECTION

    def __init__(
        self,
        done: Callable[[bytes | tuple[int, str]], None],
        metadata: Mapping[str, str],
        client_name: str = "",
    ) -> None:
        """`done` receives the response, or the code and the text of the error."""
        self.metadata = metadata
        self.client_name = client_name
        self._done = done

    def charge(self, seconds: float) -> None:
        """Do nothing: no client pays for this call."""

    def reply(self, message: bytes) -> None:
        self._done(message)

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        return BufferedBody(self._done)

    def fail(self, code: int, text: str) -> None:
        self._done((code, text))


class _ReportingOracle(Oracle):
    def __init__(self, sim: Simulator, log: Callable[[str, str], object]) -> None:
        super().__init__(sim)
        self._log = log

    def leads(self, member: MemberId, term: Term) -> None:
        super().leads(member, term)
        self._log(f"m{member}", f"becomes the leader of term {term}")


class Cluster:
    """The members `m1`, `m2`, ..., which listen on the loop's network."""

    def __init__(
        self, loop: NetworkLoop, size: int, log: Callable[[str, str], object], intercept: Intercept
    ) -> None:
        sim = loop.sim
        self.oracle: Oracle = _ReportingOracle(sim, log)
        self._loop = loop
        self._intercept = intercept
        self._network = SimNetwork(sim, delay_s=loop.latency_s)
        self._isolated: list[Machine] = []
        self._processes: dict[Machine, Process] = {}
        """The client port of each running member."""
        self._applied_before: dict[Machine, int] = {}
        """For each member that has started, the highest index that an earlier process applied."""
        self._listeners: dict[tuple[Process, Process], Listener] = {}
        """One per port and client process, so that a request's sender is known."""
        ids = [MemberId(number + 1) for number in range(size)]
        members = Membership(
            voters=frozenset(ids), peer_urls={each: (f"http://m{each}:2380",) for each in ids}
        )
        self.machines = [
            Machine(each, sim, self._network, self.oracle, _PROFILE, members) for each in ids
        ]
        self.endpoints = tuple(f"m{each}:{PORT}" for each in ids)
        for machine in self.machines:
            self._network.attach(machine.id, machine)
            loop.acceptors[f"m{machine.id}", PORT] = partial(self._accept, machine)
        self._network.can_connect = lambda *pair: not any(m.id in pair for m in self._isolated)
        sim.after(0.0, self._boot)

    @property
    def leader(self) -> Machine | None:
        """The running member that leads the highest term."""
        leaders = [machine for machine in self.machines if machine.is_alive and machine.leads]
        return max(leaders, key=lambda machine: machine.node.member.consensus.term, default=None)

    async def settle(self) -> None:
        """Wait until all members serve, follow one leader, and have its log committed."""
        while not self.is_settled():  # noqa: ASYNC110  # polling virtual time costs nothing
            await asyncio.sleep(_SETTLE_POLL_S)

    async def raise_version(self) -> None:
        """Bring all members to the newest cluster version. They start at the first."""

        def ask(leader: Machine) -> None:
            with suppress(RequestRefused):  # until all members have published what they support
                leader.node.versions.request(NEWEST_VERSION, lambda _: None)

        while any(machine.node.versions.version < NEWEST_VERSION for machine in self.machines):
            if (leader := self.leader) is not None:
                leader.post(0.0, ask, leader)
            await asyncio.sleep(_SETTLE_POLL_S)

    def is_settled(self) -> bool:
        """Whether `settle` would return at once."""
        leader = self.leader
        if leader is None or not all(machine.is_alive for machine in self.machines):
            return False
        commit = leader.node.member.consensus.commit_index
        return all(
            machine.node.member.consensus.leader == leader.id
            and machine.node.member.consensus.commit_index >= commit
            and not machine.node.member.is_recovering
            for machine in self.machines
        )

    def start(self, machine: Machine) -> None:
        """Start a member, unless it is running."""
        if not machine.is_alive:
            if machine in self._applied_before:
                applied = machine.node.member.machine.applied.index
                self._applied_before[machine] = max(applied, self._applied_before[machine])
            self._applied_before.setdefault(machine, 0)
            machine.start()
            machine.publish_name()
            self._processes[machine] = Process(f"m{machine.id}", Random(0), is_user_code=False)

    def send(self, path: str, request: bytes, call: DetachedCall) -> None:
        """Give a request to the leader, or else to any running member."""
        running = [machine for machine in self.machines if machine.is_alive]
        if machine := self.leader or next(iter(running), None):
            method = machine.methods[path]
            assert isinstance(method, UnaryMethod)
            machine.post(0.0, method.handle, call, request)

    def administer(self, method: str, request: Message) -> None:
        """Send a request such as "KV/Compact" as root, and ignore its result."""
        call = DetachedCall(lambda _: None, {}, client_name="root")
        self.send(f"/etcdserverpb.{method}", request.SerializeToString(), call)

    # --- faults

    def kill(self, machine: Machine) -> Undo:
        if machine.is_alive:
            machine.kill()
            self._loop.kill(self._processes.pop(machine))
        return partial(self.start, machine)

    def cut_power(self) -> Undo:
        for machine in self.machines:
            if machine.is_alive:
                machine.cut_power()
                self._loop.kill(self._processes.pop(machine))
        return self._start_all

    def pause(self, machine: Machine, duration_s: float) -> Undo:
        if not machine.is_alive:
            return lambda: None
        process = self._processes[machine]
        process.is_paused = True
        machine.pause(duration_s)

        def resume() -> None:
            if process.is_alive:
                machine.resume()
                self._loop.resume(process)

        return resume

    def partition(self, machine: Machine) -> Undo:
        self._isolated.append(machine)
        for other in self.machines:
            if other is not machine:
                self._network.break_link(machine.id, other.id, is_silent=True)
        return partial(self._isolated.remove, machine)

    def stall(self, sender: Machine, receiver: Machine, duration_s: float) -> None:
        self._network.stall(sender.id, receiver.id, self._loop.time() + duration_s)

    def hold_disk(self, machine: Machine, duration_s: float) -> Undo:
        machine.hold_disk(duration_s)
        return partial(machine.hold_disk, 0.0)

    # --- internals

    def _boot(self) -> None:
        self._start_all()
        self._redial()

    def _redial(self) -> None:
        self._network.connect_all()
        self._loop.sim.after(_REDIAL_S, self._redial)

    def _start_all(self) -> None:
        for machine in self.machines:
            self.start(machine)

    def _accept(
        self, machine: Machine, client: Process
    ) -> tuple[Callable[[], Connection], Process] | None:
        if (port := self._processes.get(machine)) is None:
            return None

        def connection() -> Connection:
            if (port, client) not in self._listeners:
                methods = with_client_urls(self._intercept(client, machine))
                methods = after_replay(machine, self._applied_before[machine], methods)
                self._listeners[port, client] = Listener(
                    methods,
                    http_handler(machine, methods),
                    limits=_PROFILE.limits,
                    clock=DriftingClock(self._loop.sim),
                )
            return Connection(self._listeners[port, client])

        return connection, port
