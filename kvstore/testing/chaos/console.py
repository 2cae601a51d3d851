"""Injects faults interactively or from a script, one command per line."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kvstore.base.errors import KvstoreError
from kvstore.testing.cluster import Cluster
from kvstore.testing.member import Member

HELP = """\
status                         show each member's state, role and faults
kill [MEMBER ...]              send SIGKILL (default: to all members)
start [MEMBER ...]             start stopped members
pause MEMBER ...               send SIGSTOP
resume MEMBER ...              send SIGCONT
partition A [B] [| C D]        isolate the groups; the remaining members form another group
cut FROM TO                    block traffic from FROM to TO
slow-disk MEMBER SECONDS       delay each fsync
full-disk MEMBER               fill the member's disk
skew MEMBER SECONDS            shift the member's wall clock; 0 resets it
heal                           revert all faults, and wait until all members are healthy
wait SECONDS                   sleep (for scripts)
quit                           stop the cluster
MEMBER is m1, m2, ... or `leader`. A # starts a comment.
"""

Say = Callable[[str], None]


class CommandRefused(KvstoreError):
    """The command is invalid, or cannot be executed now; the message says why."""


@dataclass(frozen=True, slots=True)
class Console:
    """Executes commands on one cluster."""

    cluster: Cluster
    say: Say

    def execute(self, line: str) -> bool:
        """Execute `line`; return False if it is `quit`.

        Raises:
            CommandRefused: the command was not executed.
        """
        words = line.partition("#")[0].split()
        if not words:
            return True
        name, arguments = words[0], words[1:]
        if name in {"quit", "exit"}:
            return False
        command = _COMMANDS.get(name)
        if command is None:
            raise CommandRefused(f"unknown command {name!r}; `help` lists them")
        try:
            command(self, arguments)
        except CommandRefused:
            raise
        except (KvstoreError, TimeoutError) as error:
            raise CommandRefused(str(error)) from error
        return True

    # --- commands

    def help(self, _arguments: Sequence[str]) -> None:
        """List the commands."""
        self.say(HELP.rstrip())

    def status(self, _arguments: Sequence[str]) -> None:
        """Print the state of each member."""
        leader = self.cluster.leader_now()
        for member in self.cluster.members:
            state = (
                "stopped"
                if not member.is_running
                else "running"
                if member.is_paused
                else "healthy"
                if member.is_healthy()
                else "not responding"
            )
            role = ", leads" if member is leader else ""
            broken = "".join(f", {fault}" for fault in member.faults)
            self.say(f"{member.name}  http://{member.endpoint}  {state}{role}{broken}")
        for source, target in sorted(self.cluster.cuts):
            self.say(f"cut: {source} to {target}")

    def kill(self, arguments: Sequence[str]) -> None:
        """Kill members with SIGKILL."""
        self.cluster.kill(*self._members(arguments))

    def start(self, arguments: Sequence[str]) -> None:
        """Start members that are not running."""
        members = self._members(arguments) or self.cluster.members
        started = [member for member in members if not member.is_running]
        for member in started:
            member.start()
        for member in started:  # a member is ready only once a quorum is running
            member.wait_until_ready()

    def pause(self, arguments: Sequence[str]) -> None:
        """Suspend members with SIGSTOP."""
        for member in self._some_members(arguments):
            if not member.is_running:
                raise CommandRefused(f"{member.name} is not running")
            member.pause()

    def resume(self, arguments: Sequence[str]) -> None:
        """Resume paused members."""
        for member in self._some_members(arguments):
            member.resume()

    def partition(self, arguments: Sequence[str]) -> None:
        """Cut all connections between the groups."""
        groups = [self._members(group.split()) for group in " ".join(arguments).split("|")]
        named = [member.name for group in groups for member in group]
        if not all(groups) or len(set(named)) < len(named):
            raise CommandRefused("partition A [B] [| C D]: each member in one group at most")
        self.cluster.partition(*groups)

    def cut(self, arguments: Sequence[str]) -> None:
        """Block the traffic from one member to another, in that direction only."""
        source, target = self._exactly(arguments, "cut FROM TO")
        member, other = self._member(source), self._member(target)
        if member is other:
            raise CommandRefused("cannot cut a member off from itself")
        self.cluster.cut(member, other)

    def slow_disk(self, arguments: Sequence[str]) -> None:
        """Delay a member's fsyncs."""
        name, seconds = self._exactly(arguments, "slow-disk MEMBER SECONDS")
        member = self._member(name)
        if not member.is_running:
            raise CommandRefused(f"{member.name} is not running")
        member.slow_disk(_seconds(seconds))

    def full_disk(self, arguments: Sequence[str]) -> None:
        """Fill the disks of members."""
        for member in self._some_members(arguments):
            member.fill_disk()

    def skew(self, arguments: Sequence[str]) -> None:
        """Shift a member's wall clock."""
        name, seconds = self._exactly(arguments, "skew MEMBER SECONDS")
        self._member(name).skew(_seconds(seconds, is_signed=True))

    def heal(self, _arguments: Sequence[str]) -> None:
        """Revert all faults."""
        self.cluster.heal()

    def wait(self, arguments: Sequence[str]) -> None:
        """Sleep for the given number of seconds."""
        if len(arguments) != 1:
            raise CommandRefused("wait SECONDS")
        time.sleep(_seconds(arguments[0]))

    # --- arguments

    def _member(self, name: str) -> Member:
        if name == "leader":
            return self.cluster.leader()
        for member in self.cluster.members:
            if member.name == name:
                return member
        names = ", ".join(member.name for member in self.cluster.members)
        raise CommandRefused(f"unknown member {name!r}; choose from {names}, and `leader`")

    def _members(self, names: Sequence[str]) -> list[Member]:
        return [self._member(name) for name in names]

    def _some_members(self, names: Sequence[str]) -> list[Member]:
        if not names:
            raise CommandRefused("a member is required")
        return self._members(names)

    def _exactly(self, arguments: Sequence[str], usage: str) -> tuple[str, str]:
        if len(arguments) != len(("one", "other")):
            raise CommandRefused(usage)
        return arguments[0], arguments[1]


def _seconds(text: str, *, is_signed: bool = False) -> float:
    try:
        seconds = float(text)
    except ValueError:
        seconds = float("nan")
    if abs(seconds) < float("inf") and (is_signed or seconds >= 0):
        return seconds
    raise CommandRefused(f"not a number of seconds: {text!r}")


_COMMANDS: dict[str, Callable[[Console, Sequence[str]], None]] = {
    "help": Console.help,
    "status": Console.status,
    "kill": Console.kill,
    "start": Console.start,
    "pause": Console.pause,
    "resume": Console.resume,
    "partition": Console.partition,
    "cut": Console.cut,
    "slow-disk": Console.slow_disk,
    "full-disk": Console.full_disk,
    "skew": Console.skew,
    "heal": Console.heal,
    "wait": Console.wait,
}
