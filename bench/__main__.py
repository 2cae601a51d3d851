"""`python -m bench`: the commands of `kvstore bench`, plus `publish`."""

from pathlib import Path

import click

from bench import publishing
from kvstore_bench.cli import RESULTS, bench, measured


@bench.command()
@click.argument(
    "file", required=False, type=click.Path(exists=True, dir_okay=False, path_type=Path)
)
def publish(file: Path | None) -> None:
    """Write a run's results into README.md and the performance page (default: the latest run)."""
    file = file or max(RESULTS.glob("*.jsonl"), default=None)
    if file is None:
        raise click.ClickException(f"no results in {RESULTS}: run `make bench` first")
    for path in publishing.publish(measured(file), Path(__file__).parent.parent):
        click.echo(f"written: {path}")


if __name__ == "__main__":
    bench(prog_name="python -m bench")
