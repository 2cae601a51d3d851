"""The `export` and `import` commands, which convert between keys and JSON, YAML or .env files."""

import contextlib
import os
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Literal

import click

from kvstore.base.errors import RpcError
from kvstore.base.saved_text import NotText, text_of
from kvstore.ctl import importing
from kvstore.ctl.documents.conversion import FORMATS, Setting, format_of, read, written
from kvstore.ctl.documents.entries import InvalidDocument, Options, shown
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session
from kvstore.ctl.leased_keys import leased_option, warn_of_leased
from kvstore.ctl.output.terminal import print_status, visible
from kvstore.ctl.past import revision_at
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.client import Client

_WARNINGS_MAX = 10


@click.command(
    cls=GoCommand,
    help="Print the keys under PREFIX and their values as JSON, YAML or .env.\n\n"
    "Leased keys are left out. In .env, the prefix is stripped from the names, and "
    "characters other than letters and digits become underscores.",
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
@leased_option("Also export leased keys, which an import makes permanent")
@click.pass_context
def export(
    context: click.Context, prefix: str, format_: str, moment: str, *, include_leased: bool = False
) -> None:
    from kvstore.client import prefix as keys_with

    session = get_session(context)
    revision, start = revision_at(session, moment), os.fsencode(prefix)
    with session.client() as client:
        kvs = list(client.scan(keys_with(start), revision=revision))
    pairs = [(kv.key, kv.value) for kv in kvs if include_leased or not kv.lease]
    warn_of_leased([kv.key for kv in kvs if kv.lease and not include_leased], "left out")
    try:
        text, warnings = written(pairs, format_, start)
    except ValueError as error:
        raise Stop(Exit.ERROR, str(error)) from error
    _warn(warnings)
    write(text.removesuffix("\n"))


@click.command(
    "import",
    cls=GoCommand,
    help="Put the keys and values from a JSON, YAML or .env file.\n\n"
    "Leased keys and those that already have the right value are skipped, and no key is "
    "deleted. The changes are one transaction if they fit in one: by default, up to 4096 keys "
    "and 1.5 MiB. Use `-` as FILE for standard input.",
    epilog="import app.json\nimport .env --prefix app/ --dry-run",
)
@click.argument("file", metavar="FILE")
@click.option(
    "--format",
    "format_",
    type=click.Choice(FORMATS),
    help="Input format (default: by the name of FILE, or else json)",
)
@click.option("--prefix", default="", help="Prefix to prepend to each key")
@click.option("--dry-run", is_flag=True, help="List the keys that would change, without writing")
@click.option(
    "--encoding",
    default="",
    metavar="NAME",
    help="Encoding of FILE, such as cp1252 (default: UTF-8, UTF-16 or UTF-32)",
)
@click.option(
    "--nulls",
    type=click.Choice(("refuse", "skip", "empty")),
    help="What to do with null values (default: refuse, but store YAML's as written)",
)
@click.option(
    "--interpolate", is_flag=True, help="In .env, replace ${NAME} with an earlier line's value"
)
@click.option(
    "--exact-names",
    is_flag=True,
    help="In .env, create a_b even if a key such as a/b is exported under that name",
)
@click.option(
    "--old-export/--no-old-export",
    default=None,
    help="Whether an older version exported FILE, so that `base64:` values are binary "
    "and .env is quoted for the shell (default: detected)",
)
@leased_option("Also overwrite leased keys, which keep their leases")
@click.pass_context
def import_(  # noqa: PLR0913  # one per flag
    context: click.Context,
    *,
    file: str,
    format_: str | None,
    prefix: str,
    dry_run: bool,
    encoding: str,
    nulls: Literal["refuse", "skip", "empty"] | None,
    interpolate: bool,
    exact_names: bool,
    old_export: bool | None,
    include_leased: bool = False,
) -> None:
    session = get_session(context)
    start = os.fsencode(prefix)
    options = Options(nulls=nulls, interpolates=interpolate, is_old_export=old_export)
    source = "standard input" if file == "-" else visible(os.fsencode(file))
    try:
        text = _text(sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes(), encoding)
        format_ = format_ or format_of(file, text)
        settings, warnings = read(text, format_, start, options)
        if start and settings and all(setting.key.startswith(start * 2) for setting in settings):
            warnings.append(
                f"the names already start with {shown(start)}, "
                f"so --prefix makes keys such as {shown(settings[0].key)}"
            )
        _warn(warnings, f"{source}: ")
        with session.client() as client:
            changed, new = importing.changes(client, settings)
            if format_ == "env" and not exact_names:
                restored, warnings = _with_original_keys(client, settings, start, new)
                _warn(warnings, f"{source}: ")
                if warnings:
                    changed, new = importing.changes(client, restored)
            unchanged = len(settings) - len(changed)
            leased = [
                setting.key for setting in changed if setting.is_leased and not include_leased
            ]
            changed = [setting for setting in changed if include_leased or not setting.is_leased]
            warn_of_leased(leased, "left alone")
            if dry_run:
                _show_plan(client, changed, new, source)
            else:
                with _deferred_interrupts() as is_interrupted:
                    importing.put_all(client, changed, is_interrupted)
    except (NotText, InvalidDocument) as error:
        raise Stop(Exit.INVALID_INPUT, f"{source}: {error}") from error
    except importing.KeyRefused as error:
        raise Stop(Exit.ERROR, f"{source}: {error}\nNothing was written.", why=error.why) from error
    write(
        f"{len(changed)} put, {unchanged} unchanged" + (f", {len(leased)} leased" if leased else "")
    )
    if dry_run:
        sys.stdout.flush()
        print_status("nothing was put: --dry-run")


def _text(saved: bytes, encoding: str) -> str:
    """Decode a file. A legacy encoding is never guessed, since any bytes are valid in most."""
    try:
        text = saved.decode(encoding) if encoding else text_of(saved)
    except LookupError as error:
        raise Stop(Exit.BAD_ARGS, f"--encoding: {encoding} is not a known encoding") from error
    except UnicodeError as error:
        raise NotText(f"the file is not valid {encoding}: {error}") from error
    except NotText as error:
        raise NotText(f"{error}, or pass its --encoding, such as cp1252 or latin-1") from error
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise NotText(f"line {line} has a NUL byte: the file is binary, or mixes encodings")
    return text.removesuffix("\x1a")  # DOS tools end a file with Ctrl-Z


def _with_original_keys(
    client: "Client", settings: Sequence[Setting], prefix: bytes, new: set[bytes]
) -> tuple[list[Setting], list[str]]:
    """Undo the renaming of an export to .env, so that `db_host` does not appear beside `db/host`.

    Returns:
        The settings, and a warning for each whose key was replaced.
    """
    originals = importing.exported_from(client, prefix, new)
    named = {item.key for item in settings}
    restored, warnings = [], []
    for item in settings:
        keys = [key for key in originals.get(item.key, ()) if key not in named]
        name = shown(item.key.removeprefix(prefix))
        advice = f"--exact-names creates {shown(item.key)}"
        if len(keys) > 1:
            cause = f"{name} could be the key {shown(keys[0])} or {shown(keys[1])}"
            raise InvalidDocument(item.line, f"{cause}: use JSON or YAML; {advice}")
        if keys:
            warnings.append(
                f"line {item.line}: {name} is taken as the existing key {shown(keys[0])}; {advice}"
            )
        restored.append(item._replace(key=keys[0]) if keys else item)
    return restored, warnings


def _show_plan(client: "Client", changed: Sequence[Setting], new: set[bytes], source: str) -> None:
    """Print the keys that would change, but not their values, which may be secrets."""
    for setting in changed:
        write(f"{'+' if setting.key in new else '~'} {visible(setting.key)}")
    sys.stdout.flush()
    try:
        importing.checked_batches(client, changed)
    except (importing.KeyRefused, RpcError) as error:
        # Not a failure: a user who may only read can compare a file with the store.
        _warn([f"the import would fail: {error}"], f"{source}: ")


def _warn(warnings: Sequence[str], where: str = "") -> None:
    for warning in warnings[:_WARNINGS_MAX]:
        print_status(f"Warning: {where}{warning}")
    if len(warnings) > _WARNINGS_MAX:
        print_status(f"Warning: {where}and {len(warnings) - _WARNINGS_MAX} more")


@contextlib.contextmanager
def _deferred_interrupts() -> Iterator[Callable[[], bool]]:
    """Yield a function that returns whether SIGINT or SIGTERM has arrived in the meantime."""
    received: list[int] = []
    before = {
        number: signal.signal(number, lambda number, _: received.append(number))
        for number in (signal.SIGINT, signal.SIGTERM)
        if signal.getsignal(number) is not signal.SIG_IGN
    }
    try:
        yield lambda: bool(received)
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
