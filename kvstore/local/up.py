"""`kvstore local up`: starts a cluster, waits until it is ready, and supervises it."""

import os
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import click

from kvstore.client.contexts import Contexts
from kvstore.ctl.output.terminal import live_display
from kvstore.local import companion
from kvstore.local.launch import MEMBER_COMMAND
from kvstore.local.members import (
    PROFILE_FILE,
    LocalCluster,
    read_state,
    running_members,
    running_state,
    up_lock,
    write_profile,
    write_state,
)
from kvstore.local.ports import free_base_port, owner, ports_of, taken_ports
from kvstore.local.supervision import StopRequest, stop_signals
from kvstore.local.tls_directory import MEMBER_NAME, PEER_HOST, UI_NAME, TlsDirectory
from kvstore.local.topology import LocalState, MemberPlan, Topology
from kvstore.local.view import (
    LinesView,
    MemberStatus,
    TableView,
    View,
    local_command,
    page_line,
    try_this,
)

READY_TIMEOUT_S = 60.0
EXIT_MEMBERS_ENDED = 1
LOG_FILE = "launcher.log"
"""The log of a detached launcher, which records process exits and restarts."""
TLS_HOSTS = (PEER_HOST, "127.0.0.1", "::1")
_CA_DAYS = 3650
_CERTIFICATE_DAYS = 3650
_DETACHED = b"\0"
"""Sent by the child when it detaches, to distinguish that from an exit."""
_POLL_S = 0.02
_REFRESH_S = 1.0
_LOG_LINES_SHOWN = 10


class _AddOns(NamedTuple):
    names: Sequence[str]
    options: Mapping[str, str]


def up(
    topology: Topology,
    *,
    is_detached: bool = False,
    command: Sequence[str] = MEMBER_COMMAND,
    companions: Sequence[str] = (),
    options: Mapping[str, str] | None = None,
) -> int:
    """Start the cluster, print `ready: URL,URL,...`, and keep running unless detached.

    If there are add-ons, members and add-ons are restarted when they exit. When detached, a
    background launcher does that. `options` are passed to the add-ons.

    Returns the exit code: 0 after SIGINT, SIGTERM or `stop`; 1 if all members exited on their own.

    Raises:
        click.ClickException: the cluster did not start or become ready. No process is left running.
    """
    wanted = _AddOns(companions, options or {})
    if is_detached and companions:
        log_file = topology.directory / LOG_FILE
        return _daemonize(
            lambda detach: _up(topology, command, wanted, when_ready=detach), log_file
        )
    return _up(topology, command, wanted, is_detached=is_detached)


def _up(
    topology: Topology,
    command: Sequence[str],
    wanted: _AddOns,
    *,
    is_detached: bool = False,
    when_ready: Callable[[], None] = lambda: None,
) -> int:
    with up_lock(topology.directory) as is_ours:
        state = read_state(topology.directory)
        running = running_members(state) if state is not None else {}
        if not is_ours or running:
            raise click.ClickException(
                f"the cluster in {topology.directory} is already running"
                + "".join(f", {name} as pid {pid}" for name, pid in running.items())
                + f"; stop it with `{local_command('stop', '--dir', topology.directory)}`"
            )
        _check_ports(topology, is_new=state is None)
        for name in wanted.names:
            companion.planner(name)  # if it is not installed, fail before writing anything
        # Written before any member starts, so that a later `up` finds the same topology.
        write_state(LocalState(topology=topology, member_pids={}, launcher_pid=None))
        cluster = LocalCluster(topology, command=command)
        with stop_signals(signal.SIGINT, signal.SIGTERM, signal.SIGHUP) as stopping:
            return _run(cluster, stopping, wanted, when_ready, is_detached=is_detached)


