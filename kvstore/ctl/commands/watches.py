"""The `watch` command: one watch, or several in interactive mode."""

import os
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING

import click

from kvstore.base.errors import AuthenticationFailed, Compacted, RpcError
from kvstore.base.key_range import KeyRange
from kvstore.client.errors import WatchCanceled
from kvstore.ctl.commands.txn_grammar import words as split
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, after_dashes, get_session, integer_option
from kvstore.ctl.go_text import quoted
from kvstore.ctl.input_lines import input_lines
from kvstore.ctl.session import Session, write

if TYPE_CHECKING:
    from kvstore.client import Client, Event, Watch, WatchBatch
    from kvstore.wire.pb import rpc_pb2


@click.command(
    cls=GoCommand,
    help="Print changes to a key or range, and optionally run COMMAND for each",
    epilog="watch app/ --prefix\nwatch greeting -- ./reload.sh",
)
@click.argument("words", nargs=-1, metavar="[KEY [RANGE_END]] [-- COMMAND [ARGUMENT]...]")
@click.option(
    "-i", "--interactive", is_flag=True, help="Read `watch` and `progress` commands from stdin"
)
@click.option("--prefix", is_flag=True, help="Watch all keys that start with KEY")
@integer_option("--rev", "Start at this revision")
@click.option("--prev-kv", is_flag=True, help="Also print the previous key and value")
@click.option("--progress-notify", is_flag=True, help="Print periodic progress notifications")
@click.pass_context
def watch(context: click.Context, /, **parameters: object) -> None:
    session = get_session(context)
    if parameters["interactive"]:
        _interactive(session)
        return
    wanted = _wanted(context)
    with (
        session.waiting_client() as client,
        _reporting_cancellation(session),
        wanted.opened(client) as stream,
    ):
        _follow(session, stream, wanted.command)
    raise Stop(Exit.INTERRUPTED, "watch is canceled by the server")


@dataclass(frozen=True, slots=True)
class _WatchArguments:
    """The parsed arguments of one watch."""

    keys: bytes | KeyRange
    start_revision: int
    previous: bool
    progress_notify: bool
    command: Sequence[str]
    """The command to run for each event."""

    def opened(self, client: "Client") -> "Watch":
        return client.watch(
            self.keys,
            start_revision=self.start_revision,
            previous=self.previous,
            progress_notify=self.progress_notify,
        )


def _wanted(context: click.Context) -> _WatchArguments:
    from kvstore.client import between, prefix

    parameters = context.params
    command = after_dashes(context)
    if command is not None and not command:
        raise Stop(Exit.BAD_ARGS, "bad number of arguments (found separator --, but no commands)")
    words = _keys(parameters["words"], command or ())
    if not 1 <= len(words) <= 2:  # noqa: PLR2004  # a key and an optional range end
        raise Stop(Exit.BAD_ARGS, "bad number of arguments")
    if len(words) > 1 and parameters["prefix"]:
        raise Stop(Exit.BAD_ARGS, "`range_end` and `--prefix` are mutually exclusive")
    key = os.fsencode(words[0])
    keys: bytes | KeyRange = key
    if parameters["prefix"]:
        keys = prefix(key)
    elif len(words) > 1:
        end = os.fsencode(words[1])
        keys = KeyRange(key, None) if end == b"\x00" else between(key, end)
    return _WatchArguments(
        keys,
        parameters["rev"],
        parameters["prev_kv"],
        parameters["progress_notify"],
        command or (),
    )


def _keys(words: Sequence[str], command: Sequence[str]) -> Sequence[str]:
    """Return the key arguments, falling back to the ETCDCTL_WATCH_* variables."""
    key, end = (os.environ.get(f"ETCDCTL_WATCH_{name}", "") for name in ("KEY", "RANGE_END"))
    if end and not key:
        text = f"ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={quoted(end)}"
        raise Stop(Exit.BAD_ARGS, text)
    named = words[: len(words) - len(command)]
    return named or [word for word in (key, end) if word]


