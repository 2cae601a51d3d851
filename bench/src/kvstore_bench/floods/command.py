"""The `kvstore bench floods` command. Imports are deferred, as in `cli`."""

import tempfile
from pathlib import Path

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

FLOODS_RESULTS = RESULTS / "floods"
SECONDS = 6.0
MEMBERS = 3


@click.command(
    epilog="Floods: lists, txn-lists, pages, puts. Example: `kvstore bench floods lists --no-etcd`"
)
@click.argument("names", nargs=-1, metavar="[FLOOD]...")
@click.option(
    "--seconds",
    type=click.FloatRange(0.1, 20),
    default=SECONDS,
    show_default=True,
    help="Duration of each measurement.",
)
@click.option(
    "--members", type=click.IntRange(1, 7), default=MEMBERS, show_default=True, help="Cluster size."
)
@click.option("--no-etcd", is_flag=True, help="Skip etcd.")
@directory_option
@out_option(default=FLOODS_RESULTS)
@etcd_option
@check_goals_option
def floods(  # noqa: PLR0913  # one per option
    *,
    names: tuple[str, ...],
    seconds: float,
    members: int,
    no_etcd: bool,
    directory: Path | None,
    out: Path,
    etcd_path: str | None,
    check_goals: bool,
) -> None:
    """Measure a polite client while another one floods the leader, without and with a rate limit.

    Needs etcd as `run` does.
    """
    from kvstore.testing.program import KVSTORED
    from kvstore_bench.floods import run, table
    from kvstore_bench.floods.catalog import FLOODS
    from kvstore_bench.machine import version
    from kvstore_bench.members import Members
    from kvstore_bench.report import new_file
    from kvstore_bench.results import OURS, REFERENCE
    from kvstore_bench.runner import QUOTA

    if unknown := [name for name in names if name not in FLOODS]:
        raise click.UsageError(
            f"unknown flood {', '.join(unknown)}; available: {', '.join(FLOODS)}"
        )
    chosen = [name for name in FLOODS if name in names or not names]
    peer = None if no_etcd else found_reference(etcd_path)
    directory = directory or Path(tempfile.gettempdir())
    context = announced(directory, peer).fields()
    context["reference"] = version(peer) if peer else "nothing"
    context["seconds"], context["members"] = seconds, members
    clusters = [(REFERENCE, peer, False)] if peer else []
    clusters += [(OURS, KVSTORED, False), (OURS, KVSTORED, True)]
    file, rows = new_file(out), []
    with failures_reported(), file.open("w", buffering=1) as lines:
        for server, program, is_limited in clusters:
            cluster = Members(
                program, members, flags=QUOTA, directory=directory, has_auth=is_limited
            )
            with cluster:
                for row in run.measure(
                    server, cluster, chosen, seconds=seconds, is_limited=is_limited
                ):
                    click.echo(f"  {server}{' with a limit' * is_limited}: {row.flood}")
                    lines.write(table.json_line(row, context))
                    rows.append(row)
    results = table.Table(rows)
    click.echo(f"\nmedian / p99 in ms (slowdown of the median)\n{results.text()}")
    conclude(file, results.missed_goals(), check_goals=check_goals)
