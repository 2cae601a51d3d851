"""The commands `page` and `publish`. Imports are deferred, since all other commands load this."""

import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from bench import ROOT
from kvstore_bench.commands import (
    RESULTS,
    announced,
    directory_option,
    etcd_option,
    failures_reported,
    found_reference,
)

if TYPE_CHECKING:
    from bench.page.run import Run

RUNS = RESULTS / "page"
TRIALS = RUNS / "trials"


@click.command(
    epilog="Parts: shapes, floods, failover, restart, embedding, replicas, get, no-users, users, "
    "rate-200, rate-1000, puts."
)
@click.option("--resume", is_flag=True, help="Measure only the parts that the latest run lacks.")
@click.option("--only", multiple=True, metavar="PART", help="Repeat a part of the latest run.")
@click.option("--trial", is_flag=True, help="Run short rounds, and only preview the documents.")
@directory_option
@etcd_option
def page(
    *,
    resume: bool,
    only: tuple[str, ...],
    trial: bool,
    directory: Path | None,
    etcd_path: str | None,
) -> None:
    """Measure and write the performance page, in 23 minutes.

    Also writes its charts, and the figures in README.md and the comparison. Needs Go and a quiet
    machine. `make performance` runs it with etcd, etcdctl and the compiled modules.
    """
    from bench.page import parts
    from bench.page.run import Origin, Run, runs_in
    from kvstore_bench.drivers import go_client
    from kvstore_bench.machine import version
    from kvstore_bench.reference import etcdctl

    if unknown := [name for name in only if name not in parts.PARTS]:
        raise click.UsageError(f"unknown part {', '.join(unknown)}; see --help")
    home = TRIALS if trial else RUNS
    run = Run(home / time.strftime("%Y%m%d-%H%M%S", time.gmtime()))
    if resume or only:
        if not runs_in(home):
            raise click.UsageError(f"there is no run in {home}: omit --resume and --only")
        run = runs_in(home)[0]
    etcd, directory = found_reference(etcd_path), directory or Path(tempfile.gettempdir())
    if etcdctl(etcd) is None:
        raise click.ClickException("etcdctl not found: put it next to etcd, or on PATH")
    host = announced(directory, etcd)
    origin = Origin.here(host, version(etcd), is_trial=trial)
    if origin.flaws and not trial:
        raise click.ClickException(
            f"the run could not be published, since {' and '.join(origin.flaws)}. "
            "Use `make performance` on a clean checkout, or --trial"
        )
    done = run.origins()
    if any(saved.subject != origin.subject for saved in done.values()):
        raise click.ClickException(
            f"{run.directory} is of other code or another machine: omit --resume and --only"
        )
    due = {*only, *(parts.PARTS.keys() - done.keys() if resume or not only else ())}
    with failures_reported(), go_client.built() as driver:
        bench = parts.Bench(
            sizes=parts.TRIAL if trial else parts.Sizes(),
            host=host,
            etcd=etcd,
            driver=driver,
            directory=directory,
            details=run.directory / "details",
        )
        for name in filter(due.__contains__, parts.PARTS):
            click.echo(f"{name}: measuring into {run.directory}; after a failure, use --resume")
            began = time.monotonic()
            run.save(name, origin, parts.PARTS[name](bench))
            click.echo(f"{name}: took {time.monotonic() - began:.0f} s")
    _write(run, is_preview=trial)


@click.command()
@click.argument("runs", nargs=-1, type=click.Path(exists=True, path_type=Path), metavar="[RUN]")
def publish(runs: tuple[Path, ...]) -> None:
    """Write the performance page from saved results.

    RUN is a directory that `page` wrote; the default is the latest. Also writes README.md.
    """
    from bench.page.run import Run, runs_in

    latest = [run.directory for run in runs_in(RUNS)[:1]]
    of_other_commands = sorted([*RESULTS.glob("*.jsonl"), *RESULTS.glob("*/*.jsonl")])
    paths = runs or latest or of_other_commands[-1:]
    if not paths:
        raise click.ClickException(f"no run in {RUNS}: run `make performance` first")
    for path in paths:
        if path.is_dir():
            _write(Run(path), is_preview=False)
        else:
            click.echo(f"skipped {path}: only runs of `make performance` are published", err=True)


def _write(run: "Run", *, is_preview: bool) -> None:
    from bench.page.parts import PARTS
    from bench.page.tables import documents

    is_complete = run.origins().keys() >= PARTS.keys()
    if (flaws := run.flaws(PARTS)) and not (is_preview and is_complete):
        raise click.ClickException(f"cannot publish {run.directory}: {'; '.join(flaws)}")
    try:
        texts = documents(run, ROOT)
    except ValueError as error:
        raise click.ClickException(str(error)) from error
    for path, text in texts.items():
        target = run.directory / path.name if is_preview else ROOT / path
        target.write_text(text, encoding="utf-8")
        click.echo(f"written: {target}")
