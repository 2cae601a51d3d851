"""The `kvstore bench` command. Imports are deferred, because `kvstore --help` loads this module."""

import signal
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from kvstore_bench.results import Results
    from kvstore_bench.workload import Workload

RESULTS = Path(".kvstore", "bench")
_file = click.Path(exists=True, dir_okay=False, path_type=Path)


class _DefaultCommandGroup(click.Group):
    """Treats `kvstore bench put` as `kvstore bench run put`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Insert `run` unless the first argument names a command."""
        if not args or args[0] not in {*self.commands, *self.get_help_option_names(ctx)}:
            args = ["run", *args]
        return super().parse_args(ctx, args)


@click.group(cls=_DefaultCommandGroup)
def bench() -> None:
    """Benchmark against a real etcd on this machine.

    Without a command, `run` is assumed.
    """
    # The default action of SIGTERM would leave the members' data behind.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))


@bench.command(
    epilog="Exit codes: 0 success, 1 failure or a missed goal (--check-goals), 2 usage error. "
    "Examples: `kvstore bench`, `kvstore bench --quick put range --in-flight 256`"
)
@click.argument("names", nargs=-1, metavar="[WORKLOAD]...")
@click.option("--quick", "profile", flag_value="quick", help="Run one short round.")
@click.option("--full", "profile", flag_value="full", help="Run every workload, in 7 long rounds.")
@click.option(
    "--curves", "profile", flag_value="curves", help="Run the scaling workloads, in 3 rounds."
)
@click.option(
    "--in-flight",
    type=click.IntRange(min=1),
    multiple=True,
    help="Concurrent requests (repeatable).",
)
@click.option("--members", type=click.IntRange(min=1), help="Override the cluster size.")
@click.option(
    "--directory",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Directory for the members' data (default: the temporary directory).",
)
@click.option(
    "--out",
    type=click.Path(file_okay=False, path_type=Path),
    default=RESULTS,
    show_default=True,
    help="Directory for result files.",
)
@click.option(
    "--etcd", "etcd_path", envvar="KVSTORE_REFERENCE_ETCD", help="Path of the etcd binary."
)
@click.option("--etcd-twice", is_flag=True, help="Compare etcd with itself, to measure noise.")
@click.option("--check-goals", is_flag=True, help="Fail if a goal is missed.")
def run(  # noqa: PLR0913, PLR0917  # one per option
    names: tuple[str, ...],
    profile: str | None,
    in_flight: tuple[int, ...],
    members: int | None,
    directory: Path | None,
    out: Path,
    etcd_path: str | None,
    *,
    etcd_twice: bool,
    check_goals: bool,
) -> None:
    """Run workloads against etcd and kvstore; by default, a standard selection.

    Needs etcd, preferably 3.7: pass --etcd, put it on PATH, or set KVSTORE_ETCD to its directory.
    Uses h2load (Debian: nghttp2-client) as the load generator if it is installed.
    """
    from kvstore.base.errors import KvstoreError
    from kvstore.testing.program import KVSTORED
    from kvstore_bench import runner
    from kvstore_bench.drivers import LoadFailed, h2load
    from kvstore_bench.machine import UnfitDirectory, machine, version
    from kvstore_bench.reference import reference
    from kvstore_bench.report import Report, table
    from kvstore_bench.results import OURS, REFERENCE, load_results

    workloads = _possible(_chosen(names, profile))
    if in_flight:
        some = [one for one in workloads if one.against == "in_flight"]
        workloads = [replace(one, levels=in_flight) for one in some]
    if members:
        workloads = [replace(one, members=members) for one in workloads]
    directory = directory or Path(tempfile.gettempdir())
    try:
        peer = reference(etcd_path)
        host = machine(directory)
    except FileNotFoundError as error:
        raise click.ClickException(f"nothing to compare with: {error}") from error
    except UnfitDirectory as error:
        raise click.ClickException(f"{error}; choose another with --directory") from error
    click.echo(
        f"{version(peer)} and kvstore {host.commit}, "
        f"{host.cpus} x {host.cpu}, Linux {host.kernel}, Python {host.python}\n"
        f"data in {directory} on {host.file_system}: fdatasync of 4 KiB takes "
        f"{host.fdatasync_p50_us} µs (p99 {host.fdatasync_p99_us} µs)"
    )
    if not h2load.is_available() and any(one.takes_h2load for one in workloads):
        click.echo("h2load not found (Debian: nghttp2-client); using the Python load generator")
    report = Report(host, version(peer), profile or "default", out)
    programs = {REFERENCE: peer, OURS: peer if etcd_twice else KVSTORED}
    try:
        runner.run(report, runner.PROFILES[profile or "default"], workloads, programs, directory)
    except (LoadFailed, KvstoreError, TimeoutError) as error:
        raise click.ClickException(str(error)) from error
    results = load_results(report.file)
    click.echo(table(results))
    click.echo(f"results: {report.file}")
    missed = results.missed_goals()
    for line in missed:
        click.echo(f"goal missed: {line}")
    if missed and check_goals:
        raise click.exceptions.Exit(1)


@bench.command()
@click.argument("before", type=_file)
@click.argument("after", type=_file)
def compare(before: Path, after: Path) -> None:
    """Compare the result files of two runs."""
    from kvstore_bench.results import comparison

    click.echo(comparison(measured(before), measured(after)))


def measured(file: Path) -> "Results":
    """Read a result file.

    Raises:
        click.ClickException: the file is unreadable or has no results.
    """
    from kvstore_bench.results import load_results

    try:
        return load_results(file)
    except (OSError, ValueError, KeyError) as error:
        raise click.ClickException(f"{file} contains no results: {error!r}") from error


def _possible(workloads: "list[Workload]") -> "list[Workload]":
    """Drop the workloads whose load generator is not installed, and report them."""
    from kvstore_bench.reference import benchmark_program
    from kvstore_bench.workload import Driver

    left_out = [one for one in workloads if one.driver is Driver.ETCD_BENCHMARK]
    if not left_out or benchmark_program() is not None:
        return workloads
    why = "etcd's `benchmark` tool not found (set KVSTORE_ETCD_BENCHMARK)"
    if len(left_out) == len(workloads):
        raise click.ClickException(why)
    click.echo(f"{why}; skipping {', '.join(one.name for one in left_out)}")
    return [one for one in workloads if one not in left_out]


def _chosen(names: tuple[str, ...], profile: str | None) -> "list[Workload]":
    from kvstore_bench.workload import load_workloads

    known = load_workloads()
    if unknown := [name for name in names if name not in known]:
        raise click.UsageError(
            f"unknown workload {', '.join(unknown)}; available: {', '.join(known)}"
        )
    if names:
        return [known[name] for name in names]
    if profile == "curves":
        return [workload for name, workload in known.items() if name.startswith("curve-")]
    if profile == "full":
        return list(known.values())
    return [
        replace(workload, levels=workload.default_levels)
        for workload in known.values()
        if workload.default_levels
    ]
