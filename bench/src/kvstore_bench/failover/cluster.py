"""Three members with mTLS, users and default timeouts, and the test kit's faults."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from kvstore.testing.peer_network import PeerNetwork
from kvstore.testing.process import START_TIMEOUT_S, ServerProcess, reports_healthy
from kvstore.testing.program import Program
from kvstore.testing.slow_disk import SlowDisk, slow_disk
from kvstore_bench.members import Members

SIZE = 3


class FaultyMembers(Members):
    """A cluster whose faults last until `heal`."""

    def __init__(self, program: Program, directory: Path, *, has_proxy: bool) -> None:
        """`cut` needs a proxy between the members, which adds latency."""
        super().__init__(
            program,
            SIZE,
            flags=("--bcrypt-cost=4",),
            directory=directory,
            is_secured=True,
            has_auth=True,
        )
        self._slow: SlowDisk | None = None
        self._network: PeerNetwork | None = None
        if has_proxy:
            ports = {str(number): port for number, port in enumerate(self._peers)}
            self._network = PeerNetwork(ports, self._pid_of)
            self._network.start(ports)

    def process(self, number: int) -> ServerProcess:
        """Return a member's process, to kill, stop or pause it."""
        return self._processes[number]

    def term(self) -> int:
        """Return the leader's term."""
        return self._clients[self.leader()].status().raft_term

    def cut(self, first: int, second: int) -> None:
        """Hold back all traffic between two members."""
        assert self._network is not None
        self._network.cut([(str(first), str(second)), (str(second), str(first))])

    def slow_down(self, number: int, delay_s: float) -> None:
        """Delay each sync of a member."""
        pid = self.pids[number]
        failpoints = self._failpoints(number)
        failpoints.mkdir(exist_ok=True)
        self._slow = slow_disk(self._program, pid=pid, failpoints=failpoints, delay_s=delay_s)

    def heal(self) -> None:
        """End all faults, and wait until every member is healthy."""
        self._speed_up()
        if self._network is not None:
            self._network.heal()
        for number, process in enumerate(self._processes):
            process.resume()
            if not process.is_running:
                self._start(number)
        for process, endpoint in zip(self._processes, self.endpoints, strict=True):
            process.wait_for(partial(reports_healthy, endpoint), "healthy", START_TIMEOUT_S)

    def _speed_up(self) -> None:
        slow, self._slow = self._slow, None
        if slow is not None:
            slow.stop()

    def _pid_of(self, name: str) -> int | None:
        process = self._processes[int(name)]
        return process.pid if process.is_running else None

    def _failpoints(self, number: int) -> Path:
        return self._directory / f"failpoints{number}"

    def _environment(self, number: int) -> dict[str, str]:
        return super()._environment(number) | {"KVSTORE_FAILPOINTS": str(self._failpoints(number))}

    def _dialed_ports(self) -> Sequence[int]:
        return self._peers if self._network is None else list(self._network.ports.values())

    def _end(self) -> None:
        self._speed_up()
        super()._end()
        if self._network is not None:
            self._network.close()
