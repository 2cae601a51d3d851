"""The subcommands of `kvstore local`, which runs a cluster for development and testing."""

import json
import os
import re
import shutil
import sys
import time
from dataclasses import replace
from pathlib import Path

import click
from click.core import ParameterSource

from kvstore.base.platforms import require_linux
from kvstore.client.contexts import Contexts
from kvstore.local import companion
from kvstore.local.launch import STOP_TIMEOUT_S
from kvstore.local.members import (
    LOCK_FILE,
    PROFILE_FILE,
    STATE_FILE,
    members_in_use,
    read_state,
    running_members,
    running_state,
    up_lock,
)
from kvstore.local.removal import old_data_dirs
from kvstore.local.supervision import stop_pids
from kvstore.local.topology import (
    BASE_PORT_DEFAULT,
    MEMBERS_DEFAULT,
    MEMBERS_MAX,
    PORT_STEP,
    LocalState,
    Topology,
    UnknownState,
)
from kvstore.local.up import LOG_FILE
from kvstore.local.up import up as bring_up
from kvstore.local.view import MemberStatus, local_command, member_lines, state_of

DIRECTORY_DEFAULT = Path(".kvstore") / "local"
_FOLLOW_POLL_S = 0.2
_ADD_ON_FILES = {
    "kube": "the Kubernetes API server's keys, kubeconfig and log",
    "kube-nodes": "the nodes' files, with all volumes, images and logs of pods",
}
_directory_option = click.option(
    "--dir",
    "directory",
    type=click.Path(file_okay=False, path_type=Path),
    default=DIRECTORY_DEFAULT,
    show_default=True,
    callback=lambda _context, _option, value: value.resolve(),
    help="Directory for the cluster's data, logs and state.",
)


@click.group()
def local() -> None:
    """Run a cluster on this machine, with one process per member."""


