"""A simulated cluster for directed tests, with no faults except those that a test injects."""

from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.ids import MemberId
from kvstore.base.limits import Limits
from kvstore.raft.consensus import Membership
from kvstore.raft.timing import RaftTiming
from kvstore.simulation.fakes.host import SimKeyspaces
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.fakes.simulator import Simulator
from kvstore.simulation.machine import Machine
from kvstore.simulation.oracle import Oracle
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status, StreamRequest, UnaryRequest, Wire
from tests.simulation.members.profile import Profile

_Response = TypeVar("_Response", bound=Message)

ELECTION_S = 0.5
_TIMEOUT_S = 30.0
_CALM_SEED = 1
_HEALTHY_S = 6.0
"""Membership changes are allowed after this long without a fault."""


def calm_profile(members: int, limits: Limits) -> Profile:
    """Return a profile without random faults."""
    return replace(
        Profile.draw(Random(_CALM_SEED)),
        voters=members,
        timing=RaftTiming(heartbeat_s=0.1, election_s=ELECTION_S),
        iteration_s=0.00005,
        ticks=2,
        delay_s=(0.001, 0.002),
        client_delay_s=(0.0001, 0.0002),
        leftovers=0.0,
        message_loss=0.0,
        drift=0.0,
        has_operator=False,
        disk_s=(0.0005, 0.001),
        limits=limits,
        start_cuts=0.0,
        switch_cuts=0.0,
    )


