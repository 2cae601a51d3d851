"""watch: one watch, or many under an interactive prompt."""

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
from kvstore.ctl.framework import GoCommand, after_dashes, integer_option, session
from kvstore.ctl.go_text import quoted
from kvstore.ctl.input_lines import input_lines
from kvstore.ctl.session import Session, write

if TYPE_CHECKING:
    from kvstore.client import Client, Event, Watch, WatchBatch
    from kvstore.wire.pb import rpc_pb2


@click.command(
    cls=GoCommand,
    help="Watches events stream on keys or prefixes",
    epilog="watch app/ --prefix\nwatch greeting -- ./reload.sh",
)
@click.argument("words", nargs=-1, metavar="[KEY [RANGE_END]] [-- COMMAND [ARGUMENT]...]")
@click.option("-i", "--interactive", is_flag=True, help="Interactive mode")
@click.option("--prefix", is_flag=True, help="Watch on a prefix if prefix is set")
@integer_option("--rev", "Revision to start watching")
@click.option("--prev-kv", is_flag=True, help="get the previous key-value pair")
@click.option("--progress-notify", is_flag=True, help="get periodic watch progress notification")
@click.pass_context
def watch(context: click.Context, /, **parameters: object) -> None:
    running = session(context)
    if parameters["interactive"]:
        _interactive(running)
        return
    wanted = _wanted(context)
    with (
        running.patient_client() as client,
        _ended_by_the_server(running),
        wanted.opened(client) as stream,
    ):
        _follow(running, stream, wanted.command)
    raise Stop(Exit.INTERRUPTED, "watch is canceled by the server")


@dataclass(frozen=True, slots=True)
class _Wanted:
    """The watch that a line asks for."""

    keys: bytes | KeyRange
    start_revision: int
    previous: bool
    progress_notify: bool
    command: Sequence[str]
    """To run for each event."""

    def opened(self, client: "Client") -> "Watch":
        return client.watch(
            self.keys,
            start_revision=self.start_revision,
            previous=self.previous,
            progress_notify=self.progress_notify,
        )


def _wanted(context: click.Context) -> _Wanted:
    from kvstore.client import between, prefix

    parameters = context.params
    command = after_dashes(context)
    if command is not None and not command:
        raise Stop(Exit.BAD_ARGS, "bad number of arguments (found separator --, but no commands)")
    words = _keys(parameters["words"], command or ())
    if not 1 <= len(words) <= 2:  # noqa: PLR2004 - a key, and perhaps an end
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
    return _Wanted(
        keys,
        parameters["rev"],
        parameters["prev_kv"],
        parameters["progress_notify"],
        command or (),
    )


def _keys(words: Sequence[str], command: Sequence[str]) -> Sequence[str]:
    """Return the words that are keys; without any, the environment names them."""
    key, end = (os.environ.get(f"ETCDCTL_WATCH_{name}", "") for name in ("KEY", "RANGE_END"))
    if end and not key:
        text = f"ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={quoted(end)}"
        raise Stop(Exit.BAD_ARGS, text)
    named = words[: len(words) - len(command)]
    return named or [word for word in (key, end) if word]


def _interactive(running: Session) -> None:
    """Open a watch for each line of the input that asks for one; they run beside each other."""
    streams: list[Watch] = []
    with running.patient_client() as client:
        for line in filter(None, input_lines()):
            text = line.decode(errors="surrogateescape").strip()
            match split(text):
                case []:
                    _say(f"Invalid command: {text} (watch and progress supported)")
                case ["progress", *_]:
                    for stream in streams:
                        stream.request_progress()
                case ["watch", *arguments]:
                    if (found := _from_line(text, arguments)) is not None:
                        with _ended_by_the_server(running):
                            stream = found.opened(client).__enter__()
                            streams.append(stream)
                            threading.Thread(
                                target=_follow_beside,
                                args=(running, stream, found.command),
                                daemon=True,
                            ).start()
                case _:
                    _say(f"Invalid command {text} (only support watch)")
        for stream in streams:
            stream.close()
    raise Stop(Exit.INVALID_INPUT, "error reading watch request line: EOF")


def _from_line(line: str, arguments: Sequence[str]) -> _Wanted | None:
    """Return the watch that a line asks for; None, after printing why, if it makes no sense."""
    try:
        context = watch.make_context("watch", list(arguments))
        if context.params["words"] or os.environ.get("ETCDCTL_WATCH_KEY"):
            return _wanted(context)
        _say(f"Invalid command {line} (command type or key is not provided)")
    except (click.UsageError, Stop) as error:
        _say(f"Invalid command {line} ({error})")
    return None


def _say(line: str) -> None:
    click.echo(line, err=True)


@contextmanager
def _ended_by_the_server(running: Session) -> Iterator[None]:
    """Report why the server refused or ended a watch; a failed login counts as no connection.

    Formats for programs also get a response, with the oldest revision that can still be watched.
    """
    try:
        yield
    except AuthenticationFailed:
        raise
    except (RpcError, WatchCanceled) as error:
        reason = error.message if isinstance(error, RpcError) else error.reason
        _say(f"watch was canceled ({reason})")
        running.show(_refusal(error.compact_revision if isinstance(error, Compacted) else 0))


def _follow_beside(running: Session, stream: "Watch", command: Sequence[str]) -> None:
    """Follow a watch in a thread of its own, whose end leaves the others alone."""
    try:
        with _ended_by_the_server(running):
            _follow(running, stream, command)
    except (_CommandFailed, AuthenticationFailed) as failure:
        _say(f"Error: {failure.message}")
        if isinstance(failure, _CommandFailed):
            os._exit(failure.code)  # as etcdctl: a command that fails ends the program


def _follow(running: Session, stream: "Watch", command: Sequence[str]) -> None:
    """Print what a watch brings, and run the command for each event."""
    for batch in stream.batches():
        if not batch.events and running.settings.write_out == "simple":
            write(f"progress notify: {batch.revision}")
            sys.stdout.flush()
            continue
        running.show(_response(batch))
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
    """Return the message that a batch came from, as far as it is printed."""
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
