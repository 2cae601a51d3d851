"""`kvstore top`: a live view of the status and request rates of a cluster's members."""

import contextlib
import os
import select
import shutil
import sys
import termios
import threading
import tty
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import TYPE_CHECKING, Final, TypeVar

import click

from kvstore.base.clock import SystemClock
from kvstore.base.errors import (
    AuthenticationFailed,
    InvalidAuthToken,
    PermissionDenied,
    RequestRefused,
    RpcError,
    UserNameEmpty,
)
from kvstore.cli.top_view import TITLES, Sample, View, rows
from kvstore.ctl.connecting import click_error, connection_options, session_of
from kvstore.ctl.failure import Stop
from kvstore.ctl.output.terminal import live_display, visible
from kvstore.ctl.session import Session, metrics_of

if TYPE_CHECKING:
    from kvstore.client.sync_connection import Connection

Result = TypeVar("Result")

_TIMEOUT_S: Final = 2.0
_POLL_S: Final = 0.1
"""How soon the screen shows new samples, or follows a change of the terminal's size."""
_QUIT: Final = frozenset("qQ\x04")
_REFUSALS: Final = {
    UserNameEmpty.message: "login required for the full status: pass --user NAME",
    AuthenticationFailed.message: "login failed: check --user and its password",
    InvalidAuthToken.message: "login failed: the token is invalid or has expired",
    PermissionDenied.message: "this user may not read the full status",
}


