"""lock and elect: a lock or a leadership lasts as long as its lease, which is kept alive."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING

import click

from kvstore.base.errors import LeaseNotFound
from kvstore.client.values import Header, KeyValue, RangeResult
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import CommandRunner, GoCommand, integer_option, session
from kvstore.ctl.go_text import quoted
from kvstore.ctl.lock_queue import Turn, leaders
from kvstore.ctl.session import FOREVER_S, Session
from kvstore.wire.pb import kv_pb2, rpc_pb2

if TYPE_CHECKING:
    from kvstore.client import Lease

_TTL_S = 10
_SESSION_TTL_S = 60
"""The lease of an election, and of a lock without `--ttl`."""
_KILLED = 255
"""etcdctl's exit code for a command that a signal ended."""
_POLL_S = 0.5
_ENDING = (signal.SIGINT, signal.SIGTERM)
_CANCELED = "context canceled"
"""etcdctl's words for an interrupt."""

_News = Future[RangeResult] | None
"""The end of our waiting, or a signal."""


@click.command(
    cls=CommandRunner,
    help="Acquires a named lock",
    epilog="lock backup\nlock backup --ttl 30 -- ./backup.sh --all",
)
@click.argument("words", nargs=-1, metavar="NAME [[--] COMMAND [ARGUMENT]...]")
@integer_option("--ttl", "timeout for session", default=_TTL_S)
@click.pass_context
def lock(context: click.Context, words: tuple[str, ...], ttl: int) -> None:
    if not words:
        raise Stop(
            Exit.BAD_ARGS,
            "lock takes a lock name argument and an optional command to execute",
        )
    with _turn(context, words[0], ttl if ttl > 0 else _SESSION_TTL_S) as turn:
        if words[1:]:
            _run(words[1:], turn.won)
        else:
            turn.show()
            turn.hold("session expired")


@click.command(
    cls=GoCommand,
    help="Observes and participates in leader election",
    epilog="elect primary node1\nelect primary --listen",
)
@click.argument("words", nargs=-1, metavar="NAME [PROPOSAL]")
@click.option("-l", "--listen", is_flag=True, help="observation mode")
@click.pass_context
def elect(context: click.Context, words: tuple[str, ...], *, listen: bool) -> None:
    if len(words) not in (1, 2):
        raise Stop(
            Exit.BAD_ARGS,
            "elect takes one election name argument and an optional proposal argument",
        )
    if len(words) == 1 and not listen:
        raise Stop(Exit.BAD_ARGS, "no proposal argument but -l not set")
    if len(words) > 1 and listen:
        raise Stop(Exit.BAD_ARGS, "proposal given but -l is set")
    if listen:
        _observe(session(context), os.fsencode(words[0]))
        return
    with _turn(context, words[0], _SESSION_TTL_S, os.fsencode(words[1])) as turn:
        turn.show()
        turn.hold("elect: session expired")


def _observe(running: Session, name: bytes) -> None:
    """Print who leads, whenever that changes."""
    _end_on_signals(Exit.OK)
    with running.patient_client() as client:
        for header, leader in leaders(client, name):
            running.show(_reply(header, leader, count=0))  # as etcdctl, which did not count


@dataclass(frozen=True, slots=True)
class _Held:
    """A lock or a leadership that we hold until its lease ends."""

    running: Session
    won: RangeResult
    lease: "Lease"
    news: "SimpleQueue[_News]"

    def show(self) -> None:
        self.running.show(_reply(self.won.header, self.won.kvs[0], count=1))

    def hold(self, lost: str) -> None:
        """Wait for a signal."""
        _next(self.news, self.lease, lost)


@contextmanager
def _turn(context: click.Context, name: str, ttl_s: int, value: bytes = b"") -> Iterator[_Held]:
    """Wait for our turn under a name; it ends with the block, since its lease does."""
    running = session(context)
    _end_on_signals(Exit.ERROR, f"Error: {_CANCELED}\n")
    with running.client() as client, client.lease(ttl_s) as lease, _noted_signals() as news:
        # In another thread, since an interrupt can leave a call of grpcio half begun.
        turn = Turn(client.within(FOREVER_S), os.fsencode(name), lease.lease_id)
        won = ThreadPoolExecutor(1).submit(turn.wait, value)
        won.add_done_callback(news.put)
        if _next(news, lease, "session expired") is None:
            raise Stop(Exit.ERROR, _CANCELED)
        try:
            yield _Held(running, won.result(), lease, news)
        except LeaseNotFound:
            raise Stop(Exit.ERROR, "session expired") from None


def _next(news: "SimpleQueue[_News]", lease: "Lease", lost: str) -> _News:
    """Wait for news, or until the lease is lost.

    It waits for short times, since a signal that comes just before a wait does not end it.
    """
    while True:
        with suppress(Empty):
            return news.get(timeout=_POLL_S)
        if lease.is_lost:
            raise Stop(Exit.ERROR, lost)


def _end_on_signals(code: int, complaint: str = "") -> None:
    """Let signals end the process at once while it holds nothing; grpcio cannot be interrupted."""

    def end(_number: int, _frame: object) -> None:
        os.write(sys.stderr.fileno(), complaint.encode())
        os._exit(code)

    for number in _ENDING:
        signal.signal(number, end)


@contextmanager
def _noted_signals() -> Iterator["SimpleQueue[_News]"]:
    """Yield a queue to which signals add None, so that the lease can be revoked first."""
    news: SimpleQueue[_News] = SimpleQueue()  # the one kind that a signal's handler may add to
    before = {number: signal.signal(number, lambda *_: news.put(None)) for number in _ENDING}
    try:
        yield news
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _run(command: tuple[str, ...], won: RangeResult) -> None:
    """Run a command to its end; end with its exit code."""
    for number in _ENDING:
        # A terminal also sends its signals to the command, which decides when it ends.
        signal.signal(number, lambda _number, _frame: None)
    environment = {
        "ETCD_LOCK_KEY": os.fsdecode(won.kvs[0].key),
        "ETCD_LOCK_REV": str(won.header.revision),
        **os.environ,
    }
    try:
        code = subprocess.run(command, env=environment, check=False).returncode
    except OSError as error:
        raise Stop(Exit.ERROR, f"exec: {quoted(command[0])}: {error.strerror}") from error
    if code < 0:
        raise Stop(_KILLED, f"signal: {signal.strsignal(-code)}".lower())
    if code:
        raise Stop(code, f"exit status {code}")


def _reply(header: Header, key: KeyValue, *, count: int) -> rpc_pb2.RangeResponse:
    """Return a key in the form in which `get` prints it."""
    return rpc_pb2.RangeResponse(
        header=rpc_pb2.ResponseHeader(**asdict(header)),
        kvs=[kv_pb2.KeyValue(**asdict(key))],
        count=count,
    )
