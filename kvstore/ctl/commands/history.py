"""The `history`, `diff` and `revert` commands, which read and restore past revisions."""

import contextlib
import difflib
import json
import os
import sys
from collections import deque
from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING

import click

from kvstore.base.errors import Compacted
from kvstore.base.key_range import KeyRange
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session, integer_option
from kvstore.ctl.leased_keys import leased_option, warn_of_leased
from kvstore.ctl.output.terminal import print_status, show_table, visible
from kvstore.ctl.past import author_fields, author_text, revision_at
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.client import Author, Change, Comparison, Event, Operation
    from kvstore.client.sync_admin import Admin

_REVERTED_MAX = 127
"""The most keys per revert. etcd allows 128 comparisons, and one guards the whole range."""


@click.command(
    cls=GoCommand,
    help="Show the revision, time, value and author of each change to a key.\n\n"
    "The history starts with the key's state at the last compaction; `audit` lists older changes. "
    'The author is a user, else an address, or "lease expired".',
    epilog="history app/colour\nhistory app/ --prefix --limit 3",
)
@click.argument("name", metavar="KEY")
@click.option("--prefix", is_flag=True, help="Show all keys that start with KEY")
@integer_option("--limit", "Show only this many of the latest changes", default=0, least=0)
@click.option("--authors", is_flag=True, help="In a pipe, add the author as the last column")
@click.pass_context
def history(
    context: click.Context, name: str, limit: int, *, prefix: bool, authors: bool = False
) -> None:
    from kvstore.client.errors import AuthorsNotRecorded, TimesNotRecorded
    from kvstore.client.past import local_time

    session = get_session(context)
    times: dict[int, str] = {}
    known: dict[int, Author] = {}
    is_json = session.settings.write_out == "json"
    shows_authors = authors or is_json or sys.stdout.isatty()  # scripts count a pipe's columns
    with session.admin() as client:
        events = deque(client.history(_keys(name, is_prefix=prefix)), maxlen=limit or None)
        compacted = 0 if events else _compact_revision(client, _keys(name, is_prefix=prefix))
        with contextlib.suppress(TimesNotRecorded):  # etcd: the column stays empty
            noted = client.revision_times(event.kv.mod_revision for event in events)
            times = {revision: local_time(time) for revision, time in noted.items()}
        if shows_authors:
            with contextlib.suppress(AuthorsNotRecorded):  # etcd: all are unknown
                known = client.revision_authors(event.kv for event in events)
    titles = ("revision", "time", "what", *(["key"] if prefix else []), "value")
    rows = [
        (
            str(event.kv.mod_revision),
            times.get(event.kv.mod_revision, "-"),
            _event_kind(event),
            *([visible(event.kv.key)] if prefix else []),
            visible(event.kv.value),
        )
        for event in events
    ]
    made_by = [known.get(event.kv.mod_revision) for event in events]
    if is_json:
        for row, author in zip(rows, made_by, strict=True):
            write(json.dumps(dict(zip(titles, row, strict=True)) | author_fields(author)))
        return
    if shows_authors:
        titles += ("author",)
        rows = [(*row, author_text(author)) for row, author in zip(rows, made_by, strict=True)]
    colors = {"created": "green", "deleted": "red"}
    show_table([title.upper() for title in titles], rows, [colors.get(row[2], "") for row in rows])
    if not rows:
        text = f"{'no key with this prefix has a' if prefix else 'this key has no'} history"
        if compacted:
            text += (
                f" since the compaction at revision {compacted}; "
                "`kvstorectl audit` lists older changes from a continuous backup"
            )
        print_status(text)


def _compact_revision(client: "Admin", keys: KeyRange) -> int:
    """Return the revision of the last compaction, or 0."""
    try:
        with contextlib.closing(client.history(keys, since=1)) as events:
            next(events, None)
    except Compacted as compacted:
        return compacted.compact_revision
    return 0


def _event_kind(event: "Event") -> str:
    if event.is_delete:
        return "deleted"
    return "created" if event.is_create else "changed"


@click.command(
    cls=GoCommand,
    help="Show how keys differ between two revisions or times.\n\n"
    'A MOMENT is a revision or a time, such as "10 min ago". Without PREFIX, all keys '
    "are compared. With -w json, each key that differs is one JSON object on its own line.",
    epilog='diff app/ --from "10 min ago"\ndiff app/ --from 4711 --to 4800',
)
@click.argument("prefix", default="", metavar="[PREFIX]")
@click.option(
    "--from",
    "since",
    required=True,
    metavar="MOMENT",
    help="Revision or time to compare from; 0 is the empty store",
)
@click.option(
    "--to",
    "until",
    default="now",
    metavar="MOMENT",
    help="Revision or time to compare to (default: now)",
)
@click.pass_context
def diff(context: click.Context, prefix: str, since: str, until: str) -> None:
    session = get_session(context)
    start, end = revision_at(session, since), revision_at(session, until)
    keys = _keys(prefix, is_prefix=True)
    show = _show_json if session.settings.write_out == "json" else _show
    with session.admin() as client:
        if since.strip() == "now":
            start = client.range(keys, count_only=True).header.revision
        for change in client.diff(keys, since=start, until=end):
            show(change)


