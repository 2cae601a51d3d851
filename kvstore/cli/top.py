"""`kvstore top`: a live view of the status and request rates of a cluster's members."""

import contextlib
import shutil
import sys
import threading
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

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
from kvstore.ctl.commands.top import show_clients
from kvstore.ctl.connecting import click_error, connection_options, session_of
from kvstore.ctl.failure import Stop
from kvstore.ctl.output.keyboard import QUIT, cbreak_mode, pressed_keys, started
from kvstore.ctl.output.terminal import live_display, visible
from kvstore.ctl.session import Session, metrics_of

if TYPE_CHECKING:
    from kvstore.client.sync_connection import Connection

_TIMEOUT_S: Final = 2.0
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
        probes = [started(partial(self._probe, endpoint)) for endpoint in self._names]
        return [probe.result() for probe in probes]

    def _find_members(self) -> None:
        from kvstore.client import calls

        call = calls.member_list(linearizable=False)
        if not self._names:
            reply = self._session.exchange_over(self._any, call)
        else:
            try:
                reply = self._any.exchange(call, _TIMEOUT_S)
            except RpcError:
                return  # keep the known members, whose probes will show the cause
        self._names = {
            member.clientURLs[0] if member.clientURLs else f"{member.ID:x}": member.name
            for member in sorted(reply.members, key=lambda member: member.name)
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


@connection_options
@click.command(epilog="Example: `kvstore top --interval 5`")
@click.option(
    "--interval", "interval_s", type=click.FloatRange(0.2, 3600), default=1.0, show_default=True,
    help="Refresh interval in seconds.",
)  # fmt: skip
@click.option("--clients", is_flag=True, help="Show which clients cause the load instead.")
def top(interval_s: float, *, clients: bool = False, **flags: str | None) -> None:
    """Monitor the members' status, request rates and watchers. Press ? for help, and q to quit.

    If the output is not a terminal, print one table after one interval and exit.
    With --clients, this is the view of `kvstorectl top --clients`.
    """
    try:
        if clients:
            session = session_of(flags)
            show_clients(session, shows_connections=False, is_once=False, interval_s=interval_s)
            return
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
    pending = started(next_samples)
    with cbreak_mode(), live_display(full_screen=True) as draw:
        while True:
            if pending.done() and not view.is_paused:
                view.add(pending.result())
                pending = started(next_samples)
            if (screen := view.screen(*shutil.get_terminal_size())) != drawn:
                draw(screen)
                drawn = screen
            for key in pressed_keys():
                if key in QUIT:
                    return
                view.press(key)
