"""The `history`, `diff` and `revert` commands, which read and restore past revisions."""

import difflib
import json
import os
import sys
from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING

import click

from kvstore.base.errors import Compacted
from kvstore.base.key_range import KeyRange
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session, integer_option
from kvstore.ctl.moments import local_time
from kvstore.ctl.output.terminal import print_status, show_table, visible
from kvstore.ctl.past import Change, changes_between, revision_at, times_of
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.client import Client, Comparison, Event, Operation

_REVERTED_MAX = 127
"""The most keys per revert. etcd allows 128 comparisons, and one guards the whole range."""


@click.command(
    cls=GoCommand,
    help="Show the revision, time and value of each change to a key.\n\n"
    "The history starts with the key's state at the last compaction.",
    epilog="history app/colour\nhistory app/colour --limit 3",
)
@click.argument("name", metavar="KEY")
@integer_option("--limit", "Show only this many of the latest changes", default=0, least=0)
@click.pass_context
def history(context: click.Context, name: str, limit: int) -> None:
    session = get_session(context)
    with session.client() as client:
        events = _history(client, os.fsencode(name))[-limit:]
    times = times_of(session, [event.kv.mod_revision for event in events])
    rows = [
        (
            str(event.kv.mod_revision),
            local_time(times[event.kv.mod_revision]) if event.kv.mod_revision in times else "-",
            _event_kind(event),
            visible(event.kv.value),
        )
        for event in events
    ]
    if session.settings.write_out == "json":
        for row in rows:
            write(json.dumps(dict(zip(("revision", "time", "what", "value"), row, strict=True))))
        return
    colors = {"created": "green", "deleted": "red"}
    show_table(
        ("REVISION", "TIME", "WHAT", "VALUE"), rows, [colors.get(row[2], "") for row in rows]
    )
    if not rows:
        print_status("this key has no history")


def _event_kind(event: "Event") -> str:
    if event.is_delete:
        return "deleted"
    return "created" if event.is_create else "changed"


def _history(client: "Client", key: bytes) -> "list[Event]":
    """Return all changes to a key that have not been compacted, oldest first."""
    from kvstore.client import Event

    try:
        return _changes(client, key, 1)
    except Compacted as compacted:
        # Start with the key's state at the compaction revision.
        oldest = compacted.compact_revision
    first = client.get(key, revision=oldest)
    later = _changes(client, key, oldest + 1)
    return [Event(is_delete=False, kv=first, previous=None), *later] if first else later


def _changes(client: "Client", key: bytes, since: int) -> "list[Event]":
    """Return the changes to a key from revision `since` up to the current revision."""
    until = client.range(key, count_only=True).header.revision
    events: list[Event] = []
    if since > until:
        return events
    with client.watch(key, start_revision=since) as watch:
        watch.request_progress()
        for batch in watch.batches():
            events += batch.events
            if batch.revision >= until:
                return events
            if not batch.events:
                watch.request_progress()
    return events


@click.command(
    cls=GoCommand,
    help="Show how keys differ between two revisions or times.\n\n"
    'A MOMENT is a revision or a time, such as "10 min ago". Without PREFIX, all keys '
    "are compared.",
    epilog='diff app/ --from "10 min ago"\ndiff app/ --from 4711 --to 4800',
)
@click.argument("prefix", default="", metavar="[PREFIX]")
@click.option(
    "--from", "since", required=True, metavar="MOMENT", help="Revision or time to compare from"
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
    with session.client() as client:
        keys = below(prefix)
        now = client.range(keys, count_only=True).header.revision
        for change in changes_between(client, keys, start or now, end or now):
            _show(change)


def _show(change: Change) -> None:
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


def _different_lines(change: Change) -> Iterator[str]:
    before, after = (
        [visible(line) for line in one.value.split(b"\n")] if one is not None else []
        for one in (change.before, change.after)
    )
    heads = 2
    for line in islice(difflib.unified_diff(before, after, n=1, lineterm=""), heads, None):
        if not line.startswith("@@"):
            yield line


@click.command(
    cls=GoCommand,
    help="Restore a key or a prefix to an earlier revision or time.\n\n"
    "Shows the changes and prompts for confirmation, then applies them in one "
    "transaction, which fails if the keys were modified concurrently. Leases are not "
    "restored.",
    epilog='revert app/colour --to "10 min ago"\nrevert app/ --prefix --to 4711 --yes',
)
@click.argument("name", metavar="KEY")
@click.option("--prefix", is_flag=True, help="Restore all keys that start with KEY")
@click.option(
    "--to", "moment", required=True, metavar="MOMENT", help="Revision or time to restore to"
)
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation")
@click.pass_context
def revert(context: click.Context, name: str, moment: str, *, prefix: bool, yes: bool) -> None:
    session = get_session(context)
    revision = revision_at(session, moment)
    keys = below(name) if prefix else KeyRange.single(os.fsencode(name))
    with session.client() as client:
        now = client.range(keys, count_only=True).header.revision
        plan = list(changes_between(client, keys, now, revision or now))
        for change in plan:
            _show(change)
        if not plan:
            print_status("nothing to do: no key differs")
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


def _conditions(keys: KeyRange, plan: list[Change], seen: int) -> "list[Comparison]":
    """Return comparisons that fail if a key in the range was written or deleted after `seen`."""
    from kvstore.client import ModRevision

    return [
        ModRevision(keys) < seen + 1,
        *(ModRevision(one.key) == (one.before.mod_revision if one.before else 0) for one in plan),
    ]


def _steps(plan: list[Change]) -> "list[Operation]":
    from kvstore.client import Delete, Put

    return [
        Delete(change.key) if change.after is None else Put(change.key, change.after.value)
        for change in plan
    ]


def _confirm(question: str) -> None:
    """Prompt for confirmation, and abort the command without it."""
    if not sys.stdin.isatty():
        raise Stop(Exit.BAD_ARGS, "cannot prompt for confirmation without a terminal: add --yes")
    if not click.confirm(question, err=True):
        raise Stop(Exit.INTERRUPTED, "nothing was changed")


def below(prefix: str) -> KeyRange:
    """Return the range of keys that start with `prefix`; all keys if it is empty."""
    from kvstore.client import EVERYTHING
    from kvstore.client import prefix as keys_with

    found = keys_with(os.fsencode(prefix)) if prefix else EVERYTHING
    assert isinstance(found, KeyRange)
    return found
