"""Reads the JSON lines of a run, and computes medians and ratios over its rounds."""

import json
import statistics
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kvstore_bench.latencies import Latencies, percentile_ms, together
from kvstore_bench.workload import Shape, load_workloads

REFERENCE, OURS = "etcd", "kvstore"

_WHOLE_FROM = 10
_BUSY_CORES = 0.9
"""A load generator that uses this share of its single core is saturated."""

Cell = tuple[str, int]
"""A workload name and a level: the requests in flight, or whichever field the workload varies."""

FIELDS = (
    "rate",
    "p50_ms",
    "p99_ms",
    "p999_ms",
    "max_ms",
    "server_cpu_us",
    "anonymous_mib",
    "disk_bytes",
    "beside_rate",
    "driver_cpu_us",
    "data_mib",
    "quota_bytes",
    "seconds",
    "objects",
    "is_profiled",
    "is_stand_in",
)
"""The measurement fields to read; files of older runs may lack the last ones."""


@dataclass(frozen=True, slots=True)
class Comparison:
    """The ratio between kvstore and etcd in one metric; above 1 favors kvstore."""

    what: str
    ratio: float
    """The median of the per-round ratios."""
    goal: float | None
    rounds: Sequence[float] = ()
    """The ratio of each round."""

    @property
    def label(self) -> str:
        """The metric's label in a table; empty for throughput, the default."""
        return "" if self.what == "rate" else f"{self.what} "

    @property
    def is_missed(self) -> bool:
        """Whether the goal, if any, was missed."""
        return self.goal is not None and self.ratio < self.goal

    @property
    def is_close(self) -> bool:
        """Whether some rounds reached the goal and others missed it."""
        ratios = (self.ratio, *self.rounds)
        return self.goal is not None and min(ratios) < self.goal <= max(ratios)


@dataclass(frozen=True, slots=True)
class Results:
    """The measurements of one run."""

    commit: str
    machine: str
    rounds: dict[tuple[Cell, str], list[dict[str, float]]]
    """The measurements of all rounds, by cell and server."""
    reference: str = "etcd"
    """The name and version of the server compared with."""
    latencies: dict[tuple[Cell, str], Latencies] = field(default_factory=dict)
    """Latency histograms merged over all rounds; files of older runs have none."""

    @property
    def cells(self) -> list[Cell]:
        """The cells that were measured on both servers, in run order."""
        return [
            cell
            for cell in dict.fromkeys(cell for cell, _ in self.rounds)
            if (cell, OURS) in self.rounds and (cell, REFERENCE) in self.rounds
        ]

    def of(self, cell: Cell, server: str) -> dict[str, float]:
        """Return one server's medians for a cell; the p99 is over all rounds."""
        rounds = self.rounds[cell, server]
        medians = {name: statistics.median(round_[name] for round_ in rounds) for name in rounds[0]}
        if latencies := self.latencies.get((cell, server)):
            medians["p99_ms"] = percentile_ms(latencies, 0.99)
        return medians

    def ratio(self, cell: Cell) -> float:
        """Return kvstore's throughput divided by etcd's."""
        return statistics.median(self._ratios(cell, "rate", OURS, REFERENCE))

    def cpu_ratio(self, cell: Cell) -> float:
        """Return etcd's CPU time per operation divided by kvstore's."""
        return statistics.median(self._ratios(cell, "server_cpu_us", REFERENCE, OURS))

    def client_cores(self, cell: Cell, server: str) -> float:
        """Return the share of a core that the load generator used."""
        side = self.of(cell, server)
        return side.get("driver_cpu_us", 0.0) * side["rate"] / 1e6

    def is_client_bound(self, cell: Cell) -> bool:
        """Whether the load generator, rather than kvstore, was the bottleneck."""
        return self.client_cores(cell, OURS) > _BUSY_CORES

    def comparisons(self, cell: Cell) -> list[Comparison]:
        """Compare throughput, p99 latency, and memory if the workload has a goal for it."""
        workload, level = load_workloads().get(cell[0]), cell[1]
        rates = self._ratios(cell, "rate", OURS, REFERENCE)
        if workload is None:
            return [Comparison("rate", self.ratio(cell), None, rates)]
        compared = [Comparison("rate", statistics.median(rates), workload.goals.get(level), rates)]
        if workload.has_latencies:
            p99 = self.of(cell, REFERENCE)["p99_ms"] / self.of(cell, OURS)["p99_ms"]
            each = self._ratios(cell, "p99_ms", REFERENCE, OURS)
            compared.append(Comparison("p99", p99, workload.latency_goals.get(level), each))
        if level in workload.memory_goals:
            each = self._ratios(cell, "anonymous_mib", REFERENCE, OURS)
            memory = statistics.median(each)
            compared.append(Comparison("memory", memory, workload.memory_goals[level], each))
        return compared

    def is_close(self, cell: Cell) -> bool:
        """Whether the rounds disagree about one of the cell's goals."""
        return any(comparison.is_close for comparison in self.comparisons(cell))

    def round_count(self, cell: Cell) -> int:
        """Return the number of rounds in which both servers were measured."""
        return min(len(self.rounds[cell, server]) for server in (REFERENCE, OURS))

    def missed_goals(self) -> list[str]:
        """Describe the results that are below their workload's goals."""
        return [
            f"{cell[0]} at {cell[1]}: {result.what} {result.ratio:.2f}x, goal {result.goal}x"
            for cell in self.cells
            for result in self.comparisons(cell)
            if result.is_missed
        ]

    def _ratios(self, cell: Cell, name: str, above: str, below: str) -> list[float]:
        pairs = zip(self.rounds[cell, above], self.rounds[cell, below], strict=False)
        return [own[name] / other[name] for own, other in pairs]


