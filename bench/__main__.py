"""`python -m bench`: the commands of `kvstore bench`, plus `publish`."""

from pathlib import Path

import click

from bench.publishing import publish as written
from kvstore.cli.bench import bench, measured


@bench.command()
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
def publish(file: Path) -> None:
    """Write a run's results into README.md and the performance page (default: the latest run)."""
    for path in written(measured(file), Path(__file__).parent.parent):
        click.echo(f"written: {path}")


if __name__ == "__main__":
    bench(prog_name="python -m bench")
