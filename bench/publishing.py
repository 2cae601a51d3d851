"""Publishes a run: five rows in README.md, and the full table on the performance page."""

from pathlib import Path

from kvstore_bench.results import OURS, REFERENCE, Cell, Results, result_text
from kvstore_bench.workload import load_workloads

BEGIN, END = "<!-- benchmark -->", "<!-- /benchmark -->"
README = Path("README.md")
PERFORMANCE = Path("docs", "reference", "performance.md")
README_ROWS: tuple[Cell, ...] = (
    ("put", 256),
    ("put-auth", 256),
    ("range-many-lengths", 256),
    ("txn-update", 256),
    ("watch-many-streams", 8),
)
_LEVELS = {
    "in_flight": "{:,} in flight",
    "arrivals_per_s": "{:,} requests/s",
    "connections": "{:,} connections",
    "watchers": "{:,} watchers",
    "keys": "{:,} keys",
    "value_bytes": "{:,}-byte values",
}


def publish(results: Results, root: Path) -> list[Path]:
    """Replace the tables between the markers of both documents; return their paths.

    Raises:
        ValueError: a document lacks the markers; nothing was written.
    """
    tables = {README: _summary_table(results), PERFORMANCE: _full_table(results)}
    texts = {root / path: _with_table(root / path, table) for path, table in tables.items()}
    for path, text in texts.items():
        path.write_text(text)
    return list(texts)


def _with_table(document: Path, table: str) -> str:
    before, begin, rest = document.read_text().partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"{document} has no {BEGIN} and {END}")
    return f"{before}{BEGIN}\n{table}{END}{after}"


def _summary_table(results: Results) -> str:
    rows = [_summary(results, cell) for cell in README_ROWS if cell in results.cells]
    return _markdown(["workload", "etcd", "kvstore", "ratio"], rows)


def _full_table(results: Results) -> str:
    columns = ["workload", "etcd", "kvstore", "ratio", "spread", "etcd p99", "kvstore p99"]
    columns += ["etcd CPU/op", "kvstore CPU/op", "etcd memory", "kvstore memory", "name"]
    rows = [_summary(results, cell) + _details(results, cell) for cell in results.cells]
    return f"Compared with {results.reference} on {results.machine}.\n\n{_markdown(columns, rows)}"


def _summary(results: Results, cell: Cell) -> list[str]:
    workload = load_workloads()[cell[0]]
    level = f"; {_LEVELS[workload.against].format(cell[1])}" if workload.has_latencies else ""
    return [
        workload.title + level,
        *(result_text(cell, results.of(cell, server)["rate"]) for server in (REFERENCE, OURS)),
        f"{'at least ' * results.is_client_bound(cell)}{results.ratio(cell):.1f}x",
    ]


def _details(results: Results, cell: Cell) -> list[str]:
    sides = [results.of(cell, server) for server in (REFERENCE, OURS)]
    ratios = results.comparisons(cell)[0].rounds
    has_latencies = load_workloads()[cell[0]].has_latencies
    return [
        f"{min(ratios):.1f}x to {max(ratios):.1f}x" if len(ratios) > 1 else "",
        *(_duration(1000 * side["p99_ms"]) if has_latencies else "" for side in sides),
        *(_duration(side["server_cpu_us"]) for side in sides),
        *(f"{side['anonymous_mib']:,.0f} MiB" for side in sides),
        f"`{cell[0]}`",
    ]


def _duration(microseconds: float) -> str:
    if microseconds < 1e3:
        return f"{microseconds:.0f} µs"
    return f"{microseconds / 1e3:.1f} ms" if microseconds < 1e6 else f"{microseconds / 1e6:.1f} s"


def _markdown(columns: list[str], rows: list[list[str]]) -> str:
    alignment = ["---", *["--:"] * (len(columns) - 1)]
    return "".join(f"| {' | '.join(row)} |\n" for row in (columns, alignment, *rows))
