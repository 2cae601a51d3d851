"""`kvstore proto`: where the .proto files of the client API are installed."""

from pathlib import Path

import click

DIRECTORY = Path(__file__).resolve().parents[1] / "wire" / "proto"


@click.command(epilog='Example: `protoc -I "$(kvstore proto)" --python_out=. kv.proto`')
def proto() -> None:
    """Print the directory of the API's .proto files, for use as protoc's include path."""
    click.echo(DIRECTORY)
