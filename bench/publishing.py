"""Writes a run into the documents.

The production load has the first table of the performance page, and six rows in README.md. The
shapes, the floods and the workloads have their own tables on that page.
"""

from collections import Counter
from itertools import product
from pathlib import Path

from kvstore_bench.cli import OBJECTS
from kvstore_bench.floods.catalog import FLOODS, NO_FLOOD
from kvstore_bench.floods.command import MEMBERS, SECONDS
from kvstore_bench.floods.table import Table, read_rows
from kvstore_bench.production.rounds import MIX, SECONDS_MIN
from kvstore_bench.production.rows import ROWS
from kvstore_bench.report import markdown
from kvstore_bench.results import OURS, REFERENCE, Cell, Results, result_text
from kvstore_bench.shapes.catalog import SHAPES
from kvstore_bench.shapes.command import VALUE_BYTES
from kvstore_bench.shapes.dataset import groups
from kvstore_bench.shapes.tables import Tables, read_costs
from kvstore_bench.workload import Driver, load_workloads

PRODUCTION = ("<!-- benchmark -->", "<!-- /benchmark -->")
WORKLOADS = ("<!-- workloads -->", "<!-- /workloads -->")
SHAPE_TABLES = ("<!-- shapes -->", "<!-- /shapes -->")
FLOOD_TABLE = ("<!-- floods -->", "<!-- /floods -->")
README = Path("README.md")
PERFORMANCE = Path("docs", "reference", "performance.md")
README_ROWS = ("no-users", "throughput", "cpu-1000", "p99.9", "memory", "disk")
_COMPARED = "Compared with {reference} on {cpus} x {cpu}, {file_system}, Python {python}.\n\n"
_COLUMNS = ["measurement", "etcd", "kvstore", "kvstore / etcd", "spread"]
_LEVELS = {
    "in_flight": "{:,} in flight",
    "arrivals_per_s": "{:,} requests/s",
    "connections": "{:,} connections",
    "watchers": "{:,} watchers",
    "keys": "{:,} keys",
    "value_bytes": "{:,}-byte values",
}


def publish(results: Results, root: Path) -> list[Path]:
    """Replace the tables that the run measured, and return the paths of their documents.

    Raises:
        ValueError: a production run has a `flaw`, or a document lacks the markers. Nothing was
            written.
    """
    if _is_of_workloads(results):
        markers, tables = WORKLOADS, {PERFORMANCE: _workloads_table(results)}
    elif why := flaw(results):
        raise ValueError(why)
    else:
        markers = PRODUCTION
        tables = {README: _readme_table(results), PERFORMANCE: _production_table(results)}
    texts = {
        root / path: _with_table(root / path, table, markers) for path, table in tables.items()
    }
    for path, text in texts.items():
        path.write_text(text)
    return list(texts)


def publish_shapes(file: Path, root: Path) -> Path:
    """Replace the tables of the shapes, and return the path of their document.

    Raises:
        ValueError: the run has a `shapes_flaw`, or the document lacks the markers.
    """
    if why := shapes_flaw(file):
        raise ValueError(why)
    costs, context = read_costs(file)
    text = _COMPARED.format_map(context) + Tables(costs).text()
    document = root / PERFORMANCE
    document.write_text(_with_table(document, text, SHAPE_TABLES))
    return document


def shapes_flaw(file: Path) -> str:
    """Say how a run of the shapes falls short of the default one; empty if it does not."""
    counts = Counter((cost.shape, cost.dataset, cost.server) for cost in read_costs(file)[0])
    datasets = {*groups(VALUE_BYTES, order=None, keys=None, has_growth=False)[0]}
    datasets |= {dataset for _, dataset, _ in counts}
    if set(counts) != set(product(SHAPES, datasets, (REFERENCE, OURS))):
        return "it lacks shapes, datasets or one of the two stores"
    return "its last round is incomplete" if len(set(counts.values())) > 1 else ""


def publish_floods(file: Path, root: Path) -> Path:
    """Replace the table of the floods, and return the path of its document.

    Raises:
        ValueError: the run has a `floods_flaw`, or the document lacks the markers.
    """
    if why := floods_flaw(file):
        raise ValueError(why)
    rows, context = read_rows(file)
    text = _COMPARED.format_map(context) + Table(rows).text()
    document = root / PERFORMANCE
    document.write_text(_with_table(document, text, FLOOD_TABLE))
    return document


def floods_flaw(file: Path) -> str:
    """Say how a run of the floods falls short of the default one; empty if it does not."""
    rows, context = read_rows(file)
    wanted = product([NO_FLOOD, *FLOODS], [(REFERENCE, False), (OURS, False), (OURS, True)])
    if {(row.flood, (row.server, row.is_limited)) for row in rows} != set(wanted):
        return "it lacks floods or one of the two stores"
    is_default = context["seconds"] >= SECONDS and context["members"] == MEMBERS
    return "" if is_default else f"it needs {MEMBERS} members and {SECONDS:g} s"


def flaw(results: Results) -> str:
    """Say how a run falls short of what the documents describe; empty if it does not."""
    cells = set(results.cells)
    if _is_of_workloads(results):
        needed = [
            load for load in load_workloads().values() if load.driver != Driver.ETCD_BENCHMARK
        ]
        main = {(load.name, level) for load in needed for level in load.default_levels}
        return "" if main <= cells else "it lacks some of the main workloads"
    if missing := [name for name, row in ROWS.items() if not cells.issuperset(row.cells)]:
        return f"it lacks rows of `make bench`: {', '.join(missing)}"
    first = results.rounds[MIX, OURS][0]
    flaws = {
        "its last round is incomplete": len(set(map(len, results.rounds.values()))) > 1,
        f"its rounds are shorter than {SECONDS_MIN} s": first["seconds"] < SECONDS_MIN,
        f"it did not store {OBJECTS:,} objects": first["objects"] != OBJECTS,
        "it ran under a profiler": first["is_profiled"],
        "it compares etcd with itself": first.get("is_stand_in"),
    }
    return ", and ".join(text for text, applies in flaws.items() if applies)


def _is_of_workloads(results: Results) -> bool:
    return bool(results.cells) and all(name in load_workloads() for name, _ in results.cells)


def _with_table(document: Path, table: str, markers: tuple[str, str]) -> str:
    before, begin, rest = document.read_text().partition(markers[0])
    _, end, after = rest.partition(markers[1])
    if not begin or not end:
        raise ValueError(f"{document} has no {' and '.join(markers)}")
    return f"{before}{begin}\n{table}{end}{after}"


def _readme_table(results: Results) -> str:
    rows = []
    for name in README_ROWS:
        title, *figures, _goal, verdict = ROWS[name].texts(results)
        rows.append([f"{title} ({verdict})" if verdict == "overloaded" else title, *figures])
    return markdown(_COLUMNS, rows)


def _production_table(results: Results) -> str:
    rows = [[*row.texts(results), f"`{name}`"] for name, row in ROWS.items()]
    return (
        f"Compared with {results.reference} on {results.machine}. "
        f"Rounds: {results.round_count(MIX)}.\n\n"
        + markdown([*_COLUMNS, "goal", "result", "name"], rows)
    )


def _workloads_table(results: Results) -> str:
    columns = ["workload", "etcd", "kvstore", "ratio", "spread", "etcd p99", "kvstore p99"]
    columns += ["etcd CPU/op", "kvstore CPU/op", "etcd memory", "kvstore memory", "name"]
    rows = [_summary(results, cell) + _details(results, cell) for cell in results.cells]
    return f"Compared with {results.reference} on {results.machine}.\n\n{markdown(columns, rows)}"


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