class MemberLab:
    """Members on virtual time, which advances only in `elapse` and in methods that wait."""

    def __init__(
        self,
        members: int = 3,
        limits: Limits | None = None,
        *,
        seed: int = _CALM_SEED,
        keyspaces: Callable[[MemberId], SimKeyspaces] | None = None,
        configure: Callable[[Machine], None] = lambda _: None,
    ) -> None:
        """`keyspaces` creates each machine's keyspaces; by default they are in memory.

        `configure` is called for each machine before it starts.
        """
        self._profile = profile = calm_profile(
            members, limits or Limits(wal_segment_bytes=16 * 1024)
        )
        self.sim = Simulator(seed)
        self.oracle = Oracle(self.sim)
        self.network = SimNetwork(self.sim, delay_s=profile.delay_s)
        self._wire = Wire(self.sim, profile.client_delay_s)
        voters = frozenset(MemberId(number + 1) for number in range(members))
        self.machines = self._create(voters, keyspaces)
        for machine in self.machines:
            configure(machine)
            machine.start()
        self._connect()

    def _create(
        self, voters: frozenset[MemberId], keyspaces: Callable[[MemberId], SimKeyspaces] | None
    ) -> list[Machine]:
        machines = [
            Machine(
                member_id,
                self.sim,
                self.network,
                self.oracle,
                self._profile,
                Membership(voters=voters),
                keyspaces(member_id) if keyspaces is not None else None,
            )
            for member_id in sorted(voters)
        ]
        for machine in machines:
            self.network.attach(machine.id, machine)
        return machines

    def publish(self) -> None:
        """Publish all members' attributes, and wait until membership changes are allowed."""
        for machine in self.machines:
            machine.publish_name()
        self.elapse(_HEALTHY_S)

    def join(self, member_id: MemberId) -> Machine:
        """Start an added member with the leader's applied membership."""
        membership = self.leader().node.member.cluster.applied
        machine = Machine(member_id, self.sim, self.network, self.oracle, self._profile, membership)
        self.machines.append(machine)
        self.network.attach(member_id, machine)
        machine.start()
        machine.publish_name()
        return machine

    def heal(self) -> None:
        """Allow all links again."""
        self.network.heal()

    def elapse(self, seconds: float) -> None:
        """Advance virtual time."""
        self.sim.run(self.sim.now + seconds)

    def leader(self) -> Machine:
        """Wait for the leader of the newest term, and return it."""
        for _ in range(100):
            leaders = [each for each in self.machines if each.is_alive and each.leads]
            if leaders:
                return max(leaders, key=lambda each: each.node.member.consensus.term)
            self.elapse(0.1)
        raise AssertionError("no leader")

    def follower(self) -> Machine:
        """Return a running member other than the leader."""
        leader = self.leader()
        return next(each for each in self.machines if each.is_alive and each is not leader)

    def isolate(self, machine: Machine) -> None:
        """Partition a machine from all others."""
        for other in self.machines:
            if other is not machine:
                self.network.cut(machine.id, other.id, loses_all=True)

    def call(
        self,
        machine: Machine,
        path: str,
        request: Message,
        response: type[_Response],
        *,
        token: str = "",
    ) -> _Response | Status:
        """Send a unary RPC, and wait for its response."""
        results: list[CallResult] = []
        self.submit(machine, path, request, results, token=token)
        for _ in range(int(_TIMEOUT_S / 0.01)):
            if results:
                break
            self.elapse(0.01)
        (result,) = results
        return result if isinstance(result, Status) else response.FromString(result)

    def submit(
        self,
        machine: Machine,
        path: str,
        request: Message,
        results: list[CallResult],
        *,
        token: str = "",
    ) -> None:
        """Send a unary RPC without waiting. Its response is appended to `results`."""
        UnaryRequest(
            self._wire,
            machine,
            path if path.startswith("/") else f"/etcdserverpb.{path}",
            request.SerializeToString(),
            results.append,
            timeout_s=_TIMEOUT_S,
            token=token,
        )

    def put(self, machine: Machine, key: bytes, value: bytes, lease: int = 0) -> None:
        """Put a key, and assert success."""
        request = rpc_pb2.PutRequest(key=key, value=value, lease=lease)
        result = self.call(machine, "KV/Put", request, rpc_pb2.PutResponse)
        assert isinstance(result, rpc_pb2.PutResponse), result

    def value(self, machine: Machine, key: bytes) -> bytes | None:
        """Read a key, and assert success."""
        request = rpc_pb2.RangeRequest(key=key)
        result = self.call(machine, "KV/Range", request, rpc_pb2.RangeResponse)
        assert isinstance(result, rpc_pb2.RangeResponse), result
        return result.kvs[0].value if result.kvs else None

    def grant(self, machine: Machine, lease: int, ttl_s: int) -> None:
        """Grant a lease, and assert success."""
        request = rpc_pb2.LeaseGrantRequest(ID=lease, TTL=ttl_s)
        result = self.call(machine, "Lease/LeaseGrant", request, rpc_pb2.LeaseGrantResponse)
        assert isinstance(result, rpc_pb2.LeaseGrantResponse), result

    def watch(self, machine: Machine, request: rpc_pb2.WatchCreateRequest) -> "Watched":
        """Create a watch, and wait until it is confirmed."""
        watched = Watched()
        stream = StreamRequest(
            self._wire, machine, "/etcdserverpb.Watch/Watch", watched, message_s=0.0001
        )
        stream.request(rpc_pb2.WatchRequest(create_request=request).SerializeToString())
        while not watched.responses:
            self.elapse(0.001)
        return watched

    def renew(self, machine: Machine, lease: int) -> int:
        """Renew a lease, and return the TTL of the response."""
        reader = _OneMessage()
        stream = StreamRequest(
            self._wire, machine, "/etcdserverpb.Lease/LeaseKeepAlive", reader, message_s=0.0001
        )
        stream.request(rpc_pb2.LeaseKeepAliveRequest(ID=lease).SerializeToString())
        for _ in range(int(_TIMEOUT_S / 0.01)):
            if reader.message is not None or reader.status is not None:
                break
            self.elapse(0.01)
        assert reader.message is not None, reader.status
        stream.cancel()
        return rpc_pb2.LeaseKeepAliveResponse.FromString(reader.message).TTL

    def _connect(self) -> None:
        self.network.connect_all()
        self.sim.after(0.05, self._connect)


class _OneMessage:
    """Reads one message of a stream."""

    def __init__(self) -> None:
        self.message: bytes | None = None
        self.status: Status | None = None

    def received(self, message: bytes, sent_state: int) -> None:
        self.message = message

    def ended(self, status: Status) -> None:
        self.status = status


class Watched:
    """Collects all responses of a watch stream."""

    def __init__(self) -> None:
        self.responses: list[rpc_pb2.WatchResponse] = []
        self.status: Status | None = None

    @property
    def values(self) -> list[bytes]:
        """The values of the events, in order."""
        return [event.kv.value for response in self.responses for event in response.events]

    def received(self, message: bytes, sent_state: int) -> None:
        self.responses.append(rpc_pb2.WatchResponse.FromString(message))

    def ended(self, status: Status) -> None:
        self.status = status
