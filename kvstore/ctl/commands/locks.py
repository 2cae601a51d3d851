"""The `lock` and `elect` commands. A lock or leadership is held while its lease is kept alive."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from enum import Enum
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING

import click

from kvstore.client.recipes.lock_errors import LockLost
from kvstore.client.values import Header, KeyValue
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import CommandRunner, GoCommand, get_session, integer_option
from kvstore.ctl.go_text import quoted
from kvstore.ctl.session import Session
from kvstore.wire.pb import kv_pb2, rpc_pb2

if TYPE_CHECKING:
    from kvstore.client.recipes.sync_lock import Holder

_TTL_S = 10
_SESSION_TTL_S = 60
"""The lease TTL for an election, and for a lock whose `--ttl` is not positive."""
_KILLED = 255
"""etcdctl's exit code when the child command is killed by a signal."""
_POLL_S = 0.5
_EXIT_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_CANCELED = "context canceled"
"""etcdctl's error message for an interrupt."""

_EXPIRED = "session expired"


class _Wakeup(Enum):
    DONE = 1
    """The acquisition has succeeded or failed."""
    LOST = 2
    SIGNAL = 3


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
    session = get_session(context)
    with _acquired(session, words[0], ttl if ttl > 0 else _SESSION_TTL_S, None) as held:
        if words[1:]:
            _run(words[1:], held)
        else:
            held.show_and_hold(session, _EXPIRED)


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
    session = get_session(context)
    if listen:
        _observe(session, os.fsencode(words[0]))
        return
    with _acquired(session, words[0], _SESSION_TTL_S, os.fsencode(words[1])) as held:
        held.show_and_hold(session, f"elect: {_EXPIRED}")


def _observe(session: Session, name: bytes) -> None:
    """Print the leader, and every change of leader."""
    from kvstore.client.recipes.sync_election import leaders

    _exit_on_signals(Exit.OK)
    with session.waiting_client() as client:
        for header, leader in leaders(client, name):
            session.show(_reply(header, leader, count=0))  # etcdctl leaves the count unset


@dataclass(frozen=True, slots=True)
class _Held:
    """An acquired lock or leadership."""

    header: Header
    entry: KeyValue
    wakeups: "SimpleQueue[_Wakeup]"

    def show_and_hold(self, session: Session, lost: str) -> None:
        """Print the key and wait for a signal; fail with the message `lost` if it is lost first."""
        session.show(_reply(self.header, self.entry, count=1))
        if _next(self.wakeups) is _Wakeup.LOST:
            raise Stop(Exit.ERROR, lost)


@contextmanager
def _acquired(session: Session, name: str, ttl_s: int, proposal: bytes | None) -> Iterator[_Held]:
    """Hold the lock `name` during the block, or with a `proposal`, lead the election."""
    _exit_on_signals(Exit.ERROR, f"Error: {_CANCELED}\n")
    with session.client() as client, _queued_signals() as wakeups, ExitStack() as stack:
        lost = partial(wakeups.put, _Wakeup.LOST)
        holder: Holder
        if proposal is None:
            holder = mutex = client.lock(os.fsencode(name), ttl=ttl_s, on_lost=lost)
            acquire: Callable[[], object] = mutex.acquire
        else:
            holder = election = client.election(os.fsencode(name), ttl=ttl_s, on_lost=lost)
            acquire = partial(election.campaign, proposal)
        stack.enter_context(_reporting_loss())
        stack.push(holder)
        _wait(acquire, holder, wakeups)
        result = client.range(holder.key)
        if not result.kvs:
            raise Stop(Exit.ERROR, _EXPIRED)
        # etcdctl prints an empty value for a lock, where ours has a mark for other waiters.
        yield _Held(result.header, replace(result.kvs[0], value=proposal or b""), wakeups)


@contextmanager
def _reporting_loss() -> Iterator[None]:
    try:
        yield
    except LockLost as error:
        raise Stop(Exit.ERROR, _EXPIRED) from error


def _wait(acquire: Callable[[], object], holder: "Holder", wakeups: "SimpleQueue[_Wakeup]") -> None:
    """Run `acquire` on another thread, so that a signal never interrupts a request."""
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(acquire)
        done.add_done_callback(lambda _: wakeups.put(_Wakeup.DONE))
        if (wakeup := _next(wakeups)) is _Wakeup.SIGNAL:
            _exit_on_signals(Exit.ERROR, f"Error: {_CANCELED}\n")  # a second one does not wait
            while not done.done():
                holder.cancel()  # repeated, because the wait may not have begun
                wait([done], _POLL_S)
            raise Stop(Exit.ERROR, _CANCELED)
        done.result()
        if wakeup is _Wakeup.LOST:
            raise Stop(Exit.ERROR, _EXPIRED)


def _next(wakeups: "SimpleQueue[_Wakeup]") -> _Wakeup:
    """Wait for the next wakeup.

    It polls, because a signal that arrives just before a blocking wait would not interrupt it.
    """
    while True:
        with suppress(Empty):
            return wakeups.get(timeout=_POLL_S)


def _exit_on_signals(code: int, error_message: str = "") -> None:
    """Exit immediately on a signal while nothing is held."""

    def end(_number: int, _frame: object) -> None:
        os.write(sys.stderr.fileno(), error_message.encode())
        os._exit(code)

    for number in _EXIT_SIGNALS:
        signal.signal(number, end)


@contextmanager
def _queued_signals() -> Iterator["SimpleQueue[_Wakeup]"]:
    """Yield a queue that receives signals, so the lease can be revoked before exiting."""
    wakeups: SimpleQueue[_Wakeup] = SimpleQueue()  # the only queue that is signal-safe
    before = {
        number: signal.signal(number, lambda *_: wakeups.put(_Wakeup.SIGNAL))
        for number in _EXIT_SIGNALS
    }
    try:
        yield wakeups
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _run(command: tuple[str, ...], held: _Held) -> None:
    """Run a command with the lock held, and propagate its exit code."""
    for number in _EXIT_SIGNALS:
        # The terminal also signals the child, which decides whether to exit.
        signal.signal(number, lambda _number, _frame: None)
    environment = {
        "ETCD_LOCK_KEY": os.fsdecode(held.entry.key),
        "ETCD_LOCK_REV": str(held.header.revision),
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