@local.command(epilog="Examples: `kvstore local up`, `kvstore local up -n 1 --base-port 12379 -d`")
@click.option(
    "-n",
    "size",
    type=click.IntRange(1, MEMBERS_MAX),
    help=f"Number of members (default: {MEMBERS_DEFAULT}, or that of the existing cluster).",
)
@_directory_option
@click.option(
    "--base-port",
    type=click.IntRange(1, 60_000),
    help=f"Client port of the first member (default: {BASE_PORT_DEFAULT}). Each further "
    f"member adds {PORT_STEP}; a peer port is the client port + 1.",
)
@click.option(
    "--tls/--no-tls",
    "tls",
    default=None,
    help="Use mTLS for clients and peers, with generated certificates that kvstorectl finds "
    "automatically.",
)
@click.option(
    "--kube", is_flag=True, help="Also run a Kubernetes API server. Later runs remember this."
)
@click.option(
    "--kube-version",
    metavar="VERSION",
    help="With --kube: the Kubernetes release, such as 1.35 (default: that of the existing "
    "cluster, or the newest).",
)
@click.option(
    "--nodes",
    type=click.IntRange(0, 250),
    default=0,
    help="With --kube: also run the controllers, the scheduler, and this many nodes.",
)
@click.option(
    "--process-pods/--no-process-pods",
    default=None,
    help="With --nodes: whether images such as busybox and python mean this machine's programs, "
    "which are not isolated (default: yes). Later runs remember this.",
)
@click.option(
    "--network",
    type=click.Choice(["loopback", "namespaces"]),
    default="loopback",
    show_default=True,
    help="With --nodes: pods share the host's ports (loopback), or each node and pod gets a "
    "network namespace (namespaces; requires root or slirp4netns). An existing cluster keeps its "
    "own.",
)
@click.option(
    "--node-namespaces/--no-node-namespaces",
    default=None,
    help="With --network namespaces: whether nodes get namespaces too, or are addresses of this "
    "machine, and enforce no NetworkPolicy (default: yes). Later runs remember this.",
)
@click.option(
    "--host-paths",
    type=click.Choice(["machine", "node"]),
    help="With --nodes: whether hostPath volumes are this machine's files, or each node's own "
    "(default: machine). Later runs remember this.",
)
@click.option(
    "--share",
    "shared",
    type=click.Path(exists=True),
    multiple=True,
    help="With --host-paths node: a path that stays this machine's. Repeatable. Later runs "
    "remember these, until either flag is given again.",
)
@click.option(
    "--cors",
    "origins",
    default="",
    metavar="ORIGINS",
    callback=lambda _context, _option, text: _origins(text),
    help="Comma-separated origins whose web pages may use the cluster, such as "
    "http://localhost:3000 (default: none).",
)
@click.option(
    "--host-whitelist",
    "hosts",
    default="",
    metavar="HOSTS",
    callback=lambda _context, _option, text: _hosts(text),
    help="Comma-separated names by which HTTP clients reach the cluster, besides localhost, such "
    "as host.docker.internal.",
)
@click.option(
    "-d", "--detach", is_flag=True, help="Run in the background; exit once the cluster is ready."
)
@click.pass_context
def up(  # noqa: PLR0913  # one per option
    context: click.Context,
    size: int | None,
    directory: Path,
    base_port: int | None,
    *,
    tls: bool | None,
    kube: bool,
    kube_version: str | None,
    nodes: int,
    process_pods: bool | None,
    network: str,
    node_namespaces: bool | None,
    host_paths: str | None,
    shared: tuple[str, ...],
    origins: tuple[str, ...],
    hosts: tuple[str, ...],
    detach: bool,
) -> None:
    """Start a new cluster, or restart the one in --dir.

    Prints `ready: URL,URL,...` once the members are healthy. A member that was removed with
    `kvstorectl member remove` is not started. If it has been added again, it joins as a new member
    with an empty data directory.
    """
    topology = _wanted(_state(directory), directory, size=size, base_port=base_port, tls=tls)
    topology = replace(topology, origins=origins, hosts=hosts)
    if nodes and not kube:
        raise click.UsageError("--nodes requires --kube")
    companions = companion.remembered(directory)
    if kube_version and not (kube or companions):
        raise click.UsageError("--kube-version requires --kube")
    options = {"kube-version": kube_version} if kube_version else {}
    if companions:
        is_given = context.get_parameter_source("network") is not ParameterSource.DEFAULT
        network = _kept_network(companions[0], network if is_given else None, directory)
    if kube:
        suffix = "" if network == "loopback" else f":{network}"
        companions = (f"kube{suffix}", *([f"kube-nodes:{nodes}{suffix}"] if nodes else []))
    if "kube-nodes" in map(companion.short, companions):
        require_linux("--nodes", click.ClickException)
        options["kube-nodes"] = "yes"
    if process_pods is not None:
        if "kube-nodes" not in options:
            raise click.UsageError("--process-pods and --no-process-pods require --nodes")
        options["process-pods"] = "yes" if process_pods else "no"
    if node_namespaces is not None:
        if "kube-nodes" not in options or network != "namespaces":
            raise click.UsageError(
                "--[no-]node-namespaces requires --nodes and --network namespaces"
            )
        options["node-namespaces"] = "yes" if node_namespaces else "no"
    options |= _host_path_options(host_paths, shared, has_nodes="kube-nodes" in options)
    context.exit(bring_up(topology, is_detached=detach, companions=companions, options=options))


@local.command(epilog="Examples: `kvstore local stop`, `kvstore local stop --dir /tmp/cluster`")
@_directory_option
def stop(directory: Path) -> None:
    """Stop the cluster and keep its data."""
    state = _existing(directory)
    with up_lock(directory) as is_alone:
        launcher_pid = None if is_alone else state.launcher_pid
    pids = running_members(state)
    companions = list(companion.running(directory))
    # A running launcher stops its processes in order. Then stop any orphans.
    timeout_s = STOP_TIMEOUT_S + len(companions) * companion.STOP_TIMEOUT_S
    if launcher_pid is not None:
        stop_pids([launcher_pid], timeout_s=timeout_s)
    companion.stop(directory)
    stop_pids(running_members(state).values(), timeout_s=STOP_TIMEOUT_S)
    place = _place(directory, state)
    names = [*map(companion.short, companions), *pids, *companion.stop_leftovers(place)]
    if others := [name for name in members_in_use(state) if name not in pids]:
        raise click.ClickException(
            f"the data of {', '.join(others)} is locked by a process that was not started from "
            f"{directory}: find it with `lsof +D`, and stop it"
        )
    click.echo(f"stopped: {', '.join(names)}" if names or launcher_pid else "nothing is running")


