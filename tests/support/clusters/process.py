"""Runs clusters of real server processes, and injects faults into them.

The same code runs etcd and `kvstored`, since both accept etcd's flags. Data and logs are in a
temporary directory under `TMPDIR`. It is removed on a clean exit; after an error it is kept and its
path is printed.

Unlike in `kvstore.testing.Cluster`, peers connect without a proxy, may use TLS, and can join later.
"""

import contextlib
import os
import shutil
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from types import TracebackType
from typing import Self

from kvstore.testing import KVSTORED, Program  # noqa: F401  # tests import both from here
from kvstore.testing.process import (
    READY_LINE,
    START_TIMEOUT_S,
    ServerProcess,
    member_environment,
    member_flags,
    reports_healthy,
)
from tests.support.ports import free_ports
from tests.support.tls.files import TlsFiles

_POLL_S = 0.02


class Failpoint:
    """A named failpoint in a member's process; see `kvstore.base.failpoint`."""

    def __init__(self, file: Path) -> None:
        self._file = file

    def arm(self, action: str) -> None:
        """Make the failpoint perform `action` on every pass: hold, error, full or exit."""
        staged = self._file.with_suffix(".staged")
        staged.write_text(action)
        staged.rename(self._file)  # atomic, so that the process never reads a partial action

    def release(self) -> None:
        """Disarm the failpoint, and release any thread that it holds."""
        self._file.unlink(missing_ok=True)

    @contextlib.contextmanager
    def armed(self, action: str) -> Iterator[None]:
        """Arm the failpoint for the duration of the block."""
        self.arm(action)
        try:
            yield
        finally:
            self.release()


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """A member's name, directory and ports."""

    name: str
    directory: Path
    client_port: int
    peer_port: int
    data_dir: Path | None = None
    """A data directory outside of `directory`, if given."""
    secured_port: int | None = None
    """An additional client port with TLS; if set, peers use TLS too."""

    @property
    def peer_url(self) -> str:
        return f"{'http' if self.secured_port is None else 'https'}://127.0.0.1:{self.peer_port}"


