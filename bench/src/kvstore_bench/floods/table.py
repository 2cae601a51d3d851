"""The results of the flood benchmark: their file, their table, and the goal."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from kvstore_bench.floods.catalog import FLOODS, NO_FLOOD, POLITE
from kvstore_bench.report import markdown, number_text
from kvstore_bench.results import OURS

SLOWDOWN_MAX = 3.0
"""Of each median, without a limit or else with one."""


@dataclass(frozen=True, slots=True)
class Latency:
    """One kind of the polite client's requests."""

    median_ms: float
    p99_ms: float
    requests: int
    failures: int


@dataclass(frozen=True, slots=True)
class FloodLoad:
    """What a flood achieved, and the cores that its client used."""

    bytes_per_s: float
    refused: int
    cores: float


@dataclass(frozen=True, slots=True)
class Row:
    """One flood on one cluster."""

    server: str
    is_limited: bool
    flood: str
    latencies: dict[str, Latency]
    """Lacks the kinds that were never sent, because an earlier request got no response."""
    load: FloodLoad | None


def json_line(row: Row, context: Mapping[str, object]) -> str:
    """Return a row's line in a result file."""
    return json.dumps({"flood": row.flood, **asdict(row), "context": context}) + "\n"


def read_rows(file: Path) -> tuple[list[Row], dict[str, Any]]:
    """Return the rows of a result file, and the description of the run."""
    records = [json.loads(line) for line in file.read_text().splitlines()]
    rows = [
        Row(
            record["server"],
            record["is_limited"],
            record["flood"],
            {name: Latency(**fields) for name, fields in record["latencies"].items()},
            record["load"] and FloodLoad(**record["load"]),
        )
        for record in records
    ]
    return rows, records[0]["context"] if records else {}


class Table:
    """Compares each row with that of the same cluster without a flood."""

    def __init__(self, rows: Iterable[Row]) -> None:
        order = [NO_FLOOD, *FLOODS]
        self._rows = sorted(rows, key=lambda row: order.index(row.flood))
        self._calm = {
            (row.server, row.is_limited): row for row in self._rows if row.flood == NO_FLOOD
        }

    def text(self) -> str:
        """Return the table as Markdown. A cell is: median / p99 in ms (slowdown of the median)."""
        columns = ["flood", "server", *POLITE, "flood's MB/s"]
        return markdown(columns, [self._cells(row) for row in self._rows])

    def missed_goals(self) -> list[str]:
        """Name the requests that a flood slows too much, both without a limit and with one."""
        ours = [row for row in self._rows if row.server == OURS and row.flood != NO_FLOOD]
        return [
            f"{name} under {FLOODS[flood].title} takes over {SLOWDOWN_MAX:g} times as long"
            for flood in dict.fromkeys(row.flood for row in ours)
            for name in POLITE
            if not any(self._meets_goal(row, name) for row in ours if row.flood == flood)
        ]

    def _slowdown(self, row: Row, name: str) -> float | None:
        calm = self._calm[row.server, row.is_limited].latencies
        if name not in row.latencies or name not in calm:
            return None
        return row.latencies[name].median_ms / calm[name].median_ms

    def _meets_goal(self, row: Row, name: str) -> bool:
        slowdown = self._slowdown(row, name)
        return (
            slowdown is not None and slowdown <= SLOWDOWN_MAX and not row.latencies[name].failures
        )

    def _cells(self, row: Row) -> list[str]:
        return [
            FLOODS[row.flood].title if row.load else row.flood,
            row.server + ", limit" * row.is_limited,
            *(self._cell(row, name) for name in POLITE),
            number_text(row.load.bytes_per_s / 1e6) if row.load else "",
        ]

    def _cell(self, row: Row, name: str) -> str:
        latency, slowdown = row.latencies.get(name), self._slowdown(row, name)
        if latency is None:
            return "not reached"
        text = f"{number_text(latency.median_ms)} / {number_text(latency.p99_ms)}"
        if row.load and slowdown is not None:
            text += f" ({slowdown:,.1f}x)"
        return text + f", {latency.failures} failed" * (latency.failures > 0)
