"""What clients saw of a fault, and what is expected of that."""

from collections.abc import Callable
from itertools import pairwise
from typing import Any, NamedTuple

OUTAGE_S_MAX = 6
"""Half of a fault: room for an election that splits, but not for waiting until the fault ends."""


class Outcome(NamedTuple):
    """The figures of one store in one scenario."""

    outage_s: float
    """The longest time without a successful put."""
    failed_puts: int
    failed_reads: int
    elections: int
    events: int
    watch_gaps: int
    problems: list[str]
    """What the scenario itself has found wrong."""

    @classmethod
    def of(cls, probe: dict[str, Any], elections: int, problems: list[str]) -> "Outcome":
        """Sum up the result of the driver's probe."""
        puts, reads = probe["puts"], probe["reads"]
        successes = [put["end"] for put in puts if not put["error"]]
        moments = sorted([0.0, *successes, max(put["start"] for put in puts)])
        return cls(
            outage_s=round(max(later - earlier for earlier, later in pairwise(moments)), 1),
            failed_puts=len(puts) - len(successes),
            failed_reads=sum(bool(read["error"]) for read in reads),
            elections=elections,
            events=probe["events"],
            watch_gaps=probe["watch_gaps"],
            problems=problems,
        )


Expectation = Callable[[Outcome], str | None]
"""Returns what is wrong with an outcome, if anything."""


def whole_watches(outcome: Outcome) -> str | None:
    """Watches deliver every event once."""
    if not outcome.events:
        return "watches saw nothing"
    return "a watch skipped or repeated events" if outcome.watch_gaps else None


def short_outage(outcome: Outcome) -> str | None:
    """Writes go on while the fault lasts."""
    return "writes stopped" if outcome.outage_s > OUTAGE_S_MAX else None


def new_leader(outcome: Outcome) -> str | None:
    """Another member takes over."""
    return None if outcome.elections else "no new leader"


def no_election(outcome: Outcome) -> str | None:
    """The leader stays."""
    return "the leader was deposed" if outcome.elections else None


def no_failed_request(outcome: Outcome) -> str | None:
    """Clients that know all endpoints notice nothing."""
    return "requests failed" if outcome.failed_puts or outcome.failed_reads else None
