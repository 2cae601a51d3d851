"""`python -m bench`: the commands of `kvstore bench`, plus `publish`."""

from pathlib import Path

import click

from bench import publishing
from kvstore_bench.cli import PRODUCTION_RESULTS, bench, measured
from kvstore_bench.commands import RESULTS

ROOT = Path(__file__).parent.parent


@bench.command()
@click.argument("files", nargs=-1, type=click.Path(exists=True, dir_okay=False, path_type=Path))
def publish(files: tuple[Path, ...]) -> None:
    """Write results into README.md and the performance page.

    The default is the latest complete run of `make bench`, and that of `make bench-full`. A table
    without a run stays as it is.
    """
    files = files or tuple(filter(None, map(_latest_complete, (PRODUCTION_RESULTS, RESULTS))))
    if not files:
        raise click.ClickException(f"no complete run in {RESULTS}: run `make bench` first")
    for file in files:
        try:
            written = publishing.publish(measured(file), ROOT)
        except ValueError as error:
            raise click.ClickException(f"cannot publish {file}: {error}") from error
        for path in written:
            click.echo(f"written: {path}, from {file}")


def _latest_complete(directory: Path) -> Path | None:
    for file in sorted(directory.glob("*.jsonl"), reverse=True):
        if not (why := publishing.flaw(measured(file))):
            return file
        click.echo(f"skipped {file}: {why}")
    return None


if __name__ == "__main__":
    bench(prog_name="python -m bench")
