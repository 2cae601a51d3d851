"""txn."""

import sys
from collections.abc import Callable, Iterator
from functools import partial
from typing import TypeVar

import click

from kvstore.ctl.commands.txn_grammar import comparison, operation
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, session
from kvstore.ctl.input_lines import input_lines
from kvstore.ctl.session import write

Part = TypeVar("Part")


@click.command(
    cls=GoCommand,
    help="""Txn processes all the requests in one transaction.

    It reads three lists from standard input, each with an empty line at its end: what has to be
    true, what to do if all of it is, and what to do otherwise.

    \b
        value("leader") = "anna"
        version("term") > "3"
    \b
        put leader berta
        get term
    \b
        get leader
    \b
    Compared are value, version, create, mod (revisions) and lease, by =, !=, < and >.
    """,
    epilog="txn --interactive\ntxn < changes.txt",
)
@click.argument("words", nargs=-1, metavar="")
@click.option("-i", "--interactive", is_flag=True, help="Input transaction in interactive mode")
@click.pass_context
def txn(context: click.Context, words: tuple[str, ...], *, interactive: bool) -> None:
    from kvstore.client import calls
    from kvstore.wire.pb import rpc_pb2

    if words:
        raise Stop(Exit.BAD_ARGS, "txn command does not accept argument")

    running = session(context)
    lines = input_lines()

    def part(title: str, read: Callable[[str], Part], *, is_last: bool = False) -> list[Part]:
        if interactive:
            write(title)
            sys.stdout.flush()
        # A file may end without the last empty line. At a terminal, Ctrl-D means giving up.
        may_end = is_last and not sys.stdin.isatty()
        return [read(line) for line in iter(partial(_line, lines, may_end=may_end), "")]

    request = rpc_pb2.TxnRequest(
        compare=part("compares:", comparison),
        success=part("success requests (get, put, del):", operation),
        failure=part("failure requests (get, put, del):", operation, is_last=True),
    )
    running.show(running.exchange(calls.txn_call(request)))


def _line(lines: Iterator[bytes], *, may_end: bool) -> str:
    line = next(lines, b"")
    if not line.endswith(b"\n") and not may_end:
        raise Stop(Exit.INVALID_INPUT, "EOF")
    return line.decode(errors="surrogateescape").strip()
