"""`kvstore chaos`: injects faults into a real cluster and checks the recorded history."""

import os
import signal
import sys
from pathlib import Path

import click

from kvstore.check import Verdict
from kvstore.testing import Cluster, FaultUnavailable, MemberDidNotStart
from kvstore.testing.chaos import ChaosPlan, FaultKind, Workload, run_chaos
from kvstore.testing.chaos.console import CommandRefused, Console
from kvstore.testing.chaos.schedule import FAULTS
from kvstore.testing.program import KVSTORED, Program, etcd

EXIT_CODES = {Verdict.HOLDS: 0, Verdict.VIOLATED: 1, Verdict.UNKNOWN: 3}
_KINDS = {
    name: kind for kind, fault in FAULTS.items() for name in (kind.value, str(fault.name).lower())
}
"""click uses exit code 2 for usage errors."""

etcd_option = click.option(
    "--etcd",
    "etcd_path",
    is_flag=False,
    flag_value="",
    type=str,
    help="Test etcd instead of kvstore. Give the path of its binary, or omit it to search for one.",
)


@click.group()
def chaos() -> None:
    """Inject faults into a cluster and check its consistency."""
    # The default SIGTERM handler would leave the members running.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))


@chaos.command(
    epilog="Exit codes: 0 consistent, 1 violation found, 2 usage error, 3 inconclusive. "
    "Examples: `kvstore chaos run --minutes 10`, `kvstore chaos run --seed 7 --etcd`, "
    "`kvstore chaos run --workload recipes`"
)
@click.option(
    "--minutes",
    type=click.FloatRange(min=0, min_open=True),
    default=1.0,
    show_default=True,
    help="How long to inject faults.",
)
@click.option("--seed", type=int, help="Seed for faults and requests (default: random).")
@click.option(
    "--members", type=click.IntRange(1, 9), default=3, show_default=True, help="Cluster size."
)
@click.option(
    "--fault",
    "faults",
    multiple=True,
    type=click.Choice(list(_KINDS)),
    help="Inject only this kind of fault; repeatable (default: all that this machine supports).",
)
@click.option(
    "--workload",
    type=click.Choice([workload.value for workload in Workload]),
    default=Workload.API.value,
    show_default=True,
    help="What the clients use: keys, leases and watches, or the Python client's recipes.",
)
@etcd_option
@click.option(
    "--progress/--no-progress",
    "asks_progress",
    default=True,
    help="Send progress requests on watches. Disable for etcd 3.5.1, which responds to them "
    "too early (etcd-io/etcd#15220).",
)
@click.option(
    "--out",
    "directory",
    type=click.Path(file_okay=False, path_type=Path),
    help="Directory for the history and timeline (default: .kvstore/chaos/SEED).",
)
@click.pass_context
def run(  # noqa: PLR0913, PLR0917  # one per option
    context: click.Context,
    minutes: float,
    seed: int | None,
    members: int,
    faults: tuple[str, ...],
    etcd_path: str | None,
    directory: Path | None,
    *,
    workload: str,
    asks_progress: bool,
) -> None:
    """Start a temporary cluster, inject random faults, and check the recorded history."""
    if seed is None:
        seed = int.from_bytes(os.urandom(4))
    program = program_of(etcd_path)
    directory = directory or Path(".kvstore") / "chaos" / str(seed)
    directory.mkdir(parents=True, exist_ok=True)
    plan = ChaosPlan(
        seed=seed,
        duration_s=60 * minutes,
        members=members,
        program=program,
        kinds=[_KINDS[name] for name in faults] or list(FaultKind),
        asks_progress=asks_progress,
        directory=directory,
        workload=Workload(workload),
    )
    click.echo(f"chaos: seed {seed}, {members} members of {program.name}, {minutes:g} minutes")
    try:
        result = run_chaos(plan, click.echo)
    except MemberDidNotStart as error:
        raise click.ClickException(str(error)) from error
    click.echo(", ".join(f"{name} {count}" for name, count in result.counts.items()))
    click.echo(result.report.text, nl=False)
    for problem in result.problems:
        click.echo(f"violated  {problem}")
    click.echo(f"history: {result.history_file}")
    click.echo(f"timeline: {result.timeline_file}")
    if result.verdict is Verdict.HOLDS:
        click.echo(f"seed {seed}: ok")
    else:
        options = [f"--seed {seed} --minutes {minutes:g} --members {members}"]
        options += [f"--fault {name}" for name in faults]
        options += [f"--workload {workload}"] if workload != Workload.API else []
        options += ["--etcd"] if program is not KVSTORED else []
        again = f"kvstore chaos run {' '.join(options)}"
        click.echo(f"seed {seed}: {result.verdict.value}; to reproduce: {again}")
    context.exit(EXIT_CODES[result.verdict])


@chaos.command(
    epilog="Examples: `kvstore chaos shell`, `kvstore chaos shell -n 5 --etcd < script`; "
    "`help` lists the commands"
)
@click.option(
    "-n", "members", type=click.IntRange(1, 9), default=3, show_default=True, help="Cluster size."
)
@etcd_option
@click.option(
    "--disk-mib",
    type=click.IntRange(min=64),
    help="Give each member a disk of this size, for `full-disk`.",
)
@click.option("--own-clocks", is_flag=True, help="Give each member its own clock, for `skew`.")
def shell(members: int, etcd_path: str | None, disk_mib: int | None, *, own_clocks: bool) -> None:
    """Start a temporary cluster and read fault injection commands from standard input.

    Prints `ready: URL,URL,...` once all members respond, then reads one command per line. The
    cluster is stopped at the end of the input.
    """
    try:
        cluster = Cluster(
            members, program=program_of(etcd_path), disk_mib=disk_mib, own_clocks=own_clocks
        )
    except FaultUnavailable as why:
        raise click.ClickException(str(why)) from why
    try:
        cluster.start()
        urls = ",".join(f"http://{endpoint}" for endpoint in cluster.endpoints)
        click.echo(f"ready: {urls}")
        _run_commands(Console(cluster, click.echo))
    except MemberDidNotStart as error:
        raise click.ClickException(str(error)) from error
    finally:
        cluster.close()


def _run_commands(console: Console) -> None:
    """Run commands from stdin. An invalid one aborts a script, but not an interactive session."""
    is_terminal = sys.stdin.isatty()
    while True:
        if is_terminal:
            click.echo("chaos> ", nl=False)
        line = sys.stdin.readline()
        try:
            if not line or not console.execute(line):
                return
        except CommandRefused as refusal:
            if not is_terminal:
                raise click.ClickException(f"{line.strip()}: {refusal}") from refusal
            click.echo(str(refusal), err=True)


def program_of(etcd_path: str | None) -> Program:
    """Return the server that `--etcd` chooses."""
    if etcd_path is None:
        return KVSTORED
    try:
        return etcd(etcd_path or None)
    except FileNotFoundError as error:
        raise click.UsageError(str(error)) from error