@local.command(epilog="Examples: `kvstore local ls`, `kvstore local ls --json`")
@_directory_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def ls(directory: Path, *, as_json: bool) -> None:
    """List the members and add-on processes with their state."""
    state = _existing(directory)
    members = _members(state)
    add_ons = companion.listed(directory, state.restarts)
    if not as_json:
        click.echo(member_lines(members, add_ons))
        return
    listed = [
        {
            "name": member.plan.name,
            "pid": member.pid or None,
            "state": member.state,
            "restarts": member.restarts,
            "client_url": member.plan.client_url,
            "peer_url": member.plan.peer_url,
            "data_dir": str(member.plan.data_dir),
            "log_file": str(member.plan.log_file),
        }
        for member in members
    ]
    listed += [
        {
            "name": add_on.name,
            "pid": add_on.pid or None,
            "state": state_of(add_on),
            "restarts": add_on.restarts,
        }
        for add_on in add_ons
    ]
    click.echo(json.dumps(listed, indent=2))


@local.command(epilog="Examples: `kvstore local logs`, `kvstore local logs m2 -f`")
@click.argument("name", required=False)
@_directory_option
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines.")
def logs(name: str | None, directory: Path, *, follow: bool) -> None:
    """Print the logs of all members, or of NAME: a member or an add-on process that `ls` lists."""
    chosen = _log_files(directory, name)
    offsets = dict.fromkeys(chosen, 0)
    while True:
        for process, file in chosen.items():
            prefix = f"{process}: " if len(chosen) > 1 else ""
            offsets[process] = _print_log(file, offsets[process], prefix)
        if not follow:
            return
        time.sleep(_FOLLOW_POLL_S)


def _log_files(directory: Path, name: str | None) -> dict[str, Path]:
    state = _existing(directory)
    members = {plan.name: plan.log_file for plan in state.topology.members}
    if name is None:
        return members
    if name in members:
        return {name: members[name]}
    add_ons = companion.log_files(_place(directory, state))
    if name in add_ons:
        return {name: add_ons[name]}
    others = f", and the add-on processes {', '.join(add_ons)}" if add_ons else ""
    raise click.ClickException(f"no member {name}; the members are {', '.join(members)}{others}")


def _place(directory: Path, state: LocalState) -> companion.Place:
    port, profile = state.topology.base_port, state.topology.profile
    return companion.Place(directory=directory, base_port=port, profile=profile)


@local.command(epilog="Examples: `kvstore local rm`, `kvstore local rm --yes`")
@_directory_option
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
def rm(directory: Path, *, yes: bool) -> None:
    """Delete a stopped cluster and all its data."""
    state = _existing(directory)
    # Held to the end, so that no `up` starts or restarts a member meanwhile.
    is_alone = click.get_current_context().with_resource(up_lock(directory))
    _require_stopped(state, is_alone=is_alone)
    plans = state.topology.members
    if not yes:
        removed = [f"the data and logs of {', '.join(plan.name for plan in plans)}"]
        removed += ["the TLS certificates and keys"] if state.topology.is_tls else []
        for add_on in map(companion.short, companion.remembered(directory)):
            removed.append(_ADD_ON_FILES.get(add_on, f"the files of {add_on}"))
        click.echo("This removes " + ",\nand ".join(removed))
        click.confirm(f"in {directory}. Continue?", abort=True)
        _require_stopped(state, is_alone=is_alone)
    companion.clean_up(_place(directory, state))
    for plan in plans:
        for data in (plan.data_dir, *old_data_dirs(plan)):
            _remove_folder(data)
        plan.log_file.unlink(missing_ok=True)
        plan.phase_file.unlink(missing_ok=True)
    if state.topology.is_tls:
        _remove_folder(state.topology.tls_directory)
    for name in companion.remembered(directory):
        _remove_folder(directory / companion.short(name))
    Contexts().remove_local(directory, state.topology.profile)
    for name in (companion.STATE_FILE, STATE_FILE, LOCK_FILE, PROFILE_FILE, LOG_FILE):
        directory.joinpath(name).unlink(missing_ok=True)
    if not any(directory.iterdir()):  # keep the user's own files
        directory.rmdir()
    click.echo(f"removed: {directory}")


