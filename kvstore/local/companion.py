"""Add-ons: processes from other distributions that run alongside a local cluster's members.

An add-on registers a function from `Place` to `Plan` in the entry-point group `kvstore.companions`.
A state file lists a cluster's add-ons, so that the next `up` starts them again. If the
function's module has a `stop_leftovers(place)`, `stop` calls it; if a `clean_up(place)`, `rm` does.
Its `log_files(place)` returns the logs of its processes by name, for `logs`.
"""

import json
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from importlib import import_module
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any

import click

from kvstore.base.atomic_file import write_atomically
from kvstore.local import extras
from kvstore.local.supervision import (
    LIST_FILE,
    ProcessInfo,
    SupervisedProcess,
    command_line,
    read_list,
    stop_pids,
    stop_processes,
)

GROUP = "kvstore.companions"
STATE_FILE = "companions.json"
READY = "ready: "
"""The prefix of the line that an add-on prints when it is ready."""
READY_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 60.0
_POLL_S = 0.02


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """Describes the cluster that an add-on runs against."""

    directory: Path
    base_port: int
    profile: Mapping[str, str]
    """The client settings: `endpoints` and, with TLS, `cacert`, `cert` and `key`."""
    argument: str = ""
    """The part of the add-on's name after the colon: `2` for `kube-nodes:2`."""
    options: Mapping[str, str] = field(default_factory=dict)
    """The options of `up` that are for add-ons and that later runs do not repeat."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The command that starts an add-on, and the lines to print once it is ready."""

    name: str
    command: tuple[str, ...]
    log_file: Path
    announcement: tuple[str, ...] = ()


Planner = Callable[[Place], Plan]


def planner(name: str) -> Planner:
    """Load an add-on's entry point.

    Raises:
        click.ClickException: no installed package provides the add-on, or a dependency is missing.
    """
    name = short(name)
    for entry_point in entry_points(group=GROUP, name=name):
        extras.require(name.partition("-")[0])  # `kube-nodes` needs the `kube` extra
        loaded = entry_point.load()
        if callable(loaded):
            return loaded  # type: ignore[no-any-return]  # the entry-point group's contract
    raise click.ClickException(f"no installed package provides {name}")


def short(name: str) -> str:
    """Return an add-on's name without its argument."""
    return name.partition(":")[0]


def remembered(directory: Path) -> tuple[str, ...]:
    """Return the names of a cluster's add-ons."""
    return tuple(_state(directory))


def running(directory: Path) -> dict[str, int]:
    """Return the PIDs of the running add-ons, by name."""
    return {name: pid for name, pid in _state(directory).items() if pid and _is_of(directory, pid)}


def listed(directory: Path, restarts: Mapping[str, int]) -> list[ProcessInfo]:
    """Return a cluster's add-ons, followed by the processes that they supervise."""
    pids = running(directory)
    processes = [
        ProcessInfo(short(name), pids.get(name, 0), restarts.get(name, 0))
        for name in remembered(directory)
    ]
    for file in sorted(directory.glob(f"*/{LIST_FILE}")):
        processes += [
            info if _is_of(directory, info.pid) else info._replace(pid=0)
            for info in read_list(file)
        ]
    return processes


def stop(directory: Path) -> list[str]:
    """Stop the add-ons of a cluster whose launcher has exited; return their names."""
    pids = running(directory)
    for pid in reversed(pids.values()):  # later add-ons depend on earlier ones
        stop_pids([pid], timeout_s=STOP_TIMEOUT_S, runs=partial(_is_of, directory))
    _remember(directory, dict.fromkeys(_state(directory), 0))
    return list(pids)


def stop_leftovers(place: Place) -> list[str]:
    """Stop what killed add-ons have left running; return its names."""
    orphans = _stop_orphans(place.directory)
    return orphans + [name for hook in _hooks(place, "stop_leftovers") for name in hook()]


def clean_up(place: Place) -> None:
    """Stop what a killed cluster has left running, and let its add-ons release what they hold."""
    stop(place.directory)
    _stop_orphans(place.directory)
    for hook in _hooks(place, "clean_up"):
        hook()


def log_files(place: Place) -> dict[str, Path]:
    """Return the logs of the add-ons and of their processes, by the names that `ls` shows."""
    return {name: file for hook in _hooks(place, "log_files") for name, file in hook().items()}


def _stop_orphans(directory: Path) -> list[str]:
    orphans = {info.name: info.pid for info in listed(directory, {}) if info.pid}
    stop_pids(orphans.values(), timeout_s=STOP_TIMEOUT_S, runs=partial(_is_of, directory))
    return list(orphans)


