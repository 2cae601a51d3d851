"""The rows of the table: what each takes from the measurements, and its goal.

Every ratio is kvstore's figure divided by etcd's, so lower is better except for throughput.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

from kvstore_bench.production import rounds
from kvstore_bench.report import number_text
from kvstore_bench.results import OURS, REFERENCE, Cell, Results

RATE_SHARE_MIN = 0.95
"""Below this share of its arrival rate, a store was overloaded, and saved CPU by batching."""


@dataclass(frozen=True, slots=True)
class Row:
    """One field of a cell's measurements."""

    title: str
    cell: Cell
    field: str
    unit: str
    goal: float
    """The lowest ratio for throughput; the highest for everything else."""
    is_goal_absolute: bool = False
    """Whether the goal is for kvstore's own figure, instead of the ratio."""
    relative_to: Cell | None = None
    """A cell of the same store and round, by whose figure this one is divided."""

    @property
    def cells(self) -> list[Cell]:
        """The cells that must be measured."""
        return [self.cell, self.relative_to] if self.relative_to else [self.cell]

    def figures(self, results: Results, server: str) -> list[float]:
        """Return a store's figure in each round."""
        values = [round_[self.field] for round_ in results.rounds[self.cell, server]]
        if self.relative_to is None:
            return values
        bases = results.rounds[self.relative_to, server]
        return [value / base[self.field] for value, base in zip(values, bases, strict=True)]

    def ratios(self, results: Results) -> list[float]:
        """Return the ratio of each round."""
        pairs = zip(self.figures(results, OURS), self.figures(results, REFERENCE), strict=True)
        return [ours / theirs for ours, theirs in pairs]

    def verdict(self, results: Results) -> str:
        """Return `met` only if every round met the goal, and both stores kept up with the load."""
        if not (self._kept_up(results, REFERENCE) and self._kept_up(results, OURS)):
            return "overloaded"
        judged = self.figures(results, OURS) if self.is_goal_absolute else self.ratios(results)
        met = [
            value >= self.goal if self.field == "rate" else value <= self.goal for value in judged
        ]
        return "met" if all(met) else "unclear" if any(met) else "missed"

    def goal_text(self) -> str:
        """Format the goal, such as `≥ 3x`."""
        bound = f"{'≥' if self.field == 'rate' else '≤'} {self.goal:g}"
        return f"kvstore {bound}{self.unit}" if self.is_goal_absolute else f"{bound}x"

    def texts(self, results: Results) -> list[str]:
        """Format the title, etcd's and kvstore's medians, the ratio, spread, goal and verdict."""
        ratios = self.ratios(results)
        sides = (median(self.figures(results, server)) for server in (REFERENCE, OURS))
        return [
            self.title,
            *(number_text(side) + self.unit for side in sides),
            f"{median(ratios):.2f}x",
            f"{min(ratios):.2f}x to {max(ratios):.2f}x" if len(ratios) > 1 else "one round",
            self.goal_text(),
            self.verdict(results),
        ]

    def _kept_up(self, results: Results, server: str) -> bool:
        name, arrivals_per_s = self.cell
        rates = (round_["rate"] for round_ in results.rounds[self.cell, server])
        return name != rounds.AT_A_RATE or min(rates) >= RATE_SHARE_MIN * arrivals_per_s


ROWS = {
    "no-users": Row("throughput without users", rounds.MIX_WITHOUT_USERS, "rate", "/s", 2.5),
    "throughput": Row("throughput with users", rounds.MIX, "rate", "/s", 3),
    "cpu-200": Row("CPU per request at 200/s", rounds.MIX_200, "server_cpu_us", " µs", 0.5),
    "cpu-1000": Row("CPU per request at 1,000/s", rounds.MIX_1000, "server_cpu_us", " µs", 0.5),
    "p99.9": Row("p99.9 at 200/s", rounds.MIX_200, "p999_ms", " ms", 0.5),
    "memory": Row("anonymous memory at 1,000/s", rounds.MIX_1000, "anonymous_mib", " MiB", 1),
    "disk": Row("data directories at 1,000/s", rounds.MIX_1000, "data_mib", " MiB", 1),
    "puts": Row("puts of 4 KiB, 64 in flight", rounds.LARGE_PUTS, "rate", "/s", 3),
    "puts-p99": Row("p99 of puts of 4 KiB", rounds.LARGE_PUTS, "p99_ms", " ms", 1),
    "quota": Row("quota per value of 100 bytes", rounds.UNTIL_FULL, "quota_bytes", " B", 1.2),
    "users": Row(
        "CPU of a put, with users / without",
        rounds.WITH_USERS,
        "server_cpu_us",
        "x",
        1.1,
        is_goal_absolute=True,
        relative_to=rounds.WITHOUT_USERS,
    ),
    "get": Row("command-line get", rounds.GET, "p50_ms", " ms", 70, is_goal_absolute=True),
}


def table(results: Results, rows: Sequence[Row]) -> str:
    """Format the rows: medians over the rounds, and the range of the rounds' ratios."""
    lines = [["", results.reference, OURS, "kvstore / etcd", "spread", "goal", ""]]
    lines += [row.texts(results) for row in rows]
    first, *widths = (max(map(len, column)) for column in zip(*lines, strict=True))
    return "\n".join(
        "  ".join([title.ljust(first), *map(str.rjust, rest, widths)]).rstrip()
        for title, *rest in lines
    )


def missed_goals(results: Results, rows: Sequence[Row]) -> list[str]:
    """Describe the rows whose goal is not clearly met."""
    verdicts = ((row, row.verdict(results)) for row in rows)
    return [f"{row.title}, {row.goal_text()}: {text}" for row, text in verdicts if text != "met"]