def _show_json(change: "Change") -> None:
    """Print a changed key with the field names and the escapes of `history`."""
    before, after = (
        None if kv is None else visible(kv.value) for kv in (change.before, change.after)
    )
    what = "created" if before is None else "deleted" if after is None else "changed"
    write(json.dumps({"key": visible(change.key), "what": what, "before": before, "after": after}))


def _show(change: "Change") -> None:
    """Print a changed key, followed by a unified diff of its value."""
    key = visible(change.key)
    if change.before is None:
        click.secho(f"+ {key}", fg="green", bold=True)
    elif change.after is None:
        click.secho(f"- {key}", fg="red", bold=True)
    else:
        click.secho(f"~ {key}", fg="yellow", bold=True)
    for line in _different_lines(change):
        click.secho(f"    {line}", fg={"+": "green", "-": "red"}.get(line[0]))


def _different_lines(change: "Change") -> Iterator[str]:
    before, after = (
        [visible(line) for line in kv.value.split(b"\n")] if kv is not None else []
        for kv in (change.before, change.after)
    )
    heads = 2
    for line in islice(difflib.unified_diff(before, after, n=1, lineterm=""), heads, None):
        if not line.startswith("@@"):
            yield line


@click.command(
    cls=GoCommand,
    help="Restore a key or a prefix to an earlier revision or time.\n\n"
    "Shows the changes and prompts for confirmation, then applies them in one "
    "transaction, which fails if the keys were modified concurrently. A key that "
    "has a lease, or had one then, is left alone.",
    epilog='revert app/colour --to "10 min ago"\nrevert app/ --prefix --to 4711 --yes',
)
@click.argument("name", metavar="KEY")
@click.option("--prefix", is_flag=True, help="Restore all keys that start with KEY")
@click.option(
    "--to", "moment", required=True, metavar="MOMENT", help="Revision or time to restore to"
)
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation")
@leased_option("Also revert leased keys; those that have no lease now become permanent")
@click.pass_context
def revert(  # noqa: PLR0913  # one per flag
    context: click.Context,
    name: str,
    moment: str,
    *,
    prefix: bool,
    yes: bool,
    include_leased: bool = False,
) -> None:
    session = get_session(context)
    revision = revision_at(session, moment)
    keys = _keys(name, is_prefix=prefix)
    with session.admin() as client:
        now = client.range(keys, count_only=True).header.revision
        plan = list(client.diff(keys, since=now, until=revision or now))
        leased = [] if include_leased else [change.key for change in plan if _is_leased(change)]
        plan = [change for change in plan if include_leased or not _is_leased(change)]
        for change in plan:
            _show(change)
        warn_of_leased(leased, "left alone")
        if not plan:
            print_status(f"nothing to do: no {'other ' if leased else ''}key differs")
            if not prefix and name.endswith("/"):
                print_status("to revert the keys below it, add --prefix")
            return
        if len(plan) > _REVERTED_MAX:
            raise Stop(
                Exit.BAD_ARGS,
                f"{len(plan)} keys differ, but a transaction is limited to {_REVERTED_MAX}: "
                "revert longer prefixes one at a time",
            )
        if not yes:
            _confirm(f"Change {len(plan)} {'key' if len(plan) == 1 else 'keys'}?")
        reply = client.txn(_conditions(keys, plan, now), _steps(plan))
    if not reply.succeeded:
        raise Stop(Exit.ERROR, "the keys were modified concurrently: nothing was reverted")
    write(f"done, revision {reply.header.revision}")


def _is_leased(change: "Change") -> bool:
    return any(kv is not None and kv.lease for kv in (change.before, change.after))


def _conditions(keys: KeyRange, plan: "list[Change]", seen: int) -> "list[Comparison]":
    """Return comparisons that fail if a key in the range was written or deleted after `seen`."""
    from kvstore.client import ModRevision

    return [
        ModRevision(keys) < seen + 1,
        *(
            ModRevision(step.key) == (step.before.mod_revision if step.before else 0)
            for step in plan
        ),
    ]


def _steps(plan: "list[Change]") -> "list[Operation]":
    from kvstore.client import Delete, Put

    return [
        Delete(step.key)
        if step.after is None
        else Put(step.key, step.after.value, keep_lease=bool(step.before and step.before.lease))
        for step in plan
    ]


def _confirm(question: str) -> None:
    """Prompt for confirmation, and abort the command without it."""
    if not sys.stdin.isatty():
        raise Stop(Exit.BAD_ARGS, "cannot prompt for confirmation without a terminal: add --yes")
    if not click.confirm(question, err=True):
        raise Stop(Exit.INTERRUPTED, "nothing was changed")


def _keys(name: str, *, is_prefix: bool) -> KeyRange:
    from kvstore.client import prefix

    return prefix(os.fsencode(name)) if is_prefix else KeyRange.single(os.fsencode(name))
