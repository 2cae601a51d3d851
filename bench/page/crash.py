"""The latency of requests around a leader's crash: what a round saves, and what is drawn."""

from collections.abc import Iterable
from statistics import median_high

from bench.page.run import Run
from kvstore_bench.failover.history import Request

STEP_MS = 50
_STEPS = range(-1000, 4000, STEP_MS)
"""From before the crash until the member is started again."""


def timeline(requests: Iterable[Request], crashed_at: float) -> dict[str, float]:
    """Return the longest latency of the requests sent in each step, including failed ones."""
    slowest_ms: dict[int, float] = {}
    for request in requests:
        step = int(1000 * (request.sent_at - crashed_at) // STEP_MS) * STEP_MS
        took_ms = 1000 * (request.ended_at - request.sent_at)
        slowest_ms[step] = max(took_ms, slowest_ms.get(step, 0))
    return {f"at {step}": slowest_ms[step] for step in _STEPS if step in slowest_ms}


def median_round(run: Run, side: str) -> list[tuple[float, float]]:
    """Return the timeline of the round with the median pause, in seconds and milliseconds."""
    pauses = run.figures("failover", side, "pause_ms")
    figures = run.rounds("failover", side)[pauses.index(median_high(pauses))]
    return [(step / 1000, figures[f"at {step}"]) for step in _STEPS if f"at {step}" in figures]
