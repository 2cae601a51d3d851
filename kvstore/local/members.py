"""Starts, monitors and stops the member processes of a local cluster."""

import json
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from kvstore.backend import directory_lock
from kvstore.base import member_http
from kvstore.base.atomic_file import write_atomically
from kvstore.base.certificate_files import load_key_pair_files
from kvstore.base.phase import Phase, reported_phases
from kvstore.base.system_calls import try_lock
from kvstore.base.trust import client_context
from kvstore.local.launch import MEMBER_COMMAND, STOP_TIMEOUT_S, start_member
from kvstore.local.removal import Membership, move_aside, query_membership
from kvstore.local.supervision import SupervisedProcess, command_line, stop_processes
from kvstore.local.tls_directory import TlsDirectory
from kvstore.local.topology import LocalState, MemberPlan, Topology

STATE_FILE = "cluster.json"
PROFILE_FILE = "profile.json"
"""The connection profile through which kvstorectl finds the cluster."""
LOCK_FILE = "up.lock"
HEALTH_TIMEOUT_S = 1.0
_SHOWN_PHASES = (Phase.REPAIRING, Phase.DISK_FULL, Phase.SUSPECT)


class LocalCluster:
    """The member processes that this process started."""

    def __init__(self, topology: Topology, *, command: Sequence[str] = MEMBER_COMMAND) -> None:
        self.topology = topology
        self._command = command
        self._supervised: dict[str, SupervisedProcess] = {}
        self._explained: set[int] = set()
        """The PIDs of members that exited with code 0 for a known reason."""
        self.removed: dict[str, str] = {}
        """The members that exited because they were removed from the cluster.

        Each value is the `--initial-cluster` to rejoin with, or empty if the member has not been
        added again.
        """

    def start(self) -> None:
        """Start every member. Their output goes to their log files."""
        self.topology.directory.mkdir(parents=True, exist_ok=True)
        for member in self.topology.members:
            self._supervised[member.name] = SupervisedProcess(partial(self._start, member))

    def restart_if_due(self) -> bool:
        """Restart a member that has exited, unless it was removed; return whether one was."""
        return any(
            child.restart_if_due()
            for name, child in self._supervised.items()
            if name not in self.removed
        )

    def is_unexplained(self, member: MemberPlan) -> bool:
        """Whether the member exited with code 0 and the others have not yet been queried why.

        A member exits with code 0 both when it is removed and when it is stopped.
        """
        return (
            self.exit_code(member) == 0
            and self.pid(member) not in self._explained
            and self.is_running
        )

    def detect_removed(self) -> None:
        """Query the cluster about members that exited with code 0, and update `removed`."""
        for member in filter(self.is_unexplained, self.topology.members):
            membership = self._membership(member)
            if membership is not None:
                self._explained.add(self.pid(member))
                if not membership.is_member:
                    self.removed[member.name] = membership.joined_cluster

    def start_rejoined(self, *, refresh: bool = False) -> list[str]:
        """Start members that were removed and added again, with empty data directories.

        Their old data is moved aside. With `refresh`, first query the cluster for members added
        since the last check. Returns one line to print per member started.
        """
        done = []
        for member in self.topology.members:
            joined_cluster = self.removed.get(member.name)
            if joined_cluster == "" and refresh and (membership := self._membership(member)):
                joined_cluster = membership.joined_cluster
            if joined_cluster:
                aside = move_aside(member)
                start = partial(self._start, member, joined_cluster=joined_cluster)
                self._supervised[member.name] = SupervisedProcess(start)
                del self.removed[member.name]
                done.append(f"{member.name}: joins as a new member; its old data is in {aside}")
        return done

    def _membership(self, member: MemberPlan) -> Membership | None:
        others = [other for other in self.topology.members if other is not member]
        return query_membership(
            member, [other for other in others if self.exit_code(other) is None]
        )

    def state(self, *, launcher_pid: int | None) -> LocalState:
        """Return the current contents for the state file."""
        return LocalState(
            topology=self.topology,
            member_pids={name: child.process.pid for name, child in self._supervised.items()},
            launcher_pid=launcher_pid,
            restarts={
                name: child.restarts for name, child in self._supervised.items() if child.restarts
            },
        )

    def pid(self, member: MemberPlan) -> int:
        """Return the process id of a started member."""
        return self._supervised[member.name].process.pid

    def exit_code(self, member: MemberPlan) -> int | None:
        """Return the member's exit code; None while it is running."""
        return self._supervised[member.name].process.poll()

    @property
    def is_running(self) -> bool:
        """Whether any member runs."""
        return any(child.process.poll() is None for child in self._supervised.values())

    def stop(self, *, timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Stop all members, killing those that do not exit within `timeout_s`."""
        stop_processes([child.process for child in self._supervised.values()], timeout_s=timeout_s)

    def _start(self, member: MemberPlan, *, joined_cluster: str = "") -> subprocess.Popen[bytes]:
        flags = self.topology.flags(member, joined_cluster=joined_cluster)
        with member.log_file.open("ab") as log, member.phase_file.open("wb") as phases:
            return start_member([*self._command, *flags], output=log, phases=phases.fileno())


def running_state(member: MemberPlan, otherwise: str) -> str:
    """Return `healthy`, or a phase that explains why the member is not, or `otherwise`."""
    if is_healthy(member):
        return "healthy"
    phases = reported_phases(member.phase_file)
    return phases[-1].replace("_", " ") if phases and phases[-1] in _SHOWN_PHASES else otherwise


def is_healthy(member: MemberPlan) -> bool:
    """Whether the member's `GET /health` succeeds."""
    context = None
    if member.tls_directory is not None:
        files = TlsDirectory(member.tls_directory).client()
        context = client_context(file=files["cacert"])
        load_key_pair_files(context, files["cert"], files["key"])
    try:
        member_http.get(f"{member.client_url}/health", timeout_s=HEALTH_TIMEOUT_S, context=context)
    except OSError:
        return False
    return True


def write_profile(topology: Topology) -> Path:
    """Write the cluster's connection profile, and return its path."""
    file = topology.directory / PROFILE_FILE
    file.write_text(json.dumps(topology.profile, indent=2) + "\n")
    return file


def read_state(directory: Path) -> LocalState | None:
    """Return the state of the cluster in `directory`; None if there is none.

    Raises:
        UnknownState: the state file cannot be read.
    """
    try:
        text = (directory / STATE_FILE).read_text()
    except FileNotFoundError:
        return None
    return LocalState.from_json(text, directory)


def write_state(state: LocalState) -> None:
    """Write the state file atomically."""
    directory = state.topology.directory
    directory.mkdir(parents=True, exist_ok=True)
    write_atomically(directory / STATE_FILE, f"{state.to_json()}\n".encode())


def running_members(state: LocalState) -> dict[str, int]:
    """Return the PIDs of the running members, by name.

    PIDs are reused, so a process counts only if its command line has the member's data directory.
    """
    return {
        member.name: pid
        for member in state.topology.members
        if (pid := state.member_pids.get(member.name)) is not None
        and f" --data-dir={member.data_dir} " in command_line(pid)
    }


def members_in_use(state: LocalState) -> list[str]:
    """Return the members that run, also if they were started by hand or under another path."""
    started = running_members(state)  # asked first: trying the lock could fail a member's start
    plans = state.topology.members
    return [plan.name for plan in plans if plan.name in started or _is_locked(plan)]


def _is_locked(member: MemberPlan) -> bool:
    try:
        with (member.data_dir / "member" / directory_lock.LOCK_FILE).open("rb") as file:
            return not try_lock(file.fileno(), is_shared=True)
    except (FileNotFoundError, NotADirectoryError):
        return False


@contextmanager
def up_lock(directory: Path) -> Iterator[bool]:
    """Hold the lock that allows one `up` per directory; yield False if another process holds it.

    The kernel releases the lock when its holder exits or crashes.
    """
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / LOCK_FILE).open("a") as file:
        yield try_lock(file.fileno())
