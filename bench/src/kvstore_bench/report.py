"""The output of a run: one JSON line per measurement, and a summary table at the end."""

import json
import time
from dataclasses import asdict
from pathlib import Path

from kvstore_bench.machine import Machine
from kvstore_bench.measurement import Measurement
from kvstore_bench.results import OURS, REFERENCE, Cell, Comparison, Results, result_text
from kvstore_bench.workload import Workload


def new_file(directory: Path) -> Path:
    """Return the path for the results of a run that starts now, and create its directory."""
    directory.mkdir(parents=True, exist_ok=True)
    return directory / time.strftime("%Y%m%d-%H%M%S.jsonl", time.gmtime())


class Report:
    """Writes the measurements of one run to a file in `directory`."""

    def __init__(self, machine: Machine, reference: str, profile: str, directory: Path) -> None:
        """`reference` is the name and version of the server compared with."""
        self.file = new_file(directory)
        self._machine = machine
        self._reference = reference
        self._profile = profile

    def add(
        self,
        workload: Workload,
        level: int,
        server: str,
        measurement: Measurement,
        round_index: int,
    ) -> None:
        """Append a measurement of a workload to the file."""
        cell = (workload.name, level)
        self.write(cell, server, measurement, round_index, against=workload.against)

    def write(
        self, cell: Cell, server: str, measurement: Measurement, round_index: int, **more: object
    ) -> None:
        """Append a measurement to the file, with `more` fields."""
        line = {
            "workload": cell[0],
            **more,
            "level": cell[1],
            "server": server,
            "round": round_index,
            "form": self._profile,
            "reference": self._reference,
            "rate": measurement.load.rate,
            **asdict(measurement.load),
            "server_cpu_us": round(measurement.server_cpu_us, 2),
            "server_cores": round(measurement.server_cores, 3),
            "anonymous_mib": round(measurement.anonymous_mib, 1),
            "disk_bytes": round(measurement.disk_bytes, 1),
            "beside_rate": round(measurement.beside_rate, 1),
            "watchers_behind_ms": round(measurement.watchers_behind_ms, 1),
            "data_mib": round(measurement.data_mib, 1),
            "quota_bytes": round(measurement.quota_bytes, 1),
            **self._machine.fields(),
        }
        with self.file.open("a") as file:
            file.write(json.dumps(line) + "\n")


def table(results: Results) -> str:
    """Format the medians over all rounds, and their ratios."""
    lines = [
        f"compared with {results.reference}; medians of the rounds, p99 over all rounds",
        f"{'workload':25} {'at':>9} | {'etcd':>9} {'p50 ms':>7} {'p99 ms':>7}"
        f" {'p99.9':>7} {'max':>7} {'cpu µs':>7} {'MiB':>5} {'disk B':>7}"
        f" | {'kvstore':>9} {'p50 ms':>7} {'p99 ms':>7} {'p99.9':>7} {'max':>7} {'cpu µs':>7}"
        f" {'MiB':>5} {'disk B':>7} | {'cpu':>6} | client cores | rounds | ratio (goal)",
    ]
    for cell in results.cells:
        sides = [results.of(cell, server) for server in (REFERENCE, OURS)]
        columns = " | ".join(_columns(cell, side) for side in sides)
        clients = " ".join(
            f"{results.client_cores(cell, server):6.2f}" for server in (REFERENCE, OURS)
        )
        least = "at least " if results.is_client_bound(cell) else ""
        ratios = least + ", ".join(map(_with_goal, results.comparisons(cell)))
        lines.append(
            f"{cell[0]:25} {cell[1]:9} | {columns} | {results.cpu_ratio(cell):5.1f}x"
            f" |{clients} | {results.round_count(cell):6} | {ratios}{_beside(*sides)}"
        )
    return "\n".join(lines)


def markdown(columns: list[str], rows: list[list[str]]) -> str:
    """Format a table whose first column is aligned left, and the others right."""
    alignment = ["---", *["--:"] * (len(columns) - 1)]
    return "".join(f"| {' | '.join(row)} |\n" for row in (columns, alignment, *rows))


def number_text(value: float) -> str:
    """Format a figure with about three significant digits."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def _with_goal(result: Comparison) -> str:
    goal = (
        ""
        if result.goal is None
        else f" ({result.goal:g}x{', missed' if result.is_missed else ''})"
    )
    return f"{result.label}{result.ratio:.2f}x{goal}"


def _columns(cell: Cell, side: dict[str, float]) -> str:
    latencies = " ".join(f"{side[name]:7.2f}" for name in ("p50_ms", "p99_ms", "p999_ms", "max_ms"))
    return (
        f"{result_text(cell, side['rate']):>9} {latencies} {side['server_cpu_us']:7.1f}"
        f" {side['anonymous_mib']:5.0f} {side['disk_bytes']:7.0f}"
    )


def _beside(theirs: dict[str, float], ours: dict[str, float]) -> str:
    """Format the throughput of the background workload, if there was one."""
    rates = theirs["beside_rate"], ours["beside_rate"]
    return f", background {rates[0]:.0f} → {rates[1]:.0f}/s" if any(rates) else ""
