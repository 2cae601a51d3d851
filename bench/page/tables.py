"""The rows of the page, of README.md and of the comparison, and the blocks that they replace."""

import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median

from bench.page import charts, crash, parts
from bench.page.run import Run
from bench.store.read_replicas import ON_REPLICAS, ON_THE_LEADER
from kvstore_bench.production.rows import RATE_SHARE_MIN
from kvstore_bench.report import markdown, number_text
from kvstore_bench.results import OURS, REFERENCE
from kvstore_bench.shapes.catalog import SHAPES

README = Path("README.md")
PERFORMANCE = Path("docs", "reference", "performance.md")
COMPARISON = Path("docs", "comparison.md")
IMAGES = Path("docs", "images")
_COLUMNS_MAX = 120


@dataclass(frozen=True, slots=True)
class Row:
    """One figure of a part, on two sides. A ratio is the second side's divided by the first's."""

    title: str
    part: str
    figure: str
    unit: str
    p99: str = ""
    """A figure in milliseconds, which is shown beside this one."""
    arrivals_per_s: int = 0
    """The rate that both sides must have served, or their figures are not comparable."""
    sides: tuple[str, str] = (REFERENCE, OURS)
    prefix: str = ""
    """Of the second side's figures, if that side was measured in several configurations."""

    def ratios(self, run: Run) -> list[float]:
        """Return the ratio of each round."""
        first, second = (self._figures(run, side, self.figure) for side in self.sides)
        return [own / other for own, other in zip(second, first, strict=True)]

    def ahead(self, run: Run) -> str:
        """Return the side that was better in every round; else `neither`, or `overloaded`."""
        if self.arrivals_per_s:
            rates = [rate for side in self.sides for rate in self._figures(run, side, "rate")]
            if min(rates) < RATE_SHARE_MIN * self.arrivals_per_s:
                return "overloaded"
        ratios = self.ratios(run)
        if min(ratios) <= 1 <= max(ratios):
            return "neither"
        is_higher_better = self.unit == "/s"
        return self.sides[(ratios[0] > 1) == is_higher_better]

    def cells(self, run: Run) -> list[str]:
        ratios = self.ratios(run)
        return [
            self.title,
            *(self._side_text(run, side) for side in self.sides),
            _times(median(ratios)),
            f"{_times(min(ratios))} to {_times(max(ratios))}",
            self.ahead(run),
        ]

    def bar(self, run: Run, side: str) -> charts.Bar:
        """Return a side's median."""
        value = median(self._figures(run, side, self.figure))
        return charts.Bar(value, number_text(value) + self.unit)

    def _figures(self, run: Run, side: str, name: str) -> list[float]:
        return run.figures(self.part, side, self.prefix * (side == self.sides[1]) + name)

    def _side_text(self, run: Run, side: str) -> str:
        text = self.bar(run, side).text
        if not self.p99:
            return text
        return f"{text} (p99 {number_text(median(self._figures(run, side, self.p99)))} ms)"


def _at_a_rate(title: str, rate: int, figure: str, unit: str) -> Row:
    return Row(f"{title} at {rate:,}/s", f"rate-{rate}", figure, unit, arrivals_per_s=rate)


def _polite(title: str, figure: str) -> Row:
    return Row(title, "floods", figure, " ms", p99=f"{figure} p99")


def _embedded(title: str, figure: str, unit: str) -> Row:
    return Row(title, "embedding", figure, unit, sides=(parts.PYSYNCOBJ, OURS))


