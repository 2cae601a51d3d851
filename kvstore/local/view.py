"""Prints the state of a cluster's members for `kvstore local`."""

import shlex
import shutil
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, Protocol

from kvstore.base.client_flags import PROFILE_VARIABLE
from kvstore.ctl.output.terminal import format_table
from kvstore.local.supervision import ProcessInfo
from kvstore.local.tls_directory import UI_NAME, TlsDirectory
from kvstore.local.topology import MemberPlan

_COLORS = {"healthy": "green", "starting": "yellow", "not answering": "yellow"}


class MemberStatus(NamedTuple):
    """One member's row in a status table."""

    plan: MemberPlan
    pid: int
    state: str
    """`starting`, `healthy`, `not answering`, `removed`, `exited with code N`, or a phase."""
    restarts: int = 0
    """How many times the launcher has restarted the member."""


class View(Protocol):
    """Shows the state of the members while the launcher runs."""

    def show(self, members: list[MemberStatus]) -> None:
        """Show the members' current statuses."""
        ...


class LinesView:
    """Prints one line whenever a member changes state."""

    def __init__(self) -> None:
        self._shown: Mapping[str, str] = {}

    def show(self, members: list[MemberStatus]) -> None:
        """Print the changes since the last call."""
        for member in members:
            if self._shown.get(member.plan.name) != member.state:
                print(_line(member), flush=True)
        self._shown = {member.plan.name: member.state for member in members}


class TableView:
    """Redraws a table of the members in place, with the function that `live_display` yields."""

    def __init__(self, draw: Callable[[str], None]) -> None:
        self._draw = draw

    def show(self, members: list[MemberStatus]) -> None:
        """Redraw the table. Nothing is truncated, because users copy addresses from it."""
        titles = ("NAME", "PID", "STATE", "CLIENTS", "PEERS", "LOG")
        rows = [
            (plan.name, str(pid), state, plan.client_url, plan.peer_url, str(plan.log_file))
            for plan, pid, state, _ in members
        ]
        self._draw(format_table(titles, rows, [_COLORS.get(row.state, "red") for row in members]))


def page_line(member: MemberPlan, profile: Path) -> str:
    """Return the line that says how to open the web UI."""
    if member.tls_directory is None:
        return f"page: {member.client_url}/ui/"
    certificate, key = TlsDirectory(member.tls_directory).pair(UI_NAME)
    flags = shlex.join(["--cert", str(certificate), "--key", str(key)])
    command = f"{PROFILE_VARIABLE}={shlex.quote(str(profile))} {_command('kvstore')} ui {flags}"
    return f"page: browsers have no client certificate, so run: {command}"


def _command(name: str) -> str:
    """Return how to run one of our commands in a shell, even if it is not on PATH."""
    return name if shutil.which(name) else shlex.quote(str(Path(sys.executable).with_name(name)))


def try_this(profile: Path) -> str:
    """Return example commands for a new user, which work from any directory."""
    kvstorectl = _command("kvstorectl")
    return "\n".join(
        (
            "try this in another terminal:",
            f"  export {PROFILE_VARIABLE}={shlex.quote(str(profile))}",
            f"  {kvstorectl} put greeting hello",
            f"  {kvstorectl} get greeting",
            f"  {kvstorectl} endpoint status -w table",
            "Ctrl-C stops the members and keeps their data.",
        )
    )


def local_command(*words: str | int | Path) -> str:
    """Return a `kvstore local` command that the user can paste."""
    return f"{_command('kvstore')} local {shlex.join(map(str, words))}"


def member_lines(members: list[MemberStatus], add_ons: Sequence[ProcessInfo] = ()) -> str:
    """Return the table for `ls`: the members, then the add-on processes."""
    rows = [
        (
            member.plan.name,
            str(member.pid or "-"),
            member.state,
            str(member.restarts),
            member.plan.client_url,
            str(member.plan.data_dir),
        )
        for member in members
    ]
    rows += [
        (add_on.name, str(add_on.pid or "-"), state_of(add_on), str(add_on.restarts), "-", "-")
        for add_on in add_ons
    ]
    return format_table(("NAME", "PID", "STATE", "RESTARTS", "CLIENTS", "DATA"), rows)


def state_of(add_ons: ProcessInfo) -> str:
    """Return the state of an add-on process."""
    return "running" if add_ons.pid else "stopped"


def _line(member: MemberStatus) -> str:
    name, url = member.plan.name, member.plan.peer_url
    if member.state == "removed":
        return f"{name}: removed; to rejoin: kvstorectl member add {name} --peer-urls {url}"
    line = f"{name}: {member.state} (pid {member.pid}, {member.plan.client_url})"
    return f"{line}, see {member.plan.log_file}" if member.state.startswith("exited") else line
