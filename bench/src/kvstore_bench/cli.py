"""The `kvstore bench` command. Imports are deferred, because `kvstore --help` loads this module."""

import signal
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kvstore_bench.commands import (
    RESULTS,
    announced,
    check_goals_option,
    conclude,
    directory_option,
    etcd_option,
    failures_reported,
    found_reference,
    out_option,
)
from kvstore_bench.failover.command import failover
from kvstore_bench.floods.command import floods
from kvstore_bench.shapes.command import shapes

if TYPE_CHECKING:
    from kvstore_bench.production.profiler import Profiler
    from kvstore_bench.production.rows import Row
    from kvstore_bench.results import Results
    from kvstore_bench.workload import Workload

PRODUCTION_RESULTS = RESULTS / "production"
OBJECTS = 20_000
_file = click.Path(exists=True, dir_okay=False, path_type=Path)
_etcd_twice = click.option(
    "--etcd-twice", is_flag=True, help="Compare etcd with itself, to measure noise."
)
_objects = click.option(
    "--objects",
    type=click.IntRange(1000, 500_000),
    default=OBJECTS,
    show_default=True,
    help="Number of stored objects.",
)
_profiler = click.option(
    "--profiler",
    "profiler_command",
    metavar="COMMAND",
    help="Run COMMAND during each timed load on kvstore, with {leader}, {follower} and {pids} "
    "replaced by process IDs, and {seconds} and {name} by the load's.",
)
_STORES = click.Choice(["kvstore", "etcd"])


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
    # The default action of these would leave the members' data behind.
    for ending in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(ending) != signal.SIG_IGN:  # as under nohup
            signal.signal(ending, lambda number, _: sys.exit(128 + number))


