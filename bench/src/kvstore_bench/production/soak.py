"""Runs the production load for a long time, and reports whether anything grows."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from statistics import median

from kvstore_bench.production import rounds
from kvstore_bench.production.cluster import Sample, Setup, Store, fresh, measurement_of
from kvstore_bench.report import Report

GROWTH_MAX = {
    "memory MiB": 1.1,
    "data MiB": 1.1,
    "files": 1.2,
    "descriptors": 1.2,
    "p99 ms": 1.5,
}
"""The growth that still counts as flat. Files are few, and latency is noisy."""
_INTERVALS = 60
_QUARTERS = 4


@dataclass(frozen=True, slots=True)
class Trend:
    """The median of a figure in the second quarter of the run, and in the last."""

    name: str
    early: float
    late: float

    @property
    def is_flat(self) -> bool:
        """Whether it grew by no more than its limit."""
        return self.late <= GROWTH_MAX[self.name] * self.early

    def __str__(self) -> str:
        return (
            f"{self.name}: {self.early:,.1f} → {self.late:,.1f}, {self.late / self.early:.2f}x"
            f" (limit {GROWTH_MAX[self.name]}x), {'flat' if self.is_flat else 'growing'}"
        )


def trends(figures: Sequence[Mapping[str, float]]) -> list[Trend]:
    """Compare the figures of at least four intervals. In the first quarter, caches still fill."""
    quarter = len(figures) // _QUARTERS
    parts = figures[quarter : 2 * quarter], figures[-quarter:]
    return [
        Trend(name, *(median(row[name] for row in part) for part in parts)) for name in GROWTH_MAX
    ]


def interval_s(seconds: int) -> int:
    """Return the duration of an interval: whole compaction periods, if four of those fit."""
    period = int(rounds.COMPACT_EVERY_S)
    return min(seconds // _QUARTERS, period * max(1, seconds // _INTERVALS // period))


def intervals(samples: Iterable[Sample], length: int) -> Iterator[list[Sample]]:
    """Cut the samples into intervals of `length` ticks; each begins with the end of the last."""
    interval: list[Sample] = []
    for sample in samples:
        interval.append(sample)
        if len(interval) > length or sample.tick.is_last:
            yield interval
            interval = [sample]


def run(report: Report, setup: Setup, store: Store, *, seconds: int, rate: int) -> list[Trend]:
    """Run the load, and print and record each interval as it ends.

    Raises:
        LoadFailed: the store failed a request or a check.
    """
    cell = (rounds.AT_A_RATE, rate)
    plan = rounds.plan_of(cell, objects=setup.objects, seconds=seconds, seed=0)
    figures: list[dict[str, float]] = []
    elapsed_s = 0.0
    with fresh(setup, store) as cluster, closing(cluster.samples(plan, "soak")) as stream:
        print(f"{store.name} at {rate:,}/s (leader's PID {cluster.pids[0]})", flush=True)
        for samples in intervals(stream, interval_s(seconds)):
            measured, last = measurement_of(samples), samples[-1]
            elapsed_s += measured.load.seconds
            counts = {"files": last.files, "descriptors": last.descriptors}
            report.write(cell, store.name, measured, len(figures), objects=setup.objects, **counts)
            print(
                f"{elapsed_s / 60:5.1f} min: {rounds.summary(measured)} in {last.files} files, "
                f"{last.descriptors} descriptors",
                flush=True,
            )
            sizes = {"memory MiB": measured.anonymous_mib, "data MiB": measured.data_mib}
            figures.append({**sizes, **counts, "p99 ms": measured.load.p99_ms})
    return trends(figures)