def _run(
    cluster: LocalCluster,
    stopping: StopRequest,
    wanted: _AddOns,
    when_ready: Callable[[], None],
    *,
    is_detached: bool,
) -> int:
    is_left_running = False
    try:
        if cluster.topology.is_tls:
            _make_certificates(cluster.topology)
        write_profile(cluster.topology)
        Contexts().add_local(cluster.topology.directory, cluster.topology.profile)
        cluster.start()
        write_state(cluster.state(launcher_pid=os.getpid()))
        with companion.started(_place(cluster, wanted.options), wanted.names) as add_ons:
            serving = _wait_until_ready(cluster, stopping, LinesView())
            if stopping.is_set():
                return 0
            write_state(cluster.state(launcher_pid=os.getpid()))  # some members may have rejoined
            for line in add_ons.wait_until_ready():
                print(line, flush=True)
            if serving:
                print(page_line(serving[0], cluster.topology.directory / PROFILE_FILE), flush=True)
            print(f"ready: {','.join(member.client_url for member in serving)}", flush=True)
            if is_detached:
                write_state(cluster.state(launcher_pid=None))
                is_left_running = True
                return 0
            when_ready()
            if not sys.stdout.isatty():
                return _supervise(cluster, add_ons, stopping, LinesView())
            print(try_this(cluster.topology.directory / PROFILE_FILE), flush=True)
            with live_display() as draw:
                return _supervise(cluster, add_ons, stopping, TableView(draw))
    finally:
        if not is_left_running:
            cluster.stop()
            write_state(cluster.state(launcher_pid=None))


def _make_certificates(topology: Topology) -> None:
    """Create the CA and the certificates, unless an earlier `up` has done so."""
    directory = TlsDirectory(topology.tls_directory)
    now = datetime.now(UTC)
    if is_new := directory.create_ca(now=now, days=_CA_DAYS):
        directory.issue(MEMBER_NAME, "member", TLS_HOSTS, now=now, days=_CERTIFICATE_DAYS)
        directory.issue("client", "client", [], now=now, days=_CERTIFICATE_DAYS)
    # A cluster from an older release lacks these. It must start even if its CA's key is gone.
    if not directory.can_sign:
        return
    if not directory.pair(UI_NAME)[0].exists():
        directory.issue(UI_NAME, "", [], now=now, days=_CERTIFICATE_DAYS)
    if is_new or not directory.crl.exists():
        directory.renew_crl(now=now)


def _place(cluster: LocalCluster, options: Mapping[str, str]) -> companion.Place:
    topology = cluster.topology
    return companion.Place(
        directory=topology.directory,
        base_port=topology.base_port,
        profile=topology.profile,
        options=options,
    )


def _wait_until_ready(cluster: LocalCluster, stopping: StopRequest, view: View) -> list[MemberPlan]:
    """Wait until every member is healthy or has exited, and return the healthy ones.

    Exited members are tolerated as long as a quorum remains.
    """
    deadline = time.monotonic() + READY_TIMEOUT_S
    while True:
        cluster.detect_removed()
        for line in cluster.start_rejoined():
            print(line, flush=True)
        members = [
            member for member in _shown(cluster, view, "starting") if member.state != "removed"
        ]
        ended = [member for member in members if member.state.startswith("exited")]
        problems = [
            f"{member.plan.name} {member.state} before it was ready. The end of its log, "
            f"{member.plan.log_file}:\n{_log_end(member)}"
            for member in ended
        ]
        if 2 * len(ended) >= len(members):
            raise click.ClickException(problems[0])
        serving = [member.plan for member in members if member.state == "healthy"]
        if len(serving) + len(ended) == len(members):
            for problem in problems:
                click.echo(f"Warning: {problem}", err=True)
            return serving
        if stopping.wait(_POLL_S):
            return serving
        if time.monotonic() > deadline:
            running = [member.plan for member in members if member not in ended]
            late = ", ".join(plan.name for plan in running if plan not in serving)
            raise click.ClickException(
                f"not ready after {READY_TIMEOUT_S:.0f} s: {late} did not respond to GET "
                f"/health; their logs are in {cluster.topology.directory}"
            )