def _interactive(session: Session) -> None:
    """Read `watch` and `progress` commands from stdin. The watches run concurrently."""
    streams: list[Watch] = []
    with session.waiting_client() as client:
        for line in filter(None, input_lines()):
            text = line.decode(errors="surrogateescape").strip()
            match split(text):
                case []:
                    _print_error(f"Invalid command: {text} (watch and progress supported)")
                case ["progress", *_]:
                    for stream in streams:
                        stream.request_progress()
                case ["watch", *arguments]:
                    if (request := _from_line(text, arguments)) is not None:
                        with _reporting_cancellation(session):
                            stream = request.opened(client).__enter__()
                            streams.append(stream)
                            threading.Thread(
                                target=_follow_in_thread,
                                args=(session, stream, request.command),
                                daemon=True,
                            ).start()
                case _:
                    _print_error(f"Invalid command {text} (only support watch)")
        for stream in streams:
            stream.close()
    raise Stop(Exit.INVALID_INPUT, "error reading watch request line: EOF")


def _from_line(line: str, arguments: Sequence[str]) -> _WatchArguments | None:
    """Parse an interactive `watch` line. If it is invalid, print why and return None."""
    try:
        context = watch.make_context("watch", list(arguments), help_option_names=[])
        if context.params["words"] or os.environ.get("ETCDCTL_WATCH_KEY"):
            return _wanted(context)
        _print_error(f"Invalid command {line} (command type or key is not provided)")
    except (click.UsageError, Stop) as error:
        _print_error(f"Invalid command {line} ({error})")
    return None


def _print_error(line: str) -> None:
    click.echo(line, err=True)


@contextmanager
def _reporting_cancellation(session: Session) -> Iterator[None]:
    """Report a watch that the server rejected or canceled. A failed login propagates.

    Machine-readable formats also get a final response with the compaction revision.
    """
    try:
        yield
    except AuthenticationFailed:
        raise
    except (RpcError, WatchCanceled) as error:
        reason = error.message if isinstance(error, RpcError) else error.reason
        _print_error(f"watch was canceled ({reason})")
        session.show(_refusal(error.compact_revision if isinstance(error, Compacted) else 0))


def _follow_in_thread(session: Session, stream: "Watch", command: Sequence[str]) -> None:
    """Run `_follow` as a thread whose watch can end without affecting the others."""
    try:
        with _reporting_cancellation(session):
            _follow(session, stream, command)
    except (_CommandFailed, AuthenticationFailed) as failure:
        _print_error(f"Error: {failure.message}")
        if isinstance(failure, _CommandFailed):
            os._exit(failure.code)  # as in etcdctl, a failing command exits the process


def _follow(session: Session, stream: "Watch", command: Sequence[str]) -> None:
    """Print a watch's events, and run the command for each."""
    for batch in stream.batches():
        if not batch.events and session.settings.write_out == "simple":
            write(f"progress notify: {batch.revision}")
            sys.stdout.flush()
            continue
        session.show(_response(batch))
        for event in batch.events if command else ():
            _execute(event, batch.revision, command)


class _CommandFailed(Stop):
    """The command for an event could not be started, or failed."""


def _execute(event: "Event", revision: int, command: Sequence[str]) -> None:
    kind = "DELETE" if event.is_delete else "PUT"
    environment = {
        **os.environ,
        "ETCD_WATCH_REVISION": str(revision),
        "ETCD_WATCH_EVENT_TYPE": quoted(kind),
        "ETCD_WATCH_KEY": quoted(event.kv.key),
        "ETCD_WATCH_VALUE": quoted(event.kv.value),
    }
    try:
        code = subprocess.run(command, env=environment, check=False).returncode
        why = f"exit status {code}" if code else ""
    except OSError as error:
        why = str(error.strerror)
    if why:
        listed = " ".join(map(quoted, command))
        raise _CommandFailed(Exit.ERROR, f"command [{listed}] error ({why})")


def _refusal(compact_revision: int) -> "rpc_pb2.WatchResponse":
    from kvstore.wire.pb import rpc_pb2

    return rpc_pb2.WatchResponse(canceled=True, compact_revision=compact_revision)


def _response(batch: "WatchBatch") -> "rpc_pb2.WatchResponse":
    """Rebuild the printed fields of the WatchResponse that a batch came from."""
    from kvstore.wire.pb import kv_pb2, rpc_pb2

    def key_value(kv: object) -> kv_pb2.KeyValue | None:
        return None if kv is None else kv_pb2.KeyValue(**asdict(kv))  # type: ignore[call-overload]

    return rpc_pb2.WatchResponse(
        header=rpc_pb2.ResponseHeader(**asdict(batch.header)),
        events=[
            kv_pb2.Event(
                type=kv_pb2.Event.DELETE if event.is_delete else kv_pb2.Event.PUT,
                kv=key_value(event.kv),
                prev_kv=key_value(event.previous),
            )
            for event in batch.events
        ],
    )