def _require_stopped(state: LocalState, *, is_alone: bool) -> None:
    if running := members_in_use(state) or ([] if is_alone else ["the launcher"]):
        stop_it = local_command("stop", "--dir", state.topology.directory)
        raise click.ClickException(f"still running: {', '.join(running)}; run `{stop_it}` first")


def _origins(text: str) -> tuple[str, ...]:
    """Parse --cors into origins as browsers send them, since members compare them exactly."""
    origins = tuple(part.strip().rstrip("/").lower() for part in text.split(",") if part.strip())
    for origin in origins:
        if not re.fullmatch(r"\*|[a-z][a-z0-9+.-]*://[^/\s]+", origin):
            raise click.BadParameter(f"{origin!r} is not an origin like http://localhost:3000")
    return origins


def _hosts(text: str) -> tuple[str, ...]:
    hosts = tuple(part.strip() for part in text.split(",") if part.strip())
    for host in hosts:
        if "/" in host or host.count(":") == 1:
            raise click.BadParameter(f"{host!r} is not a host name; omit the scheme and the port")
    return tuple(host.strip("[]") for host in hosts)


def _remove_folder(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)


def _wanted(
    state: LocalState | None,
    directory: Path,
    *,
    size: int | None,
    base_port: int | None,
    tls: bool | None,
) -> Topology:
    """Return the topology to start: the existing one, or a new one built from the options."""
    if state is None:
        return Topology(
            directory=directory,
            base_port=base_port or BASE_PORT_DEFAULT,
            size=size or MEMBERS_DEFAULT,
            is_tls=bool(tls),
        )
    there = state.topology
    if (
        size not in (None, there.size)
        or base_port not in (None, there.base_port)
        or tls not in (None, there.is_tls)
    ):
        raise click.ClickException(
            f"{directory} holds a cluster of {there.size} at base port {there.base_port}"
            f"{', with TLS' if there.is_tls else ''}; "
            f"omit -n, --base-port and --tls, remove it "
            f"(`{local_command('rm', '--dir', directory)}`), or choose another --dir"
        )
    return there


def _host_path_options(
    owner: str | None, shared: tuple[str, ...], *, has_nodes: bool
) -> dict[str, str]:
    options = {"host-paths": owner} if owner else {}
    if shared:
        options["share"] = json.dumps(list(map(os.path.abspath, shared)))
    if options and not has_nodes:
        raise click.UsageError("--host-paths and --share require --nodes")
    return options


def _kept_network(add_on: str, wanted: str | None, directory: Path) -> str:
    """Return the network of an existing cluster, on which its stored addresses depend."""
    there = add_on.partition(":")[2] or "loopback"
    if wanted not in (None, there):
        raise click.ClickException(
            f"the cluster in {directory} uses a different --network ({there}); omit the flag, "
            f"remove the cluster (`{local_command('rm', '--dir', directory)}`), "
            "or choose another --dir"
        )
    return there


def _state(directory: Path) -> LocalState | None:
    try:
        return read_state(directory)
    except UnknownState as error:
        raise click.ClickException(f"{directory / STATE_FILE}: {error}") from error


def _existing(directory: Path) -> LocalState:
    state = _state(directory)
    if state is None:
        raise click.ClickException(
            f"there is no cluster in {directory}; `kvstore local up` starts one"
        )
    return state


def _members(state: LocalState) -> list[MemberStatus]:
    running, in_use = running_members(state), members_in_use(state)
    return [
        MemberStatus(
            plan,
            running.get(plan.name, 0),
            running_state(plan, "not answering") if plan.name in in_use else "stopped",
            state.restarts.get(plan.name, 0),
        )
        for plan in state.topology.members
    ]


def _print_log(path: Path, offset: int, prefix: str) -> int:
    """Print the complete lines after `offset`, and return the new offset."""
    if not path.exists():
        return offset
    with path.open("rb") as log:
        log.seek(offset)
        for line in log:
            if not line.endswith(b"\n"):
                break
            sys.stdout.write(prefix + line.decode(errors="replace"))
            offset += len(line)
    sys.stdout.flush()
    return offset
