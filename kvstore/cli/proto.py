"""`kvstore proto`: the .proto files of the client API, as they are installed with the package."""

import re
from pathlib import Path

import click

DIRECTORY = Path(__file__).resolve().parents[1] / "wire" / "proto"
"""Has the files with bare imports; tools/generate_proto.py derives them from proto/etcd_api."""


@click.command(epilog='Example: `protoc -I "$(kvstore proto)" --python_out=. kv.proto`')
@click.option(
    "--export",
    "target",
    metavar="DIR",
    type=click.Path(file_okay=False, path_type=Path),
    help="Write the files to DIR/etcd_api, and print DIR. They are then named"
    " etcd_api/rpc.proto and so on, and their stubs do not clash with another package's"
    " rpc.proto.",
)
def proto(target: Path | None) -> None:
    """Print the directory of the API's .proto files, for use as protoc's include path."""
    if target is not None:
        try:
            _export(target / "etcd_api")
        except OSError as error:
            raise click.ClickException(
                f"cannot export to {target}: {error}. Choose a directory that you can write to"
            ) from error
    click.echo(target or DIRECTORY)


def _export(directory: Path) -> None:
    files = {
        directory / path.name: _nested(path.read_text(encoding="utf-8")).encode()
        for path in sorted(DIRECTORY.glob("*.proto"))
    }
    for path, content in files.items():
        if path.exists() and path.read_bytes() != content:
            raise click.ClickException(
                f"{path} exists and differs, so nothing was written. Remove it, or choose another"
                " directory"
            )
    directory.mkdir(parents=True, exist_ok=True)
    for path, content in files.items():
        path.write_bytes(content)


def _nested(flat: str) -> str:
    """Return the file of proto/etcd_api from which an installed file was derived."""
    _notice, _, text = flat.partition("\n\n")
    return re.sub(r'^import "', 'import "etcd_api/', text, flags=re.MULTILINE)