class MemberProcess(ServerProcess):
    """One member: fixed flags, and a process that can be restarted."""

    def __init__(self, program: Program, place: Place, flags: Sequence[str]) -> None:
        super().__init__(place.name, place.directory / "log")
        client_url = f"http://127.0.0.1:{place.client_port}"
        if place.secured_port is not None:
            client_url += f",https://127.0.0.1:{place.secured_port}"
        self.place = place
        self.peer_url = place.peer_url
        self.secured_endpoint = f"127.0.0.1:{place.secured_port}"
        self.data_dir = place.data_dir or place.directory / "data"
        self.endpoint = f"127.0.0.1:{place.client_port}"
        self.peer_port = place.peer_port
        self.program = program
        self._arguments = [
            *program.command,
            *member_flags(self.name, self.data_dir, client_urls=client_url, peer_url=self.peer_url),
            f"--initial-advertise-peer-urls={self.peer_url}",
            *flags,
        ]
        self._failpoints = place.directory / "failpoints"
        self._failpoints.mkdir(parents=True, exist_ok=True)

    def failpoint(self, name: str) -> Failpoint:
        """Return this member's failpoint `name`."""
        return Failpoint(self._failpoints / name)

    def start_with(self, *flags: str) -> None:
        """Start the process with additional flags, for this run only."""
        self.start(flags)

    def start(self, flags: Sequence[str] = ()) -> None:
        """Start the process; does not wait for readiness."""
        self.launch([*self._arguments, *flags], member_environment(self.program, self._failpoints))

    def wait_for_log(self, text: str, timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait until the process has logged `text`.

        Raises:
            MemberDidNotStart: the process exited, or `timeout_s` passed.
        """
        self.wait_for(lambda: text in self.log(), f"logging {text!r}", timeout_s)

    def is_healthy(self) -> bool:
        """Whether GET /health reports that the member serves linearizable reads."""
        return reports_healthy(self.endpoint)

    def metric(self, name: str) -> float:
        """Return the value of a metric without labels."""
        with urllib.request.urlopen(f"http://{self.endpoint}/metrics", timeout=30) as response:
            lines = response.read().decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def cpu_s(self) -> float:
        """User and system time of the process so far, all threads."""
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class ClusterProcess:
    """All members of one cluster; a context manager that starts and removes it."""

    def __init__(  # noqa: PLR0913  # keyword options
        self,
        program: Program,
        member_count: int = 1,
        *,
        flags: Sequence[str] = (),
        directory: Path | None = None,
        data_dirs: Sequence[Path] = (),
        tls: TlsFiles | None = None,
    ) -> None:
        """Prepare the cluster.

        Args:
            program: the server.
            member_count: the number of members.
            flags: additional flags for every member.
            directory: the parent of the temporary directory; default: `TMPDIR`.
            data_dirs: the members' data directories, if not in the temporary directory.
            tls: use mTLS between peers, and offer it to clients on `secured_endpoint`.
        """
        self.program = program
        self._flags = [*flags, *([] if tls is None else tls.server_flags())]
        self.directory = Path(tempfile.mkdtemp(prefix=f"{program.name}-", dir=directory))
        self._is_secured = tls is not None
        self._founders = [
            self._place(f"m{index}", data_dirs[index] if data_dirs else None)
            for index in range(member_count)
        ]
        self.members = [self._member(place, self._founders, "new") for place in self._founders]

    def newcomer(self, name: str) -> MemberProcess:
        """Prepare a new member with its own ports, without adding it to `members`."""
        place = self._place(name)
        # It may take the name of a removed member, but not its directory.
        place = replace(place, directory=self.directory / f"{name}-{place.peer_port}")
        return self._member(place, [place], "existing")

    def join(self, newcomer: MemberProcess) -> None:
        """Start a member that was added to the cluster, and wait until it is ready."""
        listed = [member.place for member in (*self.members, newcomer)]
        self.members.append(self._member(newcomer.place, listed, "existing"))
        self.members[-1].start()
        self.members[-1].wait_for_log(READY_LINE)

    def outsider(self, name: str) -> MemberProcess:
        """Append a member whose flags list the founders and itself; it is not added yet."""
        place = self._place(name)
        self.members.append(self._member(place, [*self._founders, place], "existing"))
        return self.members[-1]

    def _place(self, name: str, data_dir: Path | None = None) -> Place:
        client_port, peer_port, secured_port = free_ports(3)
        return Place(
            name=name,
            directory=self.directory / name,
            client_port=client_port,
            peer_port=peer_port,
            data_dir=data_dir,
            secured_port=secured_port if self._is_secured else None,
        )

    def _member(self, place: Place, listed: Sequence[Place], state: str) -> MemberProcess:
        flags = [
            *("--initial-cluster", ",".join(f"{peer.name}={peer.peer_url}" for peer in listed)),
            *("--initial-cluster-token", self.directory.name),
            *("--initial-cluster-state", state),
            *self._flags,
        ]
        return MemberProcess(self.program, place, flags)

    @property
    def endpoints(self) -> list[str]:
        """`host:port` of every member."""
        return [member.endpoint for member in self.members]

    def start(self) -> None:
        """Start every member that is not running, and wait until all are ready."""
        for member in self.members:
            if not member.is_running:
                member.start()
        for member in self.members:
            member.wait_for_log(READY_LINE)
        self.wait_until_healthy()

    def wait_until_healthy(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait until every running member reports healthy on /health."""
        running = [member for member in self.members if member.is_running]
        wait_until(
            lambda: all(member.is_healthy() for member in running),
            timeout_s,
            f"not healthy: {self.directory}",
        )

    def close(self) -> None:
        """Kill the remaining processes, and remove the directory."""
        for member in self.members:
            member.kill()
        shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self._leave(keep=True)
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._leave(keep=kind is not None)

    def _leave(self, *, keep: bool) -> None:
        if not keep:
            self.close()
            return
        print(f"kept for inspection: {self.directory}", file=sys.stderr)
        for member in self.members:
            member.kill()


def wait_until(
    condition: Callable[[], bool], timeout_s: float, message: str, poll_s: float = _POLL_S
) -> None:
    """Poll `condition` until it is true.

    Raises:
        TimeoutError: with `message`, when `timeout_s` have passed.
    """
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"after {timeout_s} s: {message}")
        time.sleep(poll_s)
