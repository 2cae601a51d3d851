"""The `kvstore bench failover` command. Imports are deferred, as in `cli`."""

import itertools
import json
import shutil
import tempfile
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kvstore_bench.commands import (
    RESULTS,
    announced,
    builds_option,
    directory_option,
    etcd_option,
    failures_reported,
    found_reference,
    out_option,
)

if TYPE_CHECKING:
    from kvstore.testing.program import Program


@click.command(
    epilog="Events: none, kill-leader, kill-follower, rolling-restart, cut-link, freeze-leader, "
    "slow-leader. Example: `kvstore bench failover kill-leader --rounds 3`"
)
@click.argument("names", nargs=-1, metavar="[EVENT]...")
@click.option(
    "--rounds",
    type=click.IntRange(1, 1000),
    help="How often each event occurs (default: kill-leader 20 times, other faults 3 times).",
)
@builds_option
@click.option("--no-etcd", is_flag=True, help="Skip etcd.")
@directory_option
@out_option(default=RESULTS / "failover")
@etcd_option
def failover(  # noqa: PLR0913  # one per option
    *,
    names: tuple[str, ...],
    rounds: int | None,
    builds: dict[str, "Program"],
    no_etcd: bool,
    directory: Path | None,
    out: Path,
    etcd_path: str | None,
) -> None:
    """Measure the pauses and errors of clients while members fail.

    Needs Go and etcd as `production` does, and strace for slow-leader.
    """
    from kvstore_bench.drivers import go_client
    from kvstore_bench.failover import run, table
    from kvstore_bench.failover.cluster import FaultyMembers
    from kvstore_bench.failover.events import EVENTS
    from kvstore_bench.machine import version
    from kvstore_bench.report import new_file
    from kvstore_bench.results import REFERENCE

    if unknown := [name for name in names if name not in EVENTS]:
        raise click.UsageError(
            f"unknown event {', '.join(unknown)}; available: {', '.join(EVENTS)}"
        )
    events = {name: event for name, event in EVENTS.items() if name in names or not names}
    if (
        not no_etcd
        and any(event.needs_strace for event in events.values())
        and not shutil.which("strace")
    ):
        raise click.ClickException(
            "slow-leader needs strace for etcd: install it, or name other events"
        )
    peer = None if no_etcd else found_reference(etcd_path)
    servers = {REFERENCE: peer, **builds} if peer else builds
    directory = directory or Path(tempfile.gettempdir())
    context = announced(directory, peer).fields()
    context["reference"] = version(peer) if peer else "nothing"
    file, rows = new_file(out), []
    with failures_reported(), go_client.built() as driver, file.open("w", buffering=1) as lines:
        loads = run.generators(driver)
        for (name, event), server in itertools.product(events.items(), servers):
            click.echo(f"  {server}: {name}")
            with FaultyMembers(servers[server], directory, has_proxy=event.needs_proxy) as cluster:
                spans, histories = run.measure(cluster, event, rounds or event.rounds, loads)
            for client, span in itertools.product(histories, spans):
                row = table.row_of(
                    histories[client], span, event=name, client=client, server=server
                )
                lines.write(json.dumps(context | asdict(row)) + "\n")
                rows.append(row)
    click.echo(f"\n{table.text(rows)}\nresults, with the text of each error: {file}")
