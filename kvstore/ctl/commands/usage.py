"""The `du` command, which shows what fills the keyspace."""

import json
import os
import sys
from collections.abc import Sequence
from dataclasses import replace

import click

from kvstore.ctl.failure import needing_extension
from kvstore.ctl.framework import GoCommand, get_session, integer_option
from kvstore.ctl.go_text import size
from kvstore.ctl.output.terminal import format_table, print_status, visible
from kvstore.ctl.session import Session, write
from kvstore.wire.pb import usage_pb2

_Row = usage_pb2.UsageRow
_TIMEOUT_S = 600.0
"""The member reads every version, which outlasts the usual timeout in a large store."""
_NUMBER_MAX = (1 << 32) - 1
_NUMBERS = ("TOTAL", "CURRENT", "HISTORY", "KEYS", "OLD VERSIONS")


@click.command(
    cls=GoCommand,
    help="Show the prefixes and keys that take the most space, with their history.\n\n"
    "A compaction frees the history, and a delete turns a key into history. A prefix is shown with "
    "a * at its end. With -w json, each row is one JSON object on its own line.",
    epilog="du\ndu /registry/ --depth 1 --limit 50",
)
@click.argument("prefix", default="", metavar="[PREFIX]")
@integer_option("--limit", "Name this many prefixes and keys, up to 1000 (0: the main 20)", least=0)
@integer_option("--depth", "Tell apart only this many levels below PREFIX", default=32, least=1)
@click.option("--separator", default="/", help="The text that ends a prefix")
@click.pass_context
def du(context: click.Context, prefix: str, limit: int, depth: int, separator: str) -> None:
    session = get_session(context)
    request = usage_pb2.UsageRequest(
        prefix=os.fsencode(prefix),
        separator=os.fsencode(separator),
        depth=min(depth, _NUMBER_MAX),
        limit=min(limit, _NUMBER_MAX),
    )
    usage = read_usage(session, request)
    if prefix.endswith("*") and not any(map(_total, usage.rows)):
        print_status("no key starts with this text: leave out the *, which only marks a prefix")
    if session.settings.write_out == "json":
        for row in usage.rows:
            write(json.dumps(_fields(row)))
        return
    cells = [_cells(row) for row in usage.rows]
    titles = (*_NUMBERS, "NAME")
    click.echo(format_table(titles, cells, right_aligned=_NUMBERS, fit=sys.stdout.isatty()))
    if usage.quota_bytes > 0:
        share = usage.used_bytes / usage.quota_bytes
        print_status(
            f"the store uses {size(usage.used_bytes)}, "
            f"{share:.0%} of its quota of {size(usage.quota_bytes)}"
        )
    if usage.metadata_bytes:  # an older member reports no parts
        parts = _beside_keys(usage)
        parts = {"keys and history": usage.used_bytes - sum(parts.values()), **parts}
        print_status("; ".join(f"{name}: {size(taken)}" for name, taken in parts.items()))


def _beside_keys(usage: usage_pb2.UsageResponse) -> dict[str, int]:
    return {
        f"leases ({usage.leases:,})": usage.lease_bytes,
        "users and roles": usage.auth_bytes,
        "authors, times and receipts": usage.metadata_bytes,
    }


def read_usage(
    session: Session, request: usage_pb2.UsageRequest, *endpoints: str
) -> usage_pb2.UsageResponse:
    """Return the largest prefixes and keys.

    Raises:
        Stop: the member does not respond, refuses, or cannot measure its keyspace.
    """
    from kvstore.client import calls
    from kvstore.client.calls import Call

    session.exchange(calls.status(), *endpoints)  # a wrong address fails in the usual time
    timeout_s = max(session.settings.command_timeout_s, _TIMEOUT_S)
    patient = Session(replace(session.settings, command_timeout_s=timeout_s))
    call = Call("/kvstorepb.Usage/Largest", request, usage_pb2.UsageResponse, lambda reply: reply)
    with needing_extension("cannot measure its keys"):
        return patient.exchange(call, *endpoints)


def stand_out(usage: usage_pb2.UsageResponse) -> list[str]:
    """Describe the few most specific rows that explain the whole."""
    rows, parts = usage.rows, _beside_keys(usage).items()
    beside = [f"{name} take {size(taken)}" for name, taken in parts if 4 * taken > usage.used_bytes]
    largest = sorted(_explaining(rows, _total(rows[0]) // 10), key=_total, reverse=True)
    return beside + [
        f"{_name(row)} takes {size(_total(row))}, of which {size(row.history_bytes)} is history"
        for row in largest[:3]
    ]


def _explaining(rows: Sequence[usage_pb2.UsageRow], bytes_min: int) -> list[usage_pb2.UsageRow]:
    """Return the first row, or in its place its large parts, if they make up half of it."""
    whole, large_bytes, specific = rows[0], 0, []
    for position, row in enumerate(rows[1:], 1):
        if row.level <= whole.level:
            break
        if row.level == whole.level + 1 and row.kind != _Row.REST and _total(row) >= bytes_min:
            large_bytes += _total(row)
            specific += _explaining(rows[position:], bytes_min)
    return specific if 2 * large_bytes > _total(whole) else [whole]


def _total(row: usage_pb2.UsageRow) -> int:
    return row.current_bytes + row.history_bytes


def _name(row: usage_pb2.UsageRow) -> str:
    if row.kind == _Row.REST:
        return "(all others)"
    return visible(row.name) + ("*" if row.kind == _Row.PREFIX else "")


def _cells(row: usage_pb2.UsageRow) -> tuple[str, ...]:
    return (
        size(_total(row)),
        size(row.current_bytes),
        size(row.history_bytes),
        f"{row.keys:,}",
        f"{row.history_versions:,}",
        "  " * row.level + _name(row),
    )


def _fields(row: usage_pb2.UsageRow) -> dict[str, str | int]:
    return {
        "kind": _Row.Kind.Name(row.kind).lower(),
        "name": visible(row.name),
        "level": row.level,
        "keys": row.keys,
        "current_bytes": row.current_bytes,
        "history_versions": row.history_versions,
        "history_bytes": row.history_bytes,
    }