class _Cluster:
    """Samples all members concurrently."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._clock = SystemClock()
        self._names: dict[str, str] = {}
        """Member names by endpoint."""
        self._any = session.connection()
        self._connections: dict[str, Connection] = {}
        """One connection per endpoint, so that each logs in only once."""

    def close(self) -> None:
        for connection in (self._any, *self._connections.values()):
            connection.close()

    def sample_members(self) -> list[Sample]:
        self._find_members()
        for removed in self._connections.keys() - self._names.keys():
            self._connections.pop(removed).close()
        probes = [_started(partial(self._probe, endpoint)) for endpoint in self._names]
        return [probe.result() for probe in probes]

    def _find_members(self) -> None:
        from kvstore.client import calls

        call = calls.member_list(linearizable=False)
        if not self._names:
            found = self._session.exchange_over(self._any, call)
        else:
            try:
                found = self._any.exchange(call, _TIMEOUT_S)
            except RpcError:
                return  # keep the known members, whose probes will show the cause
        self._names = {
            member.clientURLs[0] if member.clientURLs else f"{member.ID:x}": member.name
            for member in sorted(found.members, key=lambda member: member.name)
        }

    def _probe(self, endpoint: str) -> Sample:
        from kvstore.client import calls

        sample = partial(
            Sample, endpoint=_printable(endpoint), name=_printable(self._names[endpoint])
        )
        if ":" not in endpoint:
            return sample(at=0, note="has not started")
        try:
            if endpoint not in self._connections:
                self._connections[endpoint] = self._session.connection(endpoint)
            status = self._connections[endpoint].exchange(calls.status(), _TIMEOUT_S)
        except RequestRefused as refusal:
            # The member is up, and its metrics need no login.
            metrics = self._metrics(endpoint)
            revision = metrics.get("etcd_debugging_mvcc_current_revision")
            size_bytes = metrics.get("etcd_mvcc_db_total_size_in_use_in_bytes")
            return sample(
                at=self._clock.monotonic(),
                role=_role_in(metrics),
                revision=None if revision is None else int(revision),
                size_bytes=None if size_bytes is None else int(size_bytes),
                note=_REFUSALS.get(refusal.message) or _printable(refusal.message),
                metrics=metrics,
            )
        except RpcError as error:
            return sample(at=0, note=_printable(error.message.rpartition(": ")[2]))
        metrics = self._metrics(endpoint)
        role = _role(is_learner=status.isLearner, is_replica=status.isReadReplica)
        return sample(
            at=self._clock.monotonic(),
            role="leader" if status.leader == status.header.member_id else role,
            revision=status.header.revision,
            applied_index=status.raftAppliedIndex,
            size_bytes=status.dbSizeInUse,
            note=_printable("; ".join(status.errors)),
            metrics=metrics,
        )

    def _metrics(self, endpoint: str) -> dict[str, float]:
        try:
            return metrics_of(self._session.settings, endpoint, _TIMEOUT_S)
        except (OSError, ValueError):  # they may be on another port
            return {}


def _role_in(metrics: dict[str, float]) -> str:
    if "etcd_server_is_leader" not in metrics:
        return "unknown"
    if metrics["etcd_server_is_leader"]:
        return "leader"
    return _role(
        is_learner=bool(metrics.get("etcd_server_is_learner")),
        is_replica=bool(metrics.get("kvstore_server_is_read_replica")),
    )


def _role(*, is_learner: bool, is_replica: bool) -> str:
    if is_replica:
        return "replica"
    return "learner" if is_learner else "follower"


def _printable(text: str) -> str:
    return visible(text.encode())


def _started(function: Callable[[], Result]) -> Future[Result]:
    """Run `function` in a daemon thread. An executor would make `q` wait for a frozen member."""
    future: Future[Result] = Future()

    def run() -> None:
        try:
            future.set_result(function())
        except Exception as error:  # raised again by `result`
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


@connection_options
@click.command(epilog="Example: `kvstore top --interval 5`")
@click.option(
    "--interval", "interval_s", type=click.FloatRange(0.2, 3600), default=1.0, show_default=True,
    help="Refresh interval in seconds.",
)  # fmt: skip
def top(interval_s: float, **flags: str | None) -> None:
    """Monitor the members' status, request rates and watchers. Press ? for help, and q to quit.

    If the output is not a terminal, print one table after one interval and exit.
    """
    try:
        with contextlib.closing(_Cluster(session_of(flags))) as cluster:
            first = cluster.sample_members()
            if sys.stdout.isatty():
                _monitor(cluster, first, interval_s)
                return
            threading.Event().wait(interval_s)
            for row in [TITLES, *rows(first, cluster.sample_members())]:
                click.echo("\t".join(row))
    except Stop as stop:
        raise click_error(stop) from stop
    except KeyboardInterrupt:
        return


def _monitor(cluster: _Cluster, first: Sequence[Sample], interval_s: float) -> None:
    """Draw until the user quits. Sampling runs in the background, so keys act immediately."""

    def next_samples() -> list[Sample]:
        threading.Event().wait(interval_s)
        return cluster.sample_members()

    view, drawn = View(), ""
    view.add(first)
    pending = _started(next_samples)
    with _cbreak_mode(), live_display(full_screen=True) as draw:
        while True:
            if pending.done() and not view.is_paused:
                view.add(pending.result())
                pending = _started(next_samples)
            if (screen := view.screen(*shutil.get_terminal_size())) != drawn:
                draw(screen)
                drawn = screen
            for key in _pressed_keys():
                if key in _QUIT:
                    return
                view.press(key)


@contextlib.contextmanager
def _cbreak_mode() -> Iterator[None]:
    """Put the terminal in cbreak mode: keys are read without Enter and are not echoed."""
    if not sys.stdin.isatty():
        yield
        return
    before = termios.tcgetattr(sys.stdin)
    tty.setcbreak(sys.stdin)
    try:
        yield
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)


def _pressed_keys() -> str:
    """Wait briefly for key presses, and return them. The end of the input reads as Ctrl-D."""
    ready, _, _ = select.select([sys.stdin] if sys.stdin.isatty() else [], [], [], _POLL_S)
    if not ready:
        return ""
    keys = os.read(sys.stdin.fileno(), 1024).decode(errors="replace") or "\x04"
    return keys.partition("\x1b")[0]  # function keys send sequences with letters such as Q and S
