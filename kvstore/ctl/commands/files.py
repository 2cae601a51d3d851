"""The `export` and `import` commands, which convert between keys and JSON, YAML or .env files."""

import os
import sys
from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kvstore.client import prefix as keys_under
from kvstore.ctl.documents import FORMATS, format_of, read, written
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session
from kvstore.ctl.output.terminal import print_status
from kvstore.ctl.past import revision_at
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.client import Client

_OPERATIONS_MAX = 128
"""The most puts per transaction: the default of etcd's --max-txn-ops."""
_BYTES_MAX = 1_000_000
"""The most data per transaction: below the default of etcd's --max-request-bytes."""

Pair = tuple[bytes, bytes]


@click.command(
    cls=GoCommand,
    help="Print the keys under PREFIX and their values as JSON, YAML or .env.\n\n"
    "In .env, the prefix is stripped from the names, and characters other than letters "
    "and digits become underscores.",
    epilog="export app/ > app.json\nexport app/ --format env > .env",
)
@click.argument("prefix", default="", metavar="[PREFIX]")
@click.option(
    "--format",
    "format_",
    type=click.Choice(FORMATS),
    default="json",
    help="Output format (default: json)",
)
@click.option(
    "--at", "moment", default="now", metavar="MOMENT", help="Export at this revision or time"
)
@click.pass_context
def export(context: click.Context, prefix: str, format_: str, moment: str) -> None:
    session = get_session(context)
    revision = revision_at(session, moment)
    with session.client() as client:
        keys = keys_under(os.fsencode(prefix))
        revision = revision or client.range(keys, count_only=True).header.revision
        pairs = [(kv.key, kv.value) for kv in client.scan(keys, revision=revision)]
    try:
        write(written(pairs, format_, os.fsencode(prefix)).rstrip("\n"))
    except ValueError as error:
        raise Stop(Exit.ERROR, str(error)) from error


@click.command(
    "import",
    cls=GoCommand,
    help="Put the keys and values from a JSON, YAML or .env file, as written by "
    "`export`.\n\n"
    "Keys that already have the right value are skipped, and no key is deleted. Use "
    "`-` as FILE for standard input.",
    epilog="import app.json\nimport .env --prefix app/",
)
@click.argument("file", metavar="FILE")
@click.option(
    "--format",
    "format_",
    type=click.Choice(FORMATS),
    help="Input format (default: by the extension of FILE)",
)
@click.option("--prefix", default="", help="Prefix to prepend to each key")
@click.option("--dry-run", is_flag=True, help="Count the changes without writing them")
@click.pass_context
def import_(
    context: click.Context, file: str, format_: str | None, prefix: str, *, dry_run: bool
) -> None:
    session = get_session(context)
    data = sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes()
    try:
        wanted = read(data.decode("utf-8-sig"), format_ or format_of(file), os.fsencode(prefix))
    except ValueError as error:
        raise Stop(Exit.INVALID_INPUT, f"{file}: {error}") from error
    if b"" in wanted:
        raise Stop(Exit.INVALID_INPUT, f"{file}: a key is empty")
    with session.client() as client:
        new = [pair for pair in wanted.items() if not _has(client, pair)]
        if not dry_run:
            for part in _parts(new):
                _put(client, part)
    write(f"{len(new)} put, {len(wanted) - len(new)} unchanged")
    if dry_run:
        print_status("nothing was put: --dry-run")


def _has(client: "Client", pair: Pair) -> bool:
    found = client.get(pair[0])
    return found is not None and found.value == pair[1]


def _parts(pairs: Sequence[Pair]) -> Iterator[list[Pair]]:
    """Split `pairs` into batches that each fit in one transaction."""
    rest = iter(pairs)
    while part := list(islice(rest, _OPERATIONS_MAX)):
        size, start = 0, 0
        for position, pair in enumerate(part):
            size += len(pair[0]) + len(pair[1])
            if size > _BYTES_MAX and position > start:
                yield part[start:position]
                start, size = position, len(pair[0]) + len(pair[1])
        yield part[start:]


def _put(client: "Client", pairs: Sequence[Pair]) -> None:
    from kvstore.client import Put

    client.txn(success=[Put(key, value) for key, value in pairs])
