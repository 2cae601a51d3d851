"""One member of a test cluster: fixed flags, and a process that can be restarted."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kvstore.base.errors import RpcError
from kvstore.testing.errors import FaultUnavailable, MemberDidNotStart
from kvstore.testing.member_clock import MemberClock
from kvstore.testing.process import (
    START_TIMEOUT_S,
    ServerProcess,
    member_environment,
    member_flags,
    reports_healthy,
)
from kvstore.testing.program import Program
from kvstore.testing.slow_disk import SlowDisk, slow_disk
from kvstore.testing.small_disk import SmallDisk
from kvstore.testing.waiting import wait_until

if TYPE_CHECKING:
    from kvstore.client import AsyncClient, Client, MemberStatus, Timing

STATUS_TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberPlan:
    """The directory, ports and flags of a member."""

    name: str
    directory: Path
    client_port: int
    peer_port: int
    flags: Sequence[str] = ()
    disk_mib: int | None = None
    has_own_clock: bool = False
    user: tuple[str, str] = ("", "")
    """Name and password for the member's clients; an empty name disables authentication."""


class Member:
    """A member of a `Cluster`, with fault injection."""

    def __init__(self, program: Program, plan: MemberPlan) -> None:
        self.name = plan.name
        self.endpoint = f"127.0.0.1:{plan.client_port}"
        """`host:port` for clients."""
        self.log_file = plan.directory / "log"
        self.program = program
        """The server to run at the next start. Set it to another version to upgrade."""
        self._plan = plan
        self._failpoints = plan.directory / "failpoints"
        self._failpoints.mkdir(parents=True)
        self._disk: SmallDisk | None = None
        self._clock = MemberClock(plan.directory / "clock", program) if plan.has_own_clock else None
        self._slow: SlowDisk | None = None
        self._process = ServerProcess(self.name, self.log_file)
        self._is_paused = False
        self._client: Client | None = None
        place = plan.directory / "disk"
        if plan.disk_mib is not None:
            self._disk = SmallDisk(place, size_mib=plan.disk_mib)
        self._data_dir = place / "data"

    def __repr__(self) -> str:
        return f"<{self.name} at {self.endpoint}>"

    @property
    def data_dir(self) -> Path:
        """The member's data directory, as seen from this process."""
        return self._data_dir if self._disk is None else self._disk.seen_from_outside / "data"

    @property
    def is_running(self) -> bool:
        """Whether the process exists, paused or not."""
        return self._process.is_running

    @property
    def is_paused(self) -> bool:
        """Whether the process is suspended by `pause`."""
        return self._is_paused and self.is_running

    @property
    def pid(self) -> int | None:
        """The process id; None if the member is not running."""
        return self._process.pid if self._process.is_running else None

    @property
    def exit_code(self) -> int | None:
        """The exit code of the last process; None while it runs, or before the first start."""
        return self._process.exit_code

    # --- clients

    def client(self, *, timing: "Timing | None" = None) -> "Client":
        """Return a new blocking client for this member only."""
        from kvstore.client import Client, Timing

        name, password = self._plan.user
        return Client(
            self.endpoint, user=name or None, password=password, timing=timing or Timing()
        )

    def async_client(self, *, timing: "Timing | None" = None) -> "AsyncClient":
        """Return a new asyncio client for this member only."""
        from kvstore.client import AsyncClient, Timing

        name, password = self._plan.user
        return AsyncClient(
            self.endpoint, user=name or None, password=password, timing=timing or Timing()
        )

    def status(self) -> "MemberStatus | None":
        """Return the member's status, or None if it does not respond promptly."""
        if not self.is_running or self.is_paused:
            return None
        if self._client is None:
            from kvstore.client import Timing

            self._client = self.client(timing=Timing(timeout_s=STATUS_TIMEOUT_S))
        try:
            return self._client.status()
        except RpcError:
            return None

    def is_healthy(self) -> bool:
        """Whether `GET /health` reports that the member serves linearizable reads."""
        if not self.is_running or self.is_paused:
            return False
        return reports_healthy(self.endpoint, STATUS_TIMEOUT_S)

    # --- the process

    def start(self) -> None:
        """Start the process, without waiting until it is ready."""
        command = [*self.program.command, *self._flags()]
        if self._disk is not None:
            command = self._disk.inside(command)
        clock = self._clock.environment if self._clock is not None else {}
        environment = member_environment(self.program, self._failpoints)
        self._process.launch(command, {**environment, **clock})
        self._is_paused = False

    def wait_until_ready(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait until the member reports that it serves clients.

        Raises:
            MemberDidNotStart: the process exited, or `timeout_s` passed.
        """
        self._process.wait_for(self._process.has_served, "ready", timeout_s)

    def wait_until_healthy(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait until the member serves linearizable reads.

        Raises:
            MemberDidNotStart: the process exited.
            TimeoutError: the member was not healthy within `timeout_s`.
        """

        def is_healthy() -> bool:
            if not self.is_running:
                raise MemberDidNotStart(self._end_of_log("exited before it was healthy"))
            return self.is_healthy()

        wait_until(is_healthy, timeout_s=timeout_s, what=f"{self.name} to be healthy")

    def log(self) -> str:
        """Return the output of the current or last process."""
        return self._process.log()

    def stop(self) -> int:
        """Send SIGTERM, wait for the process to exit, and return its exit code."""
        self.make_disk_quick()
        self.resume()
        return self._process.stop()

    # --- faults

    def kill(self) -> None:
        """Simulate a crash with SIGKILL."""
        self.make_disk_quick()
        self._process.kill()

    def pause(self) -> None:
        """Suspend the process with SIGSTOP."""
        self._process.pause()
        self._is_paused = True

    def resume(self) -> None:
        """Resume the process after `pause`."""
        self._process.resume()
        self._is_paused = False

    def skew(self, offset_s: float) -> None:
        """Set the member's wall clock `offset_s` seconds ahead of the real time.

        Raises:
            FaultUnavailable: the cluster was created without `own_clocks`.
        """
        if self._clock is None:
            raise FaultUnavailable("skewing a clock needs a cluster with own_clocks")
        self._clock.set(offset_s)

    def fill_disk(self) -> None:
        """Use up all free space on the member's disk.

        Raises:
            FaultUnavailable: the cluster was created without `disk_mib`.
        """
        if self._disk is None:
            raise FaultUnavailable("filling a disk needs a cluster with disk_mib")
        self._disk.fill()

    def free_disk(self) -> None:
        """Revert `fill_disk`."""
        if self._disk is not None:
            self._disk.free()

    def slow_disk(self, delay_s: float) -> None:
        """Delay each fsync of the WAL by about `delay_s`.

        Raises:
            FaultUnavailable: this server cannot be slowed down on this machine.
        """
        assert self.pid is not None, f"{self.name} is not running"
        self.make_disk_quick()
        self._slow = slow_disk(
            self.program, pid=self.pid, failpoints=self._failpoints, delay_s=delay_s
        )

    def make_disk_quick(self) -> None:
        """Revert `slow_disk`."""
        slow, self._slow = self._slow, None
        if slow is not None:
            slow.stop()

    def heal(self) -> None:
        """Revert all faults, and restart the process if it has exited (without waiting)."""
        self.make_disk_quick()
        self.free_disk()
        if self._clock is not None and self._clock.offset_s:
            self._clock.set(0.0)
        self.resume()
        if not self.is_running:
            self.start()

    @property
    def faults(self) -> list[str]:
        """Descriptions of the active faults; being killed is not listed."""
        offset_s = 0.0 if self._clock is None else self._clock.offset_s
        conditions = {
            "paused": self.is_paused,
            "slow disk": self._slow is not None,
            "full disk": self._disk is not None and self._disk.is_full,
            f"clock off by {offset_s:+g} s": offset_s != 0.0,
        }
        return [description for description, is_so in conditions.items() if is_so]

    @property
    def is_faulty(self) -> bool:
        """Whether the member is stopped or has a fault for `heal` to revert."""
        return not self.is_running or bool(self.faults)

    def close(self) -> None:
        """Kill the process, and release the member's client and disk."""
        self.kill()
        if self._client is not None:
            self._client.close()
        if self._disk is not None:
            self._disk.close()

    def _end_of_log(self, why: str) -> str:
        return self._process.end_of_log(why)

    def _flags(self) -> list[str]:
        client, peer = f"http://{self.endpoint}", f"http://127.0.0.1:{self._plan.peer_port}"
        own = member_flags(self.name, self._data_dir, client_urls=client, peer_url=peer)
        return [*own, *self._plan.flags]
