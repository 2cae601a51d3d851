"""The `kvstore bench shapes` command. Imports are deferred, as in `cli`."""

import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kvstore_bench.commands import (
    RESULTS,
    announced,
    builds_option,
    check_goals_option,
    conclude,
    directory_option,
    etcd_option,
    failures_reported,
    found_reference,
    out_option,
)

if TYPE_CHECKING:
    from kvstore.testing.program import Program

SHAPES_RESULTS = RESULTS / "shapes"
VALUE_BYTES = (100, 1024, 8192)


@click.command(
    epilog="Example, for the effect of a change: `kvstore bench shapes list hash "
    "--value-bytes 1024 --order random --no-etcd --kvstored ../before --kvstored .`"
)
@click.argument("names", nargs=-1, metavar="[SHAPE]...")
@click.option("--list", "lists", is_flag=True, help="List the shapes, and exit.")
@click.option(
    "--value-bytes",
    type=click.IntRange(1, 12 * 1024),
    multiple=True,
    default=VALUE_BYTES,
    show_default=True,
    help="Length of the values (repeatable).",
)
@click.option(
    "--order",
    type=click.Choice(["sequential", "random"]),
    help="Order in which the keys are written (default: both).",
)
@click.option(
    "--keys",
    type=click.IntRange(200, 1_000_000),
    help="Keys of a prefix (default: 10,000, or as many as have 20 MiB of values).",
)
@click.option("--growth", is_flag=True, help="Also measure at ten times the keys.")
@click.option(
    "--rounds",
    type=click.IntRange(min=1),
    default=1,
    show_default=True,
    help="Measurements of each shape, each on fresh members.",
)
@click.option(
    "--seconds",
    type=click.FloatRange(0, 60),
    default=0.1,
    show_default=True,
    help="How long a read is repeated.",
)
@builds_option
@click.option("--no-etcd", is_flag=True, help="Skip etcd. Ratios are then to the first --kvstored.")
@directory_option
@out_option(default=SHAPES_RESULTS)
@etcd_option
@check_goals_option
def shapes(  # noqa: PLR0913  # one per option
    *,
    names: tuple[str, ...],
    lists: bool,
    value_bytes: tuple[int, ...],
    order: str | None,
    keys: int | None,
    growth: bool,
    rounds: int,
    seconds: float,
    builds: dict[str, "Program"],
    no_etcd: bool,
    directory: Path | None,
    out: Path,
    etcd_path: str | None,
    check_goals: bool,
) -> None:
    """Compare the server's CPU time for each kind of request with etcd's; by default, for all.

    Fails if the servers' responses differ. Needs etcd as `run` does.
    """
    from kvstore_bench.machine import version
    from kvstore_bench.report import new_file
    from kvstore_bench.results import REFERENCE
    from kvstore_bench.shapes import dataset, tables
    from kvstore_bench.shapes import run as running
    from kvstore_bench.shapes.catalog import SHAPES

    if lists:
        click.echo("\n".join(f"{name:18} {shape.title}" for name, shape in SHAPES.items()))
        return
    if unknown := [name for name in names if name not in SHAPES]:
        raise click.UsageError(f"unknown shape {', '.join(unknown)}; see --list")
    if no_etcd and check_goals:
        raise click.UsageError("--check-goals needs etcd: omit --no-etcd")
    peer = None if no_etcd else found_reference(etcd_path)
    directory = directory or Path(tempfile.gettempdir())
    context = announced(directory, peer).fields()
    context["reference"] = version(peer) if peer else "nothing"
    groups = dataset.groups(value_bytes, order=order, keys=keys, has_growth=growth)
    servers = {REFERENCE: peer, **builds} if peer else builds
    file, costs = new_file(out), []
    with failures_reported(), file.open("w", buffering=1) as lines:
        for round_index in range(rounds):
            for datasets in groups:
                for cost in running.measure(
                    names or list(SHAPES), datasets, servers, directory=directory, seconds=seconds
                ):
                    lines.write(tables.json_line(cost, {"round": round_index, **context}))
                    costs.append(cost)
    results = tables.Tables(costs)
    file.with_suffix(".md").write_text(results.text())
    click.echo(f"\n{results.text()}")
    conclude(file, results.missed_goals() if check_goals else [], check_goals=check_goals)
