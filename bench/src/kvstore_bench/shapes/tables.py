"""The results of the shapes: JSON lines, and Markdown tables of the medians over all rounds."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, fields
from pathlib import Path
from statistics import median
from typing import Any, TypeVar

from kvstore_bench.report import markdown, number_text
from kvstore_bench.results import REFERENCE
from kvstore_bench.shapes.catalog import SHAPES, Kind
from kvstore_bench.shapes.dataset import GROWTH, Dataset
from kvstore_bench.shapes.meter import Memory
from kvstore_bench.shapes.run import Cost

_Record = TypeVar("_Record", Cost, Dataset, Memory)


def json_line(cost: Cost, context: Mapping[str, object]) -> str:
    """Format a cost as a flat object, with the fields of `context`."""
    line = asdict(cost)
    line |= line.pop("dataset") | line.pop("memory")
    return json.dumps({**line, **context}) + "\n"


def read_costs(file: Path) -> tuple[list[Cost], dict[str, object]]:
    """Return the costs in a file of `json_line`s, and the context of the last one."""
    costs: list[Cost] = []
    line: dict[str, Any] = {}
    for text in file.read_text().splitlines():
        line = json.loads(text)
        line["dataset"], line["memory"] = _taken(Dataset, line), _taken(Memory, line)
        costs.append(_taken(Cost, line))
    return costs, line


def _taken(kind: type[_Record], line: dict[str, Any]) -> _Record:
    return kind(**{field.name: line.pop(field.name) for field in fields(kind)})


class Tables:
    """The costs of one run. Ratios are relative to the first server."""

    def __init__(self, costs: Sequence[Cost]) -> None:
        self._rounds: dict[tuple[str, Dataset, str], list[Cost]] = defaultdict(list)
        for cost in costs:
            self._rounds[cost.shape, cost.dataset, cost.server].append(cost)
        self._shapes = list(dict.fromkeys(cost.shape for cost in costs))
        self._servers = list(dict.fromkeys(cost.server for cost in costs))
        smallest: dict[str, Dataset] = {}
        for cost in costs:
            smallest.setdefault(cost.dataset.title, cost.dataset)
        self._datasets = list(smallest.values())
        self._grown = {
            smallest[cost.dataset.title]: cost.dataset
            for cost in costs
            if cost.dataset not in self._datasets
        }

    def text(self) -> str:
        """Return all tables, each after a line that says what it shows."""
        first, *others = self._servers
        sides = " / ".join([*others, first])
        parts = [f"Server CPU time in ms, {sides}:", self._cpu()]
        if self._has_goals:
            parts.append(self._extremes())
        if scans := [name for name in self._shapes if SHAPES[name].kind is Kind.READ]:
            parts += ["Memory during reads in MiB:", self._memory(scans)]
        if self._grown:
            parts += [f"Growth of CPU time at {GROWTH} times the keys, {sides}:", self._growth()]
        return "\n\n".join(part.strip() for part in parts) + "\n"

    def missed_goals(self) -> list[str]:
        """Describe the shapes that cost too much beside etcd, in any dataset."""
        return [
            f"{name}, {SHAPES[name].goal:g}x: {self._worst_ratio(name):.2f}x"
            for name in self._shapes
            if self._has_goals and self._worst_ratio(name) > SHAPES[name].goal
        ]

    @property
    def _has_goals(self) -> bool:
        return self._servers[0] == REFERENCE and len(self._servers) > 1

    def _cpu_ms(self, shape: str, dataset: Dataset, server: str) -> float:
        return median(cost.cpu_ms for cost in self._rounds[shape, dataset, server])

    def _ratio(self, shape: str, dataset: Dataset, server: str) -> float:
        own_costs, first_costs = (
            self._rounds[shape, dataset, s] for s in (server, self._servers[0])
        )
        pairs = zip(own_costs, first_costs, strict=True)
        return median(own.cpu_ms / other.cpu_ms for own, other in pairs)

    def _worst_ratio(self, shape: str) -> float:
        return max(self._ratio(shape, dataset, self._servers[-1]) for dataset in self._datasets)

    def _sides(self, figure: Callable[[str], str]) -> str:
        return " / ".join(map(figure, [*self._servers[1:], self._servers[0]]))

    def _cpu(self) -> str:
        def cell(shape: str, dataset: Dataset) -> str:
            times = self._sides(lambda server: number_text(self._cpu_ms(shape, dataset, server)))
            ratios = (f"{self._ratio(shape, dataset, server):.2f}x" for server in self._servers[1:])
            return " ".join([*ratios, f"({times})"]) if len(self._servers) > 1 else times

        def goal(name: str) -> list[str]:
            is_met = self._worst_ratio(name) <= SHAPES[name].goal
            return [f"{SHAPES[name].goal:g}x", "met" if is_met else "missed"] * self._has_goals

        rows = [
            [SHAPES[name].title, *(cell(name, d) for d in self._datasets), *goal(name), f"`{name}`"]
            for name in self._shapes
        ]
        goals = ["goal", "result"] * self._has_goals
        return markdown(["shape", *_titles(self._datasets), *goals, "name"], rows)

    def _extremes(self) -> str:
        ranked = sorted(self._shapes, key=self._worst_ratio)
        best, worst = (
            f"`{name}` at {self._worst_ratio(name):.2f}x" for name in (ranked[0], ranked[-1])
        )
        return f"Each in its worst dataset, the best shape is {best}, and the worst is {worst}."

    def _memory(self, scans: Sequence[str]) -> str:
        rows = []
        for dataset in [*self._datasets, *self._grown.values()]:
            for server in self._servers:
                costs = [cost for name in scans for cost in self._rounds[name, dataset, server]]
                worst = max(costs, key=_rise_mib)
                figures = (
                    costs[0].memory.anonymous_before_mib,
                    max(cost.memory.anonymous_peak_mib for cost in costs),
                    max(cost.memory.mapped_peak_mib for cost in costs),
                )
                rise = f"{_rise_mib(worst):,.0f} (`{worst.shape}`)"
                rows.append(
                    [*_titles([dataset]), server, *(f"{mib:,.0f}" for mib in figures), rise]
                )
        columns = ["anonymous before", "anonymous peak", "mapped files", "largest rise"]
        return markdown(["dataset", "server", *columns], rows)

    def _growth(self) -> str:
        def cell(shape: str, small: Dataset) -> str:
            def factor(server: str) -> str:
                grown_ms = self._cpu_ms(shape, self._grown[small], server)
                return f"{grown_ms / self._cpu_ms(shape, small, server):.1f}x"

            return self._sides(factor)

        rows = [
            [SHAPES[name].title, *(cell(name, d) for d in self._grown)] for name in self._shapes
        ]
        return markdown(["shape", *_titles(self._grown.values())], rows)


def _titles(datasets: Iterable[Dataset]) -> list[str]:
    return [f"{dataset.keys:,} of {dataset.title}" for dataset in datasets]


def _rise_mib(cost: Cost) -> float:
    return cost.memory.anonymous_peak_mib - cost.memory.anonymous_before_mib