def _supervise(
    cluster: LocalCluster,
    add_ons: companion.Companions,
    stopping: StopRequest,
    view: View,
) -> int:
    """Show the members until a signal arrives or all exit. With add-ons, restart what exits."""
    while True:
        cluster.detect_removed()
        _shown(cluster, view, "not answering")
        if stopping.wait(_REFRESH_S):
            return 0
        if add_ons.exist:
            joined = cluster.start_rejoined(refresh=True)
            for line in joined:
                print(line, flush=True)
            if any([joined, cluster.restart_if_due(), add_ons.restart_if_due()]):
                state = cluster.state(launcher_pid=os.getpid())
                write_state(replace(state, restarts={**state.restarts, **add_ons.restarts}))
        elif not cluster.is_running:
            _shown(cluster, view, "not answering")
            return EXIT_MEMBERS_ENDED


def _shown(cluster: LocalCluster, view: View, waiting: str) -> list[MemberStatus]:
    """Show and return the members' statuses. `waiting` is the state of an unresponsive member."""
    members = []
    for plan in cluster.topology.members:
        code = cluster.exit_code(plan)
        if plan.name in cluster.removed:
            state = "removed"
        elif code is not None and not cluster.is_unexplained(plan):
            state = f"exited with code {code}"
        else:
            state = running_state(plan, waiting)
        members.append(MemberStatus(plan, cluster.pid(plan), state))
    view.show(members)
    return members


def _check_ports(topology: Topology, *, is_new: bool) -> None:
    taken = taken_ports(ports_of(topology))
    if not taken:
        return
    port = taken[0]
    problem = f"port {port} is taken by {owner(port) or 'an unknown process'}"
    if other := free_base_port(topology):
        if is_new:
            problem += f"; other ports are free: {local_command('up', '--base-port', other)}"
        else:
            beside = local_command("up", "--base-port", other, "--dir", f"{topology.directory}-2")
            problem += f"; this cluster keeps its ports: free them, or start another: {beside}"
    raise click.ClickException(problem)


def _log_end(member: MemberStatus) -> str:
    lines = member.plan.log_file.read_text(errors="replace").splitlines()
    if lines and lines[-1].startswith('{"level":"fatal"'):
        lines = lines[-1:]  # it says everything
    return "\n".join(f"  {line}" for line in lines[-_LOG_LINES_SHOWN:]) or "  (empty)"


def _daemonize(work: Callable[[Callable[[], None]], int], log_file: Path) -> int:
    """Run `work` in a forked child that can detach. Return the exit code in both processes.

    `work` receives a callback. Calling it makes the parent return 0, while the child continues in
    the background with its output redirected from the terminal to `log_file`. If `work` returns
    without calling it, both processes return its exit code.
    """
    reading, writing = os.pipe()
    sys.stdout.flush()
    pid = os.fork()
    if pid:
        os.close(writing)
        return _wait(pid, reading)
    os.close(reading)
    os.setsid()
    os.dup2(writing, sys.stdout.fileno())
    os.close(writing)

    def detach() -> None:
        print(_DETACHED.decode(), end="", flush=True)
        log_file.parent.mkdir(parents=True, exist_ok=True)
        with log_file.open("ab") as log, Path(os.devnull).open("rb") as nothing:
            os.dup2(nothing.fileno(), sys.stdin.fileno())
            os.dup2(log.fileno(), sys.stdout.fileno())
            os.dup2(log.fileno(), sys.stderr.fileno())

    return work(detach)


def _wait(pid: int, reading: int) -> int:
    """Relay the child's output until it detaches or exits; return the exit code."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: os.kill(pid, number))
    with open(reading, "rb") as output:
        for line in output:
            if line == _DETACHED:
                return 0
            sys.stdout.write(line.decode(errors="replace"))
            sys.stdout.flush()
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