TABLES = {
    "production": [
        Row("throughput without users", "no-users", "rate", "/s", p99="p99_ms"),
        Row("throughput with users", "users", "rate", "/s", p99="p99_ms"),
        _at_a_rate("CPU per request", 1000, "server_cpu_us", " µs"),
        _at_a_rate("p99.9", 200, "p999_ms", " ms"),
        _at_a_rate("anonymous memory", 1000, "anonymous_mib", " MiB"),
        _at_a_rate("data directories", 1000, "data_mib", " MiB"),
        Row("puts of 4 KiB, 64 in flight", "puts", "rate", "/s", p99="p99_ms"),
        Row("command-line get", "get", "p50_ms", " ms"),
    ],
    "failover": [Row("pause of writes after a leader's crash", "failover", "pause_ms", " ms")],
    "shapes": [Row(SHAPES[name].title, "shapes", name, " ms") for name in parts.SHAPES],
    "floods": [
        _polite("get, no flood", "none get"),
        _polite("put, no flood", "none put"),
        _polite("get, flood of 10 MB lists", "lists get"),
        _polite("get, flood of lists of 1,000 keys", "pages get"),
        _polite("put, flood of lists of 1,000 keys", "pages put"),
        replace(_polite("get, that flood with a rate limit", "pages get"), prefix="limited "),
    ],
    "restart": [
        Row("restart, until the first read", "restart", "max_ms", " ms"),
        Row("anonymous memory after the restart", "restart", "anonymous_mib", " MiB"),
    ],
    "embedding": [
        _embedded("puts, 1 in flight", "puts 1", "/s"),
        _embedded("puts, 256 in flight", "puts 256", "/s"),
        _embedded("failover", "failover_s", " s"),
    ],
    "replicas": [
        Row(
            "the leader's CPU per put",
            "replicas",
            "leader_ms",
            " ms",
            sides=(ON_THE_LEADER, ON_REPLICAS),
        )
    ],
}
"""By the name of their block on the page."""
_BY_TITLE = {row.title: row for rows in TABLES.values() for row in rows}
_BAR_CHARTS = {
    "production": "Production load (longer is better only for rates)",
    "shapes": "CPU time (shorter is better)",
    "floods": "Median latency (shorter is better)",
}
_REASONS = {
    "throughput without users": "**Throughput.** Requests under a Kubernetes-like load",
    "restart, until the first read": "**Recovery.** A restart after a crash, with a million keys",
    "get, flood of 10 MB lists": "**Fairness.** A read while another client requests 10 MB lists",
}
_COMPARED = (
    "throughput without users",
    "p99.9 at 200/s",
    "anonymous memory at 1,000/s",
    "pause of writes after a leader's crash",
    "restart, until the first read",
    "command-line get",
)


def documents(run: Run, root: Path) -> dict[Path, str]:
    """Return the text of each document and chart under `root`, from a complete run.

    Raises:
        ValueError: a document lacks the markers of a block.
    """
    page = {name: _table(run, rows) for name, rows in TABLES.items()}
    page["origin"] = _wrapped(_origin(run))
    page["embedding"] = f"{_wrapped(_lone_node(run))}\n{page['embedding']}"
    replicas_ms = median(run.figures("replicas", ON_REPLICAS, "replicas_ms"))
    page["replicas"] += f"\nThe two replicas together take {number_text(replicas_ms)} ms per put.\n"
    page["failover"] += f"\n{_failed_requests(run)}"
    drawn = {name: _bar_chart(run, name) for name in _BAR_CHARTS} | {"failover": _crash_chart(run)}
    for name in drawn:
        page[name] = f"![Chart: {name}](../{IMAGES.name}/{name}.svg)\n\n{page[name]}"
    blocks = {
        PERFORMANCE: page,
        README: {"benchmark": _summary(run), "reasons": _reasons(run)},
        COMPARISON: {"measured": _comparison(run)},
    }
    texts = {path: _with_blocks(root / path, blocks[path]) for path in blocks}
    return texts | {IMAGES / f"{name}.svg": svg for name, svg in drawn.items()}


def _bar_chart(run: Run, name: str) -> str:
    rows = {row.title: [row.bar(run, side) for side in row.sides] for row in TABLES[name]}
    return charts.bars(f"{_BAR_CHARTS[name]}, each pair to its own scale", (REFERENCE, OURS), rows)


