"""history, diff, revert: the past of keys, and the way back."""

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
from kvstore.ctl.framework import GoCommand, integer_option, session
from kvstore.ctl.moments import local_time
from kvstore.ctl.output.terminal import say, show_table, visible
from kvstore.ctl.past import Change, changes_between, revision_at, times_of
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.client import Client, Comparison, Event, Operation

_REVERTED_MAX = 127
"""Keys in one transaction: etcd takes 128 comparisons, and one is for the whole range."""


@click.command(
    cls=GoCommand,
    help="""Shows every change of a key that is kept: its revision, when it was made, and the value.

    A compaction ends the history: it leaves only what the key was at that revision.
    """,
    epilog="history app/colour\nhistory app/colour --limit 3",
)
@click.argument("name", metavar="KEY")
@integer_option("--limit", "show only the newest changes, this many", default=0, least=0)
@click.pass_context
def history(context: click.Context, name: str, limit: int) -> None:
    running = session(context)
    with running.client() as client:
        events = _history(client, os.fsencode(name))[-limit:]
    times = times_of(running, [event.kv.mod_revision for event in events])
    rows = [
        (
            str(event.kv.mod_revision),
            local_time(times[event.kv.mod_revision]) if event.kv.mod_revision in times else "-",
            _done(event),
            visible(event.kv.value),
        )
        for event in events
    ]
    if running.settings.write_out == "json":
        for row in rows:
            write(json.dumps(dict(zip(("revision", "time", "what", "value"), row, strict=True))))
        return
    colours = {"created": "green", "deleted": "red"}
    show_table(
        ("REVISION", "TIME", "WHAT", "VALUE"), rows, [colours.get(row[2], "") for row in rows]
    )
    if not rows:
        say("nothing is known of this key")


def _done(event: "Event") -> str:
    if event.is_delete:
        return "deleted"
    return "created" if event.is_create else "changed"


def _history(client: "Client", key: bytes) -> "list[Event]":
    """Return the changes of a key from the oldest on that can be read."""
    from kvstore.client import Event

    try:
        return _changes(client, key, 1)
    except Compacted as compacted:
        # Its history begins with what it was at the compaction.
        oldest = compacted.compact_revision
    first = client.get(key, revision=oldest)
    later = _changes(client, key, oldest + 1)
    return [Event(is_delete=False, kv=first, previous=None), *later] if first else later


def _changes(client: "Client", key: bytes, since: int) -> "list[Event]":
    """Return the changes of a key from a revision until now."""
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
    help="""Shows what differs between two moments, or between one and now.

    Both are named by a revision or a time, such as "10 min ago". Without PREFIX, all keys are
    compared.
    """,
    epilog='diff app/ --from "10 min ago"\ndiff app/ --from 4711 --to 4800',
)
@click.argument("prefix", default="", metavar="[PREFIX]")
@click.option("--from", "since", required=True, metavar="MOMENT", help="the earlier one")
@click.option("--to", "until", default="now", metavar="MOMENT", help="the later one")
@click.pass_context
def diff(context: click.Context, prefix: str, since: str, until: str) -> None:
    running = session(context)
    start, end = revision_at(running, since), revision_at(running, until)
    with running.client() as client:
        keys = below(prefix)
        now = client.range(keys, count_only=True).header.revision
        for change in changes_between(client, keys, start or now, end or now):
            _show(change)


def _show(change: Change) -> None:
    """Print a change: the key, then its lines as `diff` writes them."""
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
    help="""Brings a key, or all keys of a prefix, back to what they were.

    It shows first what it would change, and asks. All of it is one transaction, which is refused
    if somebody changes these keys meanwhile. Keys come back without their leases.
    """,
    epilog='revert app/colour --to "10 min ago"\nrevert app/ --prefix --to 4711 --yes',
)
@click.argument("name", metavar="KEY")
@click.option("--prefix", is_flag=True, help="bring back all keys that begin with KEY")
@click.option("--to", "moment", required=True, metavar="MOMENT", help="a revision, or a time")
@click.option("--yes", is_flag=True, help="do not ask")
@click.pass_context
def revert(context: click.Context, name: str, moment: str, *, prefix: bool, yes: bool) -> None:
    running = session(context)
    revision = revision_at(running, moment)
    keys = below(name) if prefix else KeyRange.single(os.fsencode(name))
    with running.client() as client:
        now = client.range(keys, count_only=True).header.revision
        plan = list(changes_between(client, keys, now, revision or now))
        for change in plan:
            _show(change)
        if not plan:
            say("nothing to do: it is as it was")
            return
        if len(plan) > _REVERTED_MAX:
            raise Stop(
                Exit.BAD_ARGS,
                f"{len(plan)} keys differ, and a transaction takes {_REVERTED_MAX}: "
                "bring them back by longer prefixes",
            )
        if not yes:
            _ask(f"Change {len(plan)} {'key' if len(plan) == 1 else 'keys'}?")
        reply = client.txn(_conditions(keys, plan, now), _steps(plan))
    if not reply.succeeded:
        raise Stop(Exit.ERROR, "somebody changed these keys meanwhile: nothing was brought back")
    write(f"done, revision {reply.header.revision}")


def _conditions(keys: KeyRange, plan: list[Change], seen: int) -> "list[Comparison]":
    """Return that no key of the range has changed after `seen`, and that `plan` starts from now."""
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


def _ask(question: str) -> None:
    """Go on only if a person agrees."""
    if not sys.stdin.isatty():
        raise Stop(Exit.BAD_ARGS, "nobody can be asked here: add --yes to change it")
    if not click.confirm(question, err=True):
        raise Stop(Exit.INTERRUPTED, "nothing was changed")


def below(prefix: str) -> KeyRange:
    """Return the keys that begin with `prefix`; all without one."""
    from kvstore.client import EVERYTHING
    from kvstore.client import prefix as keys_with

    found = keys_with(os.fsencode(prefix)) if prefix else EVERYTHING
    assert isinstance(found, KeyRange)
    return found
