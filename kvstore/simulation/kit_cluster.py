"""The `Cluster` and `Member` of `kvstore.testing`, for the machines of a world."""

from collections.abc import Iterable
from pathlib import Path

from kvstore.simulation.cluster import Undo
from kvstore.simulation.machine import Machine
from kvstore.simulation.world import World
from kvstore.testing.cluster import Cluster
from kvstore.testing.errors import FaultUnavailable
from kvstore.testing.member import Member, MemberPlan
from kvstore.testing.peer_network import Direction, PeerNetwork
from kvstore.testing.process import START_TIMEOUT_S, ServerProcess
from kvstore.testing.program import KVSTORED

_FOREVER_S = 1e9
_RENEWAL_S = 0.05
"""A stall cannot be ended early, so a cut consists of short ones that overlap."""
_SYNC_WINDOW_S = 0.005


def _unavailable(what: str) -> FaultUnavailable:
    return FaultUnavailable(f"{what} needs real members: pass a Cluster as the target")


class _Network(PeerNetwork):
    """Holds back the traffic in the directions that are cut, as the proxies of a `Cluster` do."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._machines = {f"m{each.id}": each for each in world.injector.cluster.machines}
        self._names = tuple(self._machines)
        self._cuts: set[Direction] = set()
        self._is_renewing = False

    def cut(self, directions: Iterable[Direction]) -> None:
        self._cuts.update(directions)
        self.stall()
        if not self._is_renewing:
            self._renew()

    def heal(self, directions: Iterable[Direction] | None = None) -> None:
        self._cuts -= self.cuts if directions is None else set(directions)

    @property
    def cuts(self) -> frozenset[Direction]:
        return frozenset(self._cuts)

    def stall(self) -> None:
        """Hold back the traffic for a while. A link that was closed has lost its stall."""
        for source, target in sorted(self._cuts):
            machines = self._machines[source], self._machines[target]
            self._world.injector.cluster.stall(*machines, 2 * _RENEWAL_S)

    def close(self) -> None:
        self.heal()

    def _renew(self) -> None:
        self.stall()
        self._is_renewing = bool(self._cuts)
        if self._is_renewing:
            self._world.loop.sim.after(_RENEWAL_S, self._renew)


class _Member(Member):
    def __init__(self, world: World, network: _Network, machine: Machine, endpoint: str) -> None:
        self.name = f"m{machine.id}"
        self.endpoint = endpoint
        self.program = KVSTORED
        self._plan = MemberPlan(name=self.name, directory=Path(), client_port=0, peer_port=0)
        self._client = self._disk = self._clock = self._slow = None
        self._process = ServerProcess(self.name, Path(self.name))  # never started
        self._sim = world.loop.sim
        self._cluster = world.injector.cluster
        self._network = network
        self._machine = machine
        self._resume: Undo | None = None
        self._slowness: object | None = None
        """Identifies the call of `slow_disk` that is in effect."""

    @property
    def data_dir(self) -> Path:
        raise _unavailable("a data directory")

    @property
    def is_running(self) -> bool:
        return self._machine.is_alive

    @property
    def is_paused(self) -> bool:
        return self._resume is not None

    @property
    def faults(self) -> list[str]:
        return [*super().faults, *(["slow disk"] if self._slowness else [])]

    def log(self) -> str:
        return ""

    def start(self) -> None:
        assert not self.is_running, f"{self.name} is already running"
        self._cluster.start(self._machine)

    def wait_until_ready(self, timeout_s: float = START_TIMEOUT_S) -> None:
        self.wait_until_healthy(timeout_s)

    def stop(self) -> int:
        self.kill()
        return 0

    def kill(self) -> None:
        self.make_disk_quick()
        self._resume = None
        self._cluster.kill(self._machine)
        self._network.stall()

    def pause(self) -> None:
        assert self.is_running, f"{self.name} is not running"
        self._resume = self._cluster.pause(self._machine, _FOREVER_S)

    def resume(self) -> None:
        resume, self._resume = self._resume, None
        if resume is not None:
            resume()

    def skew(self, offset_s: float) -> None:
        raise _unavailable("skewing a member's clock")

    def fill_disk(self) -> None:
        raise _unavailable("filling a disk")

    def slow_disk(self, delay_s: float) -> None:
        assert self.is_running, f"{self.name} is not running"
        slowness = self._slowness = object()

        def hold() -> None:
            if self._slowness is slowness:
                self._machine.hold_disk(delay_s)
                self._sim.after(delay_s + _SYNC_WINDOW_S, hold)

        hold()

    def make_disk_quick(self) -> None:
        if self._slowness is not None:
            self._slowness = None
            self._machine.hold_disk(0.0)

    def _end_of_log(self, why: str) -> str:
        return f"{self.name} {why}"


class KitCluster(Cluster):
    """The members of a world. Its methods block in virtual time."""

    def __init__(self, world: World) -> None:
        self.program = KVSTORED
        self.user = ("", "")
        self._network = network = _Network(world)
        machines = zip(world.injector.cluster.machines, world.endpoints, strict=True)
        self.members = [_Member(world, network, *each) for each in machines]
        self._size = len(self.members)
        self._replicas_to_add = {}

    def close(self, *, keep: bool = False) -> None:
        self.kill()

    def logs(self, lines: int = 0) -> str:
        return ""
