"""Sums up a history by round, and formats the rounds as a table."""

import itertools
import statistics
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kvstore_bench.failover.history import History
from kvstore_bench.report import markdown, number_text

_LATE_S = 2.0


class Round(NamedTuple):
    """One occurrence of an event, and the recovery from it."""

    began_at: float
    healed_at: float
    ended_at: float
    terms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """What one kind of client noticed in one round."""

    event: str
    client: str
    server: str
    pause_ms: float
    """The longest time in which one client got no write acknowledged."""
    late_write_ms: float | None
    """The median of the writes that were sent in the fault's last two seconds, if any."""
    requests: int
    errors: dict[str, int]
    lost_leases: int
    terms: int


def row_of(history: History, span: Round, *, event: str, client: str, server: str) -> Row:
    """Sum up the requests that ended during a round."""
    began_at, healed_at, ended_at, terms = span
    requests = [request for request in history.requests if began_at <= request.ended_at < ended_at]
    acknowledged = {request.client: [began_at, ended_at] for request in history.requests}
    for request in requests:
        if request.key and not request.error:
            acknowledged[request.client].append(request.ended_at)
    pauses_s = [
        later - earlier
        for times in acknowledged.values()
        for earlier, later in itertools.pairwise(sorted(times))
    ]
    late_s = [
        request.ended_at - request.sent_at
        for request in history.requests
        if request.key and healed_at - _LATE_S <= request.sent_at < healed_at
    ]
    return Row(
        event=event,
        client=client,
        server=server,
        pause_ms=1000 * max(pauses_s),
        late_write_ms=1000 * statistics.median(late_s) if late_s else None,
        requests=len(requests),
        errors=dict(Counter(request.error for request in requests if request.error)),
        lost_leases=sum(began_at <= at < ended_at for at in history.lost_leases),
        terms=terms,
    )


def text(rows: Sequence[Row]) -> str:
    """Format a line for each event, server and client. Counts are totals of all rounds."""
    groups: dict[tuple[str, str, str], list[Row]] = defaultdict(list)
    for row in rows:
        groups[row.event, row.server, row.client].append(row)
    columns = ["event", "server", "client", "rounds", "median pause, ms", "worst pause, ms"]
    columns += ["late write, ms", "requests", "errors", "lost leases", "terms"]
    return markdown(columns, [[*names, *_cells(rounds)] for names, rounds in groups.items()])


def _cells(rounds: Sequence[Row]) -> list[str]:
    pauses = [row.pause_ms for row in rounds]
    late = [row.late_write_ms for row in rounds if row.late_write_ms is not None]
    return [
        str(len(rounds)),
        number_text(statistics.median(pauses)),
        number_text(max(pauses)),
        number_text(statistics.median(late)) if late else "none",
        str(sum(row.requests for row in rounds)),
        str(sum(sum(row.errors.values()) for row in rounds)),
        str(sum(row.lost_leases for row in rounds)),
        str(sum(row.terms for row in rounds)),
    ]
