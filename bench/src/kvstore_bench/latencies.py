"""Latency histograms with buckets 2% apart, so that percentiles can span several rounds.

A member writes a checkpoint every few seconds, which a median over short rounds would hide.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Mapping
from math import exp, log

Latencies = Mapping[int, int]
"""Number of calls by bucket."""
_STEP = log(1.02)


def counted(ordered_us: list[int]) -> Latencies:
    """Build a histogram from sorted latencies in microseconds."""
    counts: dict[int, int] = {}
    position = 0
    while position < len(ordered_us):
        step = int(log(max(1, ordered_us[position])) / _STEP)
        after = bisect_left(ordered_us, exp((step + 1) * _STEP), position + 1)
        counts[step] = counts.get(step, 0) + after - position
        position = after
    return counts


def together(rounds: Iterable[Latencies]) -> Latencies:
    """Merge histograms."""
    total = Counter[int]()
    for counts in rounds:
        total.update(counts)
    return total


def percentile_ms(counts: Latencies, share: float) -> float:
    """Return the latency that `share` of the calls did not exceed, accurate to 1%.

    Raises:
        ValueError: the histogram is empty.
    """
    left = share * sum(counts.values())
    for step in sorted(counts):
        left -= counts[step]
        if left < 0:
            return exp((step + 0.5) * _STEP) / 1000
    raise ValueError("no calls")
