"""The `audit` command, which lists who changed what from a continuous backup."""

import json
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

import click

from kvstore.base.key_range import KeyRange, prefix_end
from kvstore.base.platforms import require_unix
from kvstore.ctl import moments
from kvstore.ctl.commands.backups import chain_option, key_file_option, open_archive
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session
from kvstore.ctl.output.terminal import print_status, visible
from kvstore.ctl.past import author_fields, author_text
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.backend.backend import Backend
    from kvstore.backup.audit import Record, Stretch
    from kvstore.client import Author

_TITLES = ("TIME", "REVISION", "AUTHOR", "REQUEST", "RESULT", "SUBJECT")
_WIDTHS = (19, 8, 21, 22, 7, 0)
"""Fixed, because rows are printed as they are found."""


@click.command(
    cls=GoCommand,
    help="List who changed keys, users and roles, from a continuous backup.\n\n"
    "Replays the backup in a temporary directory, which needs as much space as a member's data, "
    "and shows what each request really changed, or that it was denied. It prints no values. "
    "With -w json, each change is one JSON object on its own line.",
    epilog="audit /mnt/backups app/colour\n"
    'audit s3://backups/prod app/ --prefix --author ann --since "2 days ago" -w json',
)
@click.argument("target")
@click.argument("name", required=False, metavar="[KEY]")
@click.option("--prefix", is_flag=True, help="Show all keys that start with KEY")
@click.option("--author", help="Show only this user, or this address, with or without its port")
@click.option("--since", help=f"Start at a time, such as {moments.TIME_EXAMPLES}")
@click.option("--until", help="Stop at a time")
@key_file_option
@chain_option
@click.pass_context
def audit(  # noqa: PLR0913  # one per flag
    context: click.Context,
    target: str,
    name: str | None,
    *,
    prefix: bool,
    author: str | None,
    since: str | None,
    until: str | None,
    key_file: str,
    chain: str,
) -> None:
    from kvstore.backup.audit import Filter, plan_audit
    from kvstore.backup.audit import audit as audited
    from kvstore.backup.planning import listings

    show = _printer(get_session(context).settings.write_out)
    since_ms, until_ms = _unix_ms("--since", since), _unix_ms("--until", until)
    if since_ms is not None and until_ms is not None and until_ms < since_ms:
        raise Stop(Exit.BAD_ARGS, "--until is before --since")
    wanted = Filter(_keys(name, is_prefix=prefix), author, since_ms, until_ms)
    count, has_keys = 0, False
    with open_archive((target,), key_file) as archive:
        stretches, gaps = plan_audit(listings(archive.target, chain), wanted)
        for stretch in stretches:
            chain_id = stretch.base.full.chain.id
            print_status(f"chain {chain_id}: from {stretch.base.full.at} to {stretch.end}")
            with _scratch_keyspace(stretch) as backend:
                for record in audited(archive, stretch, wanted, backend):
                    if not count and show is _show_padded:
                        write(_padded(_TITLES))
                    show(record, chain_id)
                    count += 1
                    has_keys = has_keys or bool(record.revision)
            sys.stdout.flush()
    if not count:
        print_status("no change matches" if stretches else "the backup has no changes of that time")
    if stretches and name is not None and not prefix and not has_keys:
        print_status("no change of exactly this key is listed: --prefix adds those below it")
    if gaps:
        raise Stop(Exit.ERROR, "\n".join(["the list is incomplete:", *gaps]))


def _keys(name: str | None, *, is_prefix: bool) -> KeyRange | None:
    if name is None:
        if is_prefix:
            raise Stop(Exit.BAD_ARGS, "--prefix needs a KEY")
        return None
    from kvstore.client import prefix

    return prefix(os.fsencode(name)) if is_prefix else KeyRange.single(os.fsencode(name))