def _crash_chart(run: Run) -> str:
    return charts.latencies(
        f"The slowest request of each {crash.STEP_MS} ms, until its response, error or timeout",
        {side: crash.median_round(run, side) for side in (REFERENCE, OURS)},
    )


def _failed_requests(run: Run) -> str:
    theirs, ours = (sum(run.figures("failover", side, "errors")) for side in (REFERENCE, OURS))
    return f"Failed requests in all rounds: etcd {theirs:,}, kvstore {ours:,}.\n"


def _medians(run: Run, title: str) -> list[str]:
    return [_BY_TITLE[title].bar(run, side).text for side in (REFERENCE, OURS)]


def _reasons(run: Run) -> str:
    figures = {reason: _medians(run, title) for title, reason in _REASONS.items()}
    return "".join(
        f"* {reason}: {ours}, against etcd's {theirs}.\n"
        for reason, (theirs, ours) in figures.items()
    )


def _comparison(run: Run) -> str:
    rows = [[title, *_medians(run, title), _BY_TITLE[title].ahead(run)] for title in _COMPARED]
    return markdown(["measurement", REFERENCE, OURS, "ahead"], rows)


def _table(run: Run, rows: Sequence[Row]) -> str:
    first, second = rows[0].sides
    columns = ["measurement", first, second, "ratio", "spread", "ahead"]
    return markdown(columns, [row.cells(run) for row in rows])


def _origin(run: Run) -> str:
    origins = run.origins().values()
    last = max(origins, key=lambda origin: origin.date)
    commits = " and ".join(sorted({origin.commit for origin in origins}))
    return (
        f"kvstore {last.version} (commit {commits}) and {last.reference}, measured on {last.date}. "
        f"The machine: {last.machine}. An `fdatasync` of 4 KiB takes {last.fdatasync_us:,.0f} µs."
    )


def _lone_node(run: Run) -> str:
    def figure(name: str, unit: str) -> str:
        values = run.figures("embedding", OURS, name)
        middle, low, high = (number_text(pick(values)) for pick in (median, min, max))
        return f"{middle} {unit} ({low} to {high})"

    return (
        f"A lone node in a new directory takes {figure('start_s', 's')} from the import to the "
        f"first put. It adds {figure('anonymous_mib', 'MiB')} of anonymous memory, in the "
        "application and in its two processes."
    )


def _summary(run: Run) -> str:
    rows = [
        row
        for rows in TABLES.values()
        for row in rows
        if row.sides[0] == REFERENCE and not row.prefix  # etcd has no such configuration
    ]
    won = sum(row.ahead(run) == OURS for row in rows)
    lost = [
        [row.title + ", CPU time" * (row.part == "shapes"), *_medians(run, row.title)]
        for row in rows
        if row.ahead(run) == REFERENCE
    ]
    origin = next(iter(run.origins().values()))
    counts = _wrapped(
        f"Of [{len(rows)} comparisons]({PERFORMANCE}) with {origin.reference}, kvstore "
        f"{origin.version} is ahead in {won}, and etcd in {len(lost)}."
    )
    return f"{counts}\n{markdown(['etcd is ahead in', REFERENCE, OURS], lost)}" if lost else counts


def _times(ratio: float) -> str:
    return f"{ratio:.3f}x" if ratio < 0.01 else f"{number_text(ratio)}x"


def _wrapped(text: str) -> str:
    return textwrap.fill(text, _COLUMNS_MAX, break_on_hyphens=False) + "\n"


def _with_blocks(document: Path, blocks: Mapping[str, str]) -> str:
    text = document.read_text()
    for name, block in blocks.items():
        before, begin, rest = text.partition(f"<!-- {name} -->")
        _, end, after = rest.partition(f"<!-- /{name} -->")
        if not end:
            raise ValueError(f"{document} has no <!-- {name} --> and <!-- /{name} -->")
        text = f"{before}{begin}\n\n{block}\n{end}{after}"
    return text