bench.add_command(failover)
bench.add_command(floods)
bench.add_command(shapes)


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
@directory_option
@out_option(default=RESULTS)
@etcd_option
@_etcd_twice
@check_goals_option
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
    """
    from kvstore.testing.program import KVSTORED
    from kvstore_bench import runner
    from kvstore_bench.machine import version
    from kvstore_bench.report import Report, table
    from kvstore_bench.results import OURS, REFERENCE, load_results

    workloads = _possible(_chosen(names, profile))
    if in_flight:
        some = [workload for workload in workloads if workload.against == "in_flight"]
        workloads = [replace(workload, levels=in_flight) for workload in some]
    if members:
        workloads = [replace(workload, members=members) for workload in workloads]
    directory = directory or Path(tempfile.gettempdir())
    peer = found_reference(etcd_path)
    host = announced(directory, peer)
    report = Report(host, version(peer), profile or "default", out)
    programs = {REFERENCE: peer, OURS: peer if etcd_twice else KVSTORED}
    with failures_reported():
        runner.run(report, runner.PROFILES[profile or "default"], workloads, programs, directory)
    results = load_results(report.file)
    click.echo(table(results))
    conclude(report.file, results.missed_goals(), check_goals=check_goals)


@bench.command(
    epilog="Rows: no-users, throughput, cpu-200, cpu-1000, p99.9, memory, disk, puts, puts-p99, "
    "quota, users, get. Example: `kvstore bench production cpu-1000 memory --objects 200000`"
)
@click.argument("names", nargs=-1, metavar="[ROW]...")
@click.option(
    "--rounds",
    type=click.IntRange(min=1),
    default=2,
    show_default=True,
    help="Measurements of each row on each store.",
)
@click.option(
    "--seconds",
    type=click.IntRange(1, 3600),
    default=30,
    show_default=True,
    help="Duration of a round. Shorter ones miss compactions and checkpoints.",
)
@_objects
@click.option("--only", type=_STORES, help="Measure one store, and compare nothing.")
@_profiler
@directory_option
@out_option(default=PRODUCTION_RESULTS)
@etcd_option
@_etcd_twice
@check_goals_option
def production(  # noqa: PLR0913  # one per option
    *,
    names: tuple[str, ...],
    rounds: int,
    seconds: int,
    objects: int,
    only: str | None,
    profiler_command: str | None,
    directory: Path | None,
    out: Path,
    etcd_path: str | None,
    etcd_twice: bool,
    check_goals: bool,
) -> None:
    """Compare with etcd under a production-like load, with mutual TLS and users.

    Each store runs alone, on fresh data. Needs Go, to build the load generator, and etcd as `run`
    does.
    """
    from kvstore_bench.drivers import go_client
    from kvstore_bench.machine import version
    from kvstore_bench.production import rounds as rounds_of
    from kvstore_bench.production import rows
    from kvstore_bench.production.cluster import KVSTORE, Setup, etcd_store
    from kvstore_bench.report import Report
    from kvstore_bench.results import OURS, load_results

    if only and (check_goals or etcd_twice):
        raise click.UsageError("--check-goals and --etcd-twice need two stores: omit --only")
    chosen, profiler = _chosen_rows(names), _parsed_profiler(profiler_command)
    peer = None if only == OURS else found_reference(etcd_path)
    stores = [etcd_store(peer)] if peer else []
    if only in (None, OURS):
        stores.append(replace(stores[0], name=OURS) if etcd_twice else KVSTORE)
    if not all(store.control for store in stores):
        chosen = _without_etcdctl(chosen)
    directory = directory or Path(tempfile.gettempdir())
    host = announced(directory, peer)
    report = Report(host, version(peer) if peer else "nothing", "production", out)
    with failures_reported(), go_client.built() as driver:
        setup = Setup(driver=driver, directory=directory, objects=objects, profiler=profiler)
        cells = {cell for row in chosen for cell in row.cells}
        rounds_of.run(report, setup, stores, cells, rounds=rounds, seconds=seconds)
    missed = []
    if not only:
        results = load_results(report.file)
        click.echo(rows.table(results, chosen))
        missed = rows.missed_goals(results, chosen) if check_goals else []
    if seconds < rounds_of.SECONDS_MIN or profiler:
        click.echo(f"not for publication: that needs {rounds_of.SECONDS_MIN} s and no profiler")
    conclude(report.file, missed, check_goals=check_goals)


@bench.command()
@click.option(
    "--minutes",
    type=click.FloatRange(0.1, 24 * 60),
    default=60,
    show_default=True,
    help="Duration of the load.",
)
@click.option(
    "--rate",
    type=click.IntRange(1, 100_000),
    default=1000,
    show_default=True,
    help="Requests per second.",
)
@_objects
@click.option("--store", type=_STORES, default="kvstore", show_default=True, help="What to run.")
@_profiler
@directory_option
@out_option(default=RESULTS / "soak")
@etcd_option
@check_goals_option
def soak(  # noqa: PLR0913  # one per option
    *,
    minutes: float,
    rate: int,
    objects: int,
    store: str,
    profiler_command: str | None,
    directory: Path | None,
    out: Path,
    etcd_path: str | None,
    check_goals: bool,
) -> None:
    """Check that memory, files and p99 stay flat under an hour of the production-like load.

    Needs Go, to build the load generator.
    """
    from kvstore_bench.drivers import go_client
    from kvstore_bench.production import soak as soaking
    from kvstore_bench.production.cluster import KVSTORE, Setup, etcd_store
    from kvstore_bench.report import Report

    profiler = _parsed_profiler(profiler_command)
    peer = None if store == KVSTORE.name else found_reference(etcd_path)
    directory = directory or Path(tempfile.gettempdir())
    report = Report(announced(directory, peer), "nothing", "soak", out)
    with failures_reported(), go_client.built() as driver:
        setup = Setup(driver=driver, directory=directory, objects=objects, profiler=profiler)
        chosen = etcd_store(peer) if peer else KVSTORE
        trends = soaking.run(report, setup, chosen, seconds=round(60 * minutes), rate=rate)
    click.echo("\n".join(map(str, trends)))
    conclude(
        report.file, [str(trend) for trend in trends if not trend.is_flat], check_goals=check_goals
    )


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


def _parsed_profiler(command: str | None) -> "Profiler | None":
    from kvstore_bench.production.profiler import Profiler

    try:
        return None if command is None else Profiler(command)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--profiler") from error


def _chosen_rows(names: tuple[str, ...]) -> "list[Row]":
    from kvstore_bench.production.rows import ROWS

    if unknown := [name for name in names if name not in ROWS]:
        raise click.UsageError(f"unknown row {', '.join(unknown)}; available: {', '.join(ROWS)}")
    return [row for name, row in ROWS.items() if name in names or not names]


def _without_etcdctl(rows: "list[Row]") -> "list[Row]":
    """Drop the row that needs etcdctl, and report it."""
    from kvstore_bench.production.rounds import GET

    left = [row for row in rows if GET not in row.cells]
    why = "etcdctl not found (put it next to etcd, or on PATH)"
    if not left:
        raise click.ClickException(why)
    if left != rows:
        click.echo(f"{why}; skipping get")
    return left


def _possible(workloads: "list[Workload]") -> "list[Workload]":
    """Drop the workloads whose load generator is not installed, and report them."""
    from kvstore_bench.reference import benchmark_program
    from kvstore_bench.workload import Driver

    left_out = [workload for workload in workloads if workload.driver is Driver.ETCD_BENCHMARK]
    if not left_out or benchmark_program() is not None:
        return workloads
    why = "etcd's `benchmark` tool not found (set KVSTORE_ETCD_BENCHMARK)"
    if len(left_out) == len(workloads):
        raise click.ClickException(why)
    click.echo(f"{why}; skipping {', '.join(workload.name for workload in left_out)}")
    return [workload for workload in workloads if workload not in left_out]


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
