"""A minimal histogram for Prometheus metrics, and the bucket bounds that etcd uses."""

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

DISK_BOUNDS_S: Final = tuple(0.001 * 2**power for power in range(14))
"""1 ms to 8 s: etcd's buckets for disks."""
CALL_BOUNDS_S: Final = tuple(0.0001 * 2**power for power in range(20))
"""0.1 ms to 52 s: etcd's buckets for requests."""
LONG_BOUNDS_S: Final = tuple(0.1 * 2**power for power in range(13))
"""0.1 s to 7 min: etcd's buckets for defragmentations and backups."""
TRANSFER_BOUNDS_S: Final = LONG_BOUNDS_S[:10]
HASH_BOUNDS_S: Final = tuple(0.01 * 2**power for power in range(15))
TTL_BOUNDS_S: Final = tuple(float(2**power) for power in range(24))
PAUSE_BOUNDS_MS: Final = tuple(float(2**power) for power in range(13))
REMOVAL_BOUNDS_MS: Final = tuple(100.0 * 2**power for power in range(14))
ROUND_TRIP_BOUNDS_S: Final = CALL_BOUNDS_S[:16]
"""0.1 ms to 3 s."""
# Typed as a sequence: for a fixed-length tuple, mypyc 2.5 raises NameError at every use.
RPC_BOUNDS_S: Final[Sequence[float]] = (
    0.005,
    0.01,
    0.025,
    0.05,
    0.1,
    0.25,
    0.5,
    1.0,
    2.5,
    5.0,
    10.0,
)
"""Prometheus's default buckets, which go-grpc-prometheus uses."""


class Histogram:
    """Counts observations in buckets with inclusive upper bounds."""

    __slots__ = ("bounds", "counts", "sum")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        """Per bucket, not cumulative; the last one counts values above every bound."""
        self.sum = 0.0

    def observe(self, value: float, count: int = 1) -> None:
        """Record `value`, `count` times."""
        self.counts[bisect_left(self.bounds, value)] += count
        self.sum += value * count

    def cumulated(self) -> list[tuple[str, float]]:
        """Return the cumulative buckets as pairs of Prometheus `le` label and count."""
        total = 0
        buckets = []
        names = (*map(repr, self.bounds), "+Inf")
        for name, count in zip(names, self.counts, strict=True):
            total += count
            buckets.append((name, float(total)))
        return buckets