def load_results(file: Path) -> Results:
    """Read a run.

    Raises:
        ValueError: the file holds no measurements.
    """
    lines = [json.loads(text) for text in file.read_text().splitlines()]
    if not lines:
        raise ValueError(f"{file}: no measurements")
    measured: dict[tuple[Cell, str], list[dict[str, float]]] = defaultdict(list)
    latencies: dict[tuple[Cell, str], list[Latencies]] = defaultdict(list)
    for line in lines:
        cell = (line["workload"], line["level"] if "level" in line else line["in_flight"])
        values = {name: float(line[name]) for name in FIELDS if name in line}
        measured[cell, line["server"]].append(values)
        if counts := line.get("latencies"):
            latencies[cell, line["server"]].append({int(step): counts[step] for step in counts})
    last = lines[-1]
    return Results(
        " and ".join(dict.fromkeys(line["commit"] for line in lines)),
        f"{last['cpus']} x {last['cpu']}, {last['file_system']}, Python {last['python']}",
        dict(measured),
        " and ".join(dict.fromkeys(line.get("reference", "etcd") for line in lines)),
        {where: together(rounds) for where, rounds in latencies.items()},
    )


def result_text(cell: Cell, rate: float) -> str:
    """Format a cell's main result with its unit: the time for a restart, else the throughput."""
    workload = load_workloads().get(cell[0])
    if workload is not None and workload.shape is Shape.RESTART:
        return f"{1 / rate:.1f} s" if rate < 1 else f"{1000 / rate:.0f} ms"
    return f"{rate:,.0f}/s" if rate >= _WHOLE_FROM else f"{rate:.2f}/s"


def comparison(before: Results, after: Results) -> str:
    """Format the cells that both runs measured, side by side.

    Compare the ratios to etcd: absolute throughput is not comparable between runs.
    """
    lines = [
        f"before: {before.commit}, {before.machine}",
        f"after:  {after.commit}, {after.machine}",
        f"{'workload':24} {'at':>9} | {'ratio to etcd':>20} {'change':>7}"
        f" | {'our cpu µs':>17} {'change':>7} | {'our p99 ms':>17}",
    ]
    for cell in after.cells:
        if cell not in before.cells:
            continue
        ratios = before.ratio(cell), after.ratio(cell)
        ours = before.of(cell, OURS), after.of(cell, OURS)
        cpu = ours[0]["server_cpu_us"], ours[1]["server_cpu_us"]
        lines.append(
            f"{cell[0]:24} {cell[1]:9} | {ratios[0]:8.2f}x → {ratios[1]:8.2f}x"
            f" {_change(*ratios):>7} | {cpu[0]:7.1f} → {cpu[1]:7.1f} {_change(*cpu):>7}"
            f" | {ours[0]['p99_ms']:7.2f} → {ours[1]['p99_ms']:7.2f}"
        )
    return "\n".join(lines)


def _change(before: float, after: float) -> str:
    return f"{100 * (after / before - 1):+.0f} %"
