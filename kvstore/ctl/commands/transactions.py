"""The `txn` command."""

import sys
from collections.abc import Callable, Iterator
from functools import partial
from typing import TypeVar

import click

from kvstore.ctl.commands.txn_grammar import comparison, operation
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session
from kvstore.ctl.input_lines import input_lines
from kvstore.ctl.session import write

Part = TypeVar("Part")


@click.command(
    cls=GoCommand,
    help="""Run a transaction that is read from standard input.

    The input has three sections, each ended by an empty line: the comparisons, the operations to
    run if all of them hold, and the operations to run otherwise.

    \b
        value("leader") = "anna"
        version("term") > "3"
    \b
        put leader berta
        get term
    \b
        get leader
    \b
    Compare value, version, create (revision), mod (revision) or lease with =, !=, < or >.
    """,
    epilog="txn --interactive\ntxn < changes.txt",
)
@click.argument("words", nargs=-1, metavar="")
@click.option("-i", "--interactive", is_flag=True, help="Prompt for each section")
@click.pass_context
def txn(context: click.Context, words: tuple[str, ...], *, interactive: bool) -> None:
    from kvstore.client import calls
    from kvstore.wire.pb import rpc_pb2

    if words:
        raise Stop(Exit.BAD_ARGS, "txn command does not accept argument")

    session = get_session(context)
    lines = input_lines()

    def part(title: str, read: Callable[[str], Part], *, is_last: bool = False) -> list[Part]:
        if interactive:
            write(title)
            sys.stdout.flush()
        # A file may omit the final empty line. At a terminal, Ctrl-D aborts.
        may_end = is_last and not sys.stdin.isatty()
        return [read(line) for line in iter(partial(_line, lines, may_end=may_end), "")]

    request = rpc_pb2.TxnRequest(
        compare=part("compares:", comparison),
        success=part("success requests (get, put, del):", operation),
        failure=part("failure requests (get, put, del):", operation, is_last=True),
    )
    session.show(session.exchange(calls.txn_call(request)))


def _line(lines: Iterator[bytes], *, may_end: bool) -> str:
    line = next(lines, b"")
    if not line.endswith(b"\n") and not may_end:
        raise Stop(Exit.INVALID_INPUT, "EOF")
    return line.decode(errors="surrogateescape").strip()