def _hooks(place: Place, function: str) -> Iterator[Callable[[], Any]]:
    for name in reversed(remembered(place.directory)):
        for entry_point in entry_points(group=GROUP, name=short(name)):
            if hook := getattr(import_module(entry_point.module), function, None):
                extras.require(entry_point.name.partition("-")[0])
                yield partial(hook, replace(place, argument=name.partition(":")[2]))


class Companions:
    """The add-ons that this process starts and supervises."""

    def __init__(self, place: Place, plans: Sequence[Plan]) -> None:
        self._directory = place.directory
        self._plans = plans
        self._supervised: dict[str, SupervisedProcess] = {}
        self.were_ready = not plans

    @property
    def exist(self) -> bool:
        """Whether the cluster has any add-ons."""
        return bool(self._plans)

    def wait_until_ready(self) -> list[str]:
        """Start each add-on and wait until it is ready; return the lines to print.

        Raises:
            click.ClickException: an add-on exited or timed out before it was ready.
        """
        for plan in self._plans:
            if plan.name not in self._supervised:
                self.start(plan)
            _wait_until_ready(plan, self._supervised[plan.name].process)
        self.were_ready = True
        return [line for plan in self._plans for line in plan.announcement]

    def start(self, plan: Plan) -> None:
        """Start an add-on and record its PID, so that `stop` finds it even if this process dies."""
        plan.log_file.write_bytes(b"")  # discard the `ready: ` line of an earlier run
        self._supervised[plan.name] = SupervisedProcess(partial(_start, plan))
        self._remember_pids()

    def restart_if_due(self) -> bool:
        """Restart an add-on that has exited; return whether one was restarted."""
        is_changed = any(child.restart_if_due() for child in self._supervised.values())
        if is_changed:
            self._remember_pids()
        return is_changed

    @property
    def restarts(self) -> dict[str, int]:
        """The restart count of each add-on that has been restarted."""
        return {name: child.restarts for name, child in self._supervised.items() if child.restarts}

    def end(self) -> None:
        """Stop all add-ons."""
        if not self._plans:
            return
        for child in reversed(self._supervised.values()):  # later add-ons depend on earlier ones
            stop_processes([child.process], timeout_s=STOP_TIMEOUT_S)
        _remember(self._directory, dict.fromkeys((plan.name for plan in self._plans), 0))

    def _remember_pids(self) -> None:
        pids = {name: child.process.pid for name, child in self._supervised.items()}
        _remember(self._directory, dict.fromkeys((plan.name for plan in self._plans), 0) | pids)


@contextmanager
def started(place: Place, names: Sequence[str]) -> Iterator[Companions]:
    """Run add-ons for the duration of the block.

    The first add-on starts immediately and waits for the members by itself. `wait_until_ready`
    starts each of the others once its predecessor is ready. New add-ons are recorded permanently
    only after they have been ready once.

    Raises:
        click.ClickException: an add-on is not installed or rejects its configuration.
    """
    before = remembered(place.directory)
    plans = [planner(name)(replace(place, argument=name.partition(":")[2])) for name in names]
    companions = Companions(place, plans)
    try:
        if plans:
            companions.start(plans[0])
        yield companions
    finally:
        companions.end()
        if not companions.were_ready:
            _remember(place.directory, dict.fromkeys(before, 0))


def _start(plan: Plan) -> subprocess.Popen[bytes]:
    with plan.log_file.open("ab") as log:
        return subprocess.Popen(
            plan.command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
            start_new_session=True,  # Ctrl-C reaches only the launcher, for an orderly stop
        )


def _wait_until_ready(plan: Plan, process: subprocess.Popen[bytes]) -> None:
    deadline = time.monotonic() + READY_TIMEOUT_S
    while time.monotonic() < deadline:
        lines = plan.log_file.read_text(errors="replace").splitlines()
        if any(line.startswith(READY) for line in lines):
            return
        if process.poll() is not None:
            end = "\n".join(f"  {line}" for line in lines[-10:])
            raise click.ClickException(
                f"{plan.name} exited with code {process.returncode}; {plan.log_file}:\n{end}"
            )
        time.sleep(_POLL_S)
    raise click.ClickException(f"{plan.name} was not ready in time; see {plan.log_file}")


def _state(directory: Path) -> dict[str, int]:
    try:
        pids = json.loads((directory / STATE_FILE).read_text())
    except (FileNotFoundError, ValueError):
        return {}
    return {str(name): int(pid) for name, pid in pids.items()} if isinstance(pids, dict) else {}


def _remember(directory: Path, pids: dict[str, int]) -> None:
    write_atomically(directory / STATE_FILE, f"{json.dumps(pids)}\n".encode())


def _is_of(directory: Path, pid: int) -> bool:
    """Whether the process is running and has the cluster's directory in its command line."""
    return str(directory) in command_line(pid)
