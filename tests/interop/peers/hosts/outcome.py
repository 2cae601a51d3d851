"""The client-visible effects of a fault, and the expectations for them."""

from collections.abc import Callable
from itertools import pairwise
from typing import Any, NamedTuple

OUTAGE_S_MAX = 6
"""Half of a fault's duration: enough for a split vote, but not for waiting out the fault."""


class Outcome(NamedTuple):
    """The measurements of one store in one scenario."""

    outage_s: float
    """The longest time without a successful put."""
    failed_puts: int
    failed_reads: int
    elections: int
    events: int
    watch_gaps: int
    problems: list[str]
    """Problems that the scenario itself has found."""

    @classmethod
    def of(cls, probe: dict[str, Any], elections: int, problems: list[str]) -> "Outcome":
        """Summarize the result of the driver's probe."""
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
"""Returns a description of what is wrong with an outcome, or None."""


def whole_watches(outcome: Outcome) -> str | None:
    """Watches deliver every event once."""
    if not outcome.events:
        return "watches saw nothing"
    return "a watch skipped or repeated events" if outcome.watch_gaps else None


def short_outage(outcome: Outcome) -> str | None:
    """Writes resume while the fault lasts."""
    return "writes stopped" if outcome.outage_s > OUTAGE_S_MAX else None


def new_leader(outcome: Outcome) -> str | None:
    """Another member takes over."""
    return None if outcome.elections else "no new leader"


def no_election(outcome: Outcome) -> str | None:
    """The leader does not change."""
    return "the leader was deposed" if outcome.elections else None


def no_failed_request(outcome: Outcome) -> str | None:
    """Clients that know all endpoints see no errors."""
    return "requests failed" if outcome.failed_puts or outcome.failed_reads else None