def _unix_ms(flag: str, text: str | None) -> int | None:
    if text is None:
        return None
    now = datetime.now().astimezone()
    if text.strip() == "now":
        return int(1000 * now.timestamp())
    try:
        moment = None if text.strip().isdecimal() else moments.moment(text.strip(), now)
    except ValueError as problem:
        raise Stop(Exit.BAD_ARGS, f"{flag}: {problem}") from problem
    if moment is None:
        why = f'{flag}: "{text}" is no time; examples: {moments.TIME_EXAMPLES}'
        raise Stop(Exit.BAD_ARGS, why)
    return moment.unix_ms


@contextmanager
def _scratch_keyspace(stretch: "Stretch") -> Iterator["Backend"]:
    """Yield an empty keyspace. It will hold decrypted data, so SIGTERM removes it too."""
    from kvstore.backend.lmdb_backend import LmdbBackend
    from kvstore.base.errors import StorageFull

    require_unix("replaying a backup", lambda line: Stop(Exit.ERROR, line))
    quota_bytes = sum(stretch.base.sizes.values())
    handler = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with TemporaryDirectory(prefix="kvstore-audit-") as directory:
            backend = LmdbBackend(Path(directory, "keyspace"), quota_bytes=quota_bytes)
            with closing(backend):
                yield backend
    except StorageFull as problem:
        why = f"no space for the replay: set TMPDIR to a larger disk ({problem})"
        raise Stop(Exit.ERROR, why) from problem
    finally:
        signal.signal(signal.SIGTERM, handler)


def _printer(write_out: str) -> Callable[["Record", str], None]:
    match write_out:
        case "json":
            return _show_json
        case "table":
            return _show_padded
        case "simple":
            return _show_padded if sys.stdout.isatty() else _show_separated
        case other:
            raise Stop(Exit.BAD_FEATURE, f"{other} not supported as output format")


def _show_json(record: "Record", chain: str) -> None:
    from kvstore.client.past import time_of

    keys, detail = record.subject
    fields = {
        "time": time_of(record.unix_ms).isoformat(timespec="milliseconds"),
        "revision": record.revision or None,
        **author_fields(_author(record)),
        "request": record.request,
        "result": record.result,
        "key": None if keys is None else visible(keys.start),
        "range_end": None if keys is None or keys.is_single else visible(keys.end or b"\0"),
        "detail": visible(detail.encode()) or None,
        "error": record.error or None,
        "chain": chain,
    }
    write(json.dumps({name: value for name, value in fields.items() if value is not None}))


def _show_padded(record: "Record", _chain: str) -> None:
    write(_padded(_cells(record)))


def _show_separated(record: "Record", _chain: str) -> None:
    write("\t".join(_cells(record)))


def _padded(cells: tuple[str, ...]) -> str:
    return "  ".join(map(str.ljust, cells, _WIDTHS)).rstrip()


def _cells(record: "Record") -> tuple[str, ...]:
    from kvstore.client.past import local_time, time_of

    keys, detail = record.subject
    parts = [visible(detail.encode()), "" if keys is None else _range_text(keys)]
    reason = f" ({record.error})" if record.result == "refused" else ""
    return (
        local_time(time_of(record.unix_ms)),
        str(record.revision or "-"),
        author_text(_author(record)),
        record.request,
        record.result,
        ", ".join(filter(None, parts)) + reason,
    )


def _range_text(keys: KeyRange) -> str:
    start = visible(keys.start)
    if keys.is_single:
        return start
    if keys.end is None:
        return f"keys from {start}"
    is_prefix = keys.end == prefix_end(keys.start)
    return f"prefix {start}" if is_prefix else f"keys from {start} to {visible(keys.end)}"


def _author(record: "Record") -> "Author | None":
    from kvstore.client import Author
    from kvstore.mvcc import authors

    name = record.author[1:]
    match record.author[:1]:
        case authors.USER:
            return Author("user", name)
        case authors.ADDRESS:
            return Author("address", name)
        case authors.LEASE_EXPIRY:
            return Author("lease expiry", "")
        case _:
            return None
