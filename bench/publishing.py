"""A run in the documents: what matters most to users in README, with a picture, and every row."""

import tomllib
from pathlib import Path

from kvstore.bench.picture import picture
from kvstore.bench.results import OURS, REFERENCE, Cell, Results, rate_text

BEGIN, END = "<!-- benchmark -->", "<!-- /benchmark -->"
README = Path("README.md")
EVERY_ROW = Path("docs", "performance.md")
PICTURE = Path("docs", "benchmark.svg")
HEADLINE = Path(__file__).with_name("headline.toml")


def publish(results: Results, root: Path) -> list[Path]:
    """Write all; return where they are.

    Raises:
        ValueError: a document has no place for its table; nothing was written.
    """
    chosen = results.only(headline())
    tables = {
        README: f"{markdown(chosen)}\n![{_TITLE}]({PICTURE})\n",
        EVERY_ROW: markdown(results),
    }
    texts = {root / path: _placed(root / path, table) for path, table in tables.items()}
    texts[root / PICTURE] = picture(chosen)
    for path, text in texts.items():
        path.write_text(text)
    return list(texts)


def headline() -> dict[Cell, str]:
    """What README shows, and what it calls that."""
    rows = tomllib.loads(HEADLINE.read_text())["rows"]
    return {(workload, level): title for workload, level, title in rows}


def _placed(document: Path, table: str) -> str:
    """The document with this table in place of the one before."""
    before, begin, rest = document.read_text().partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"{document} has no {BEGIN} and {END}")
    return f"{before}{BEGIN}\n{table}{END}{after}"


_TITLE = "Rates and latencies beside etcd's"


def markdown(results: Results) -> str:
    """The table: a row a cell, medians of both and their ratios."""
    lines = [
        f"kvstore {results.commit} beside {results.reference}; {results.machine}.",
        "",
        "| workload | in flight | etcd/s | kvstore/s | ratio | goal | p99 ms | CPU µs | MiB"
        " | rounds |",
        "|---|---|---|---|---|---|---|---|---|---|",
        *(_row(results, cell) for cell in results.cells),
    ]
    return "\n".join(lines) + "\n"


def _row(results: Results, cell: Cell) -> str:
    theirs, ours = results.of(cell, REFERENCE), results.of(cell, OURS)
    compared = results.comparisons(cell)
    least = "at least " if results.is_held_back(cell) else ""
    ratios = [f"{one.label}**{one.ratio:.2f}x**" for one in compared]
    goals = [
        f"{one.label}{one.goal:g}x" + (" **missed**" if one.is_missed else "")
        for one in compared
        if one.goal is not None
    ]
    return (
        f"| {results.title(cell)} | {cell[1]}"
        f" | {rate_text(theirs['rate'])} | {rate_text(ours['rate'])}"
        f" | {least}{', '.join(ratios)} | {', '.join(goals)}"
        f" | {theirs['p99_ms']:,.2f} → {ours['p99_ms']:,.2f}"
        f" | {theirs['server_cpu_us']:,.0f} → {ours['server_cpu_us']:,.0f}"
        f" | {theirs['anonymous_mib']:,.0f} → {ours['anonymous_mib']:,.0f}"
        f" | {results.round_count(cell)} |"
    )
