"""`kvstore top`: a live view of the status and request rates of a cluster's members."""

import contextlib
import select
import sys
import termios
import tty
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import click

from kvstore.base.clock import SystemClock
from kvstore.ctl.connecting import click_error, connection_options, session_of
from kvstore.ctl.failure import Stop
from kvstore.ctl.output.terminal import format_table, live_display
from kvstore.ctl.session import Session, metrics_of

if TYPE_CHECKING:
    from kvstore.client.direct_connection import DirectConnection

_MIB = 1024 * 1024
_TIMEOUT_S = 2.0
_RATES = {
    "PUT/s": "etcd_mvcc_put_total",
    "GET/s": "etcd_mvcc_range_total",
    "TXN/s": "etcd_mvcc_txn_total",
    "DEL/s": "etcd_mvcc_delete_total",
}
_WATCHERS = "etcd_debugging_mvcc_watcher_total"
TITLES = ("MEMBER", "ENDPOINT", "ROLE", "REVISION", "LAG", *_RATES, "WATCHERS", "SPACE", "NOTE")


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """One sample of a member's status and metrics."""

    endpoint: str
    at: float
    name: str = ""
    role: str = "away"
    revision: int = 0
    applied_index: int = 0
    size_bytes: int = 0
    note: str = ""
    metrics: Mapping[str, float] = field(default_factory=dict)


def rows(before: Sequence[Sample], now: Sequence[Sample]) -> list[tuple[str, ...]]:
    """Return the table's rows, with rates computed between the two samples."""
    earlier = {sample.endpoint: sample for sample in before}
    newest = max((sample.applied_index for sample in now), default=0)
    return [_row(earlier.get(sample.endpoint), sample, newest) for sample in now]


def _row(before: Sample | None, sample: Sample, newest: int) -> tuple[str, ...]:
    if sample.role == "away":
        unknown = [""] * (len(TITLES) - 4)
        return (sample.name, sample.endpoint, sample.role, *unknown, sample.note)
    watchers = sample.metrics.get(_WATCHERS)
    return (
        sample.name,
        sample.endpoint,
        sample.role,
        str(sample.revision),
        str(newest - sample.applied_index),
        *(_rate(before, sample, metric) for metric in _RATES.values()),
        "-" if watchers is None else str(int(watchers)),
        f"{sample.size_bytes / _MIB:.1f} MiB",
        sample.note,
    )


def _rate(before: Sample | None, sample: Sample, metric: str) -> str:
    if before is None or metric not in sample.metrics or metric not in before.metrics:
        return "-"
    more = max(sample.metrics[metric] - before.metrics[metric], 0)  # a restart resets counters
    return f"{more / max(sample.at - before.at, 0.001):.0f}"


class _Cluster:
    """Samples all members concurrently."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._clock = SystemClock()
        self._names: dict[str, str] = {}
        """Member names by endpoint."""
        self._any = session.connection()
        self._connections: dict[str, DirectConnection] = {}
        """One connection per endpoint, so that each logs in only once."""

    def sample_members(self) -> list[Sample]:
        self._find_members()
        with ThreadPoolExecutor(max_workers=len(self._names)) as pool:
            return list(pool.map(self._probe, self._names))

    def _find_members(self) -> None:
        from kvstore.client import calls

        try:
            found = self._session.exchange_over(self._any, calls.member_list(linearizable=False))
        except Stop:
            if not self._names:
                raise
            return  # keep showing the known members, as unreachable
        self._names = {
            member.clientURLs[0] if member.clientURLs else f"{member.ID:x}": member.name
            for member in found.members
        }

    def _probe(self, endpoint: str) -> Sample:
        from kvstore.base.errors import RpcError
        from kvstore.client import calls

        name = self._names[endpoint]
        if ":" not in endpoint:
            return Sample(endpoint=endpoint, at=0, name=name, note="has not started")
        try:
            if endpoint not in self._connections:
                self._connections[endpoint] = self._session.connection(endpoint)
            status = self._connections[endpoint].exchange(calls.status(), _TIMEOUT_S)
        except RpcError as error:
            return Sample(
                endpoint=endpoint, at=0, name=name, note=error.message.rpartition(": ")[2]
            )
        metrics: dict[str, float] = {}
        with contextlib.suppress(OSError, ValueError):  # metrics may be on another port
            metrics = metrics_of(self._session.settings, endpoint, _TIMEOUT_S)
        role = "learner" if status.isLearner else "follower"
        return Sample(
            endpoint=endpoint,
            at=self._clock.monotonic(),
            name=name,
            role="leader" if status.leader == status.header.member_id else role,
            revision=status.header.revision,
            applied_index=status.raftAppliedIndex,
            size_bytes=status.dbSizeInUse,
            note="; ".join(status.errors),
            metrics=metrics,
        )


@connection_options
@click.command(epilog="Example: `kvstore top --interval 5`")
@click.option(
    "--interval", "interval_s", type=click.FloatRange(0.2, 3600), default=1.0, show_default=True,
    help="Refresh interval in seconds.",
)  # fmt: skip
def top(interval_s: float, **flags: str | None) -> None:
    """Monitor the members' status, request rates and watchers. Press q to quit.

    If the output is not a terminal, print one table after one interval and exit.
    """
    session = session_of(flags)
    cluster = _Cluster(session)
    try:
        before = cluster.sample_members()
        if not sys.stdout.isatty():
            _pause(interval_s)
            for row in [TITLES, *rows(before, cluster.sample_members())]:
                click.echo("\t".join(row))
            return
        with _cbreak_mode(), live_display(full_screen=True) as draw:
            draw(_table(before, before))
            while not _pause(interval_s):
                now = cluster.sample_members()
                draw(_table(before, now))
                before = now
    except Stop as stop:
        raise click_error(stop) from stop
    except KeyboardInterrupt:
        return


def _table(before: Sequence[Sample], now: Sequence[Sample]) -> str:
    colors = [{"leader": "green", "away": "red"}.get(sample.role, "") for sample in now]
    table = format_table(TITLES, rows(before, now), colors, right_aligned=TITLES[3:-1], fit=True)
    return f"{table}\npress q to quit"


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


def _pause(seconds: float) -> bool:
    """Wait for `seconds` or a key press; return whether the user wants to quit."""
    if not sys.stdin.isatty():
        select.select([], [], [], seconds)
        return False
    ready, _, _ = select.select([sys.stdin], [], [], seconds)
    return bool(ready) and sys.stdin.read(1) in {"q", "Q", "\x04", ""}
