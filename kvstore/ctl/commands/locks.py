"""The `lock` and `elect` commands. A lock or leadership is held while its lease is kept alive."""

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
from kvstore.ctl.framework import CommandRunner, GoCommand, get_session, integer_option
from kvstore.ctl.go_text import quoted
from kvstore.ctl.lock_queue import QueueEntry, leaders
from kvstore.ctl.session import FOREVER_S, Session
from kvstore.wire.pb import kv_pb2, rpc_pb2

if TYPE_CHECKING:
    from kvstore.client import Lease

_TTL_S = 10
_SESSION_TTL_S = 60
"""The lease TTL for an election, and for a lock whose `--ttl` is not positive."""
_KILLED = 255
"""etcdctl's exit code when the child command is killed by a signal."""
_POLL_S = 0.5
_EXIT_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_CANCELED = "context canceled"
"""etcdctl's error message for an interrupt."""

_Wakeup = Future[RangeResult] | None
"""The completed acquisition, or None for a signal."""


@click.command(
    cls=CommandRunner,
    help="Hold a distributed lock until interrupted, or while COMMAND runs",
    epilog="lock backup\nlock backup --ttl 30 -- ./backup.sh --all",
)
@click.argument("words", nargs=-1, metavar="NAME [[--] COMMAND [ARGUMENT]...]")
@integer_option("--ttl", f"TTL of the lock's lease, in seconds (default: {_TTL_S})", default=_TTL_S)
@click.pass_context
def lock(context: click.Context, words: tuple[str, ...], ttl: int) -> None:
    if not words:
        raise Stop(
            Exit.BAD_ARGS,
            "lock takes a lock name argument and an optional command to execute",
        )
    with _acquired(context, words[0], ttl if ttl > 0 else _SESSION_TTL_S) as entry:
        if words[1:]:
            _run(words[1:], entry.won)
        else:
            entry.show()
            entry.hold("session expired")


@click.command(
    cls=GoCommand,
    help="Campaign in a leader election, or observe it",
    epilog="elect primary node1\nelect primary --listen",
)
@click.argument("words", nargs=-1, metavar="NAME [PROPOSAL]")
@click.option("-l", "--listen", is_flag=True, help="Print each leader instead of campaigning")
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
        _observe(get_session(context), os.fsencode(words[0]))
        return
    with _acquired(context, words[0], _SESSION_TTL_S, os.fsencode(words[1])) as entry:
        entry.show()
        entry.hold("elect: session expired")


def _observe(session: Session, name: bytes) -> None:
    """Print the leader, and every change of leader."""
    _exit_on_signals(Exit.OK)
    with session.waiting_client() as client:
        for header, leader in leaders(client, name):
            session.show(_reply(header, leader, count=0))  # etcdctl leaves the count unset


@dataclass(frozen=True, slots=True)
class _HeldLock:
    """An acquired lock or leadership, held until its lease expires or is revoked."""

    running: Session
    won: RangeResult
    lease: "Lease"
    wakeups: "SimpleQueue[_Wakeup]"

    def show(self) -> None:
        self.running.show(_reply(self.won.header, self.won.kvs[0], count=1))

    def hold(self, lost: str) -> None:
        """Wait for a signal; fail with the message `lost` if the lease is lost first."""
        _next(self.wakeups, self.lease, lost)


@contextmanager
def _acquired(
    context: click.Context, name: str, ttl_s: int, value: bytes = b""
) -> Iterator[_HeldLock]:
    """Acquire the lock `name`. It is released after the block, when its lease is revoked."""
    session = get_session(context)
    _exit_on_signals(Exit.ERROR, f"Error: {_CANCELED}\n")
    with session.client() as client, client.lease(ttl_s) as lease, _queued_signals() as wakeups:
        # Wait on another thread, because a signal can interrupt grpcio while it starts a call.
        entry = QueueEntry(client.within(FOREVER_S), os.fsencode(name), lease.lease_id)
        won = ThreadPoolExecutor(1).submit(entry.wait, value)
        won.add_done_callback(wakeups.put)
        if _next(wakeups, lease, "session expired") is None:
            raise Stop(Exit.ERROR, _CANCELED)
        try:
            yield _HeldLock(session, won.result(), lease, wakeups)
        except LeaseNotFound:
            raise Stop(Exit.ERROR, "session expired") from None


def _next(wakeups: "SimpleQueue[_Wakeup]", lease: "Lease", lost: str) -> _Wakeup:
    """Wait for the next wakeup; fail with the message `lost` if the lease is lost first.

    It polls, because a signal that arrives just before a blocking wait would not interrupt it.
    """
    while True:
        with suppress(Empty):
            return wakeups.get(timeout=_POLL_S)
        if lease.is_lost:
            raise Stop(Exit.ERROR, lost)


def _exit_on_signals(code: int, error_message: str = "") -> None:
    """Exit immediately on a signal while nothing is held, since grpcio cannot be interrupted."""

    def end(_number: int, _frame: object) -> None:
        os.write(sys.stderr.fileno(), error_message.encode())
        os._exit(code)

    for number in _EXIT_SIGNALS:
        signal.signal(number, end)


@contextmanager
def _queued_signals() -> Iterator["SimpleQueue[_Wakeup]"]:
    """Yield a queue that receives None on a signal, so the lease can be revoked before exiting."""
    wakeups: SimpleQueue[_Wakeup] = SimpleQueue()  # the only queue that is signal-safe
    before = {
        number: signal.signal(number, lambda *_: wakeups.put(None)) for number in _EXIT_SIGNALS
    }
    try:
        yield wakeups
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _run(command: tuple[str, ...], won: RangeResult) -> None:
    """Run a command with the lock held, and propagate its exit code."""
    for number in _EXIT_SIGNALS:
        # The terminal also signals the child, which decides whether to exit.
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
    """Wrap a key in a RangeResponse, so that it prints as in `get`."""
    return rpc_pb2.RangeResponse(
        header=rpc_pb2.ResponseHeader(**asdict(header)),
        kvs=[kv_pb2.KeyValue(**asdict(key))],
        count=count,
    )
