"""`python -m bench`: the commands of `kvstore bench`, plus `publish`."""

from pathlib import Path

import click

from bench import publishing
from kvstore_bench.cli import PRODUCTION_RESULTS, bench, measured
from kvstore_bench.commands import RESULTS
from kvstore_bench.floods.command import FLOODS_RESULTS
from kvstore_bench.shapes.command import SHAPES_RESULTS

ROOT = Path(__file__).parent.parent


@bench.command()
@click.argument("files", nargs=-1, type=click.Path(exists=True, dir_okay=False, path_type=Path))
def publish(files: tuple[Path, ...]) -> None:
    """Write results into README.md and the performance page.

    The default is the latest complete run of each of `make bench`, `make bench-shapes`, `make
    bench-floods` and `make bench-full`. A table without a run stays as it is.
    """
    directories = (PRODUCTION_RESULTS, SHAPES_RESULTS, FLOODS_RESULTS, RESULTS)
    files = files or tuple(filter(None, map(_latest_complete, directories)))
    if not files:
        raise click.ClickException(f"no complete run in {RESULTS}: run `make bench` first")
    for file in files:
        try:
            if _is_of_shapes(file):
                written = [publishing.publish_shapes(file, ROOT)]
            elif file.read_text().startswith('{"flood": '):
                written = [publishing.publish_floods(file, ROOT)]
            else:
                written = publishing.publish(measured(file), ROOT)
        except ValueError as error:
            raise click.ClickException(f"cannot publish {file}: {error}") from error
        for path in written:
            click.echo(f"written: {path}, from {file}")


def _is_of_shapes(file: Path) -> bool:
    return file.read_text().startswith('{"shape": ')


def _latest_complete(directory: Path) -> Path | None:
    for file in sorted(directory.glob("*.jsonl"), reverse=True):
        if directory == SHAPES_RESULTS:
            why = publishing.shapes_flaw(file)
        elif directory == FLOODS_RESULTS:
            why = publishing.floods_flaw(file)
        else:
            why = publishing.flaw(measured(file))
        if not why:
            return file
        click.echo(f"skipped {file}: {why}")
    return None


if __name__ == "__main__":
    bench(prog_name="python -m bench")
