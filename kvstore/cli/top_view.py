"""Turns samples of a cluster's members into the rows and the screen of `kvstore top`. No I/O."""

import math
import textwrap
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import click

from kvstore.ctl.output.terminal import format_table

_MIB: Final = 1024 * 1024
_RATES: Final = {
    "PUT/s": "etcd_mvcc_put_total",
    "GET/s": "etcd_mvcc_range_total",
    "TXN/s": "etcd_mvcc_txn_total",
    "DEL/s": "etcd_mvcc_delete_total",
}
_WATCHERS: Final = "etcd_debugging_mvcc_watcher_total"
_NUMBERS: Final = ("REVISION", "LAG", *_RATES, "WATCHERS", "SPACE")
TITLES: Final = ("MEMBER", "ENDPOINT", "ROLE", *_NUMBERS, "NOTE")
_HIDDEN_FIRST: Final = ("ENDPOINT", "DEL/s", "REVISION", "TXN/s", "WATCHERS", "SPACE", "GET/s")
"""The columns that a narrow terminal does without, in that order."""
_SORTED_BY: Final = ("MEMBER", "ROLE", "LAG", "GET/s", "WATCHERS", "SPACE")
_ROLES: Final = ("leader", "follower", "replica", "learner", "unknown", "away")
_CHARTED: Final = (*_RATES, "LAG")
_HISTORY_MAX: Final = 300
_NAME_WIDTH_MAX: Final = 24
_GAP: Final = 2
_BARS: Final = "▁▂▃▄▅▆▇█"
_HELP: Final = (
    "q      Quit.",
    "s      Sort by the next column.",
    "r      Reverse the order.",
    "p      Pause or resume; so does the space bar.",
    "?      Show or hide this help.",
    "",
    "LAG    Log entries by which the member trails the one that has applied the most.",
    "PUT/s  Every member counts all writes, but only the reads that it served.",
    "SPACE  The part of the database that is in use.",
    "Chart  One bar per refresh, from zero to the peak: the sum of the members' reads, and the "
    "maximum of the other columns.",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """One sample of a member's status and metrics. None is a figure that it did not report."""

    endpoint: str
    at: float
    name: str = ""
    role: str = "away"
    revision: int | None = None
    applied_index: int | None = None
    size_bytes: int | None = None
    note: str = ""
    metrics: Mapping[str, float] = field(default_factory=dict)


Figures = dict[str, float | None]
"""A member's numbers, by column title."""


def rows(before: Sequence[Sample], now: Sequence[Sample]) -> list[tuple[str, ...]]:
    """Return a cell for each of `TITLES` per member, in the exact form that scripts parse."""
    return [
        (sample.name, sample.endpoint, sample.role, *_cells(sample, figures), sample.note)
        for sample, figures in zip(now, _figures(before, now), strict=True)
    ]


def _cells(sample: Sample, figures: Figures) -> list[str]:
    if sample.role == "away":
        return [""] * len(_NUMBERS)
    return [
        "-" if value is None else f"{value / _MIB:.1f} MiB" if title == "SPACE" else f"{value:.0f}"
        for title, value in figures.items()
    ]


def _figures(before: Sequence[Sample], now: Sequence[Sample]) -> list[Figures]:
    earlier = {sample.endpoint: sample for sample in before}
    newest = max((sample.applied_index or 0 for sample in now), default=0)
    return [
        {
            "REVISION": sample.revision,
            "LAG": None if sample.applied_index is None else newest - sample.applied_index,
            **{
                title: _rate(earlier.get(sample.endpoint), sample, metric)
                for title, metric in _RATES.items()
            },
            "WATCHERS": sample.metrics.get(_WATCHERS),
            "SPACE": sample.size_bytes,
        }
        for sample in now
    ]


def _rate(before: Sample | None, sample: Sample, metric: str) -> float | None:
    if before is None or metric not in sample.metrics or metric not in before.metrics:
        return None
    more = max(sample.metrics[metric] - before.metrics[metric], 0)  # a restart resets counters
    return more / max(sample.at - before.at, 0.001)


class View:
    """The latest samples, a short history, and what the user has chosen with the keys."""

    def __init__(self) -> None:
        self.is_paused = False
        self._shows_help = False
        self._sorted_by = _SORTED_BY[0]
        self._is_reversed = False
        self._members: list[tuple[Sample, Figures]] = []
        self._history: deque[Figures] = deque(maxlen=_HISTORY_MAX)

    def add(self, samples: Sequence[Sample]) -> None:
        """Take the members' next samples."""
        figures = _figures([sample for sample, _ in self._members], samples)
        self._members = list(zip(samples, figures, strict=True))
        totals: Figures = {}
        for title in _CHARTED:
            known = [value for row in figures if (value := row[title]) is not None]
            totals[title] = None if not known else sum(known) if title == "GET/s" else max(known)
        self._history.append(totals)

    def press(self, key: str) -> None:
        """Act on a key, if it is one of those in the help."""
        match key.lower():
            case "s":
                position = _SORTED_BY.index(self._sorted_by) + 1
                self._sorted_by, self._is_reversed = _SORTED_BY[position % len(_SORTED_BY)], False
            case "r":
                self._is_reversed = not self._is_reversed
            case "p" | " ":
                self.is_paused = not self.is_paused
            case "?" | "h":
                self._shows_help = not self._shows_help
            case _:
                pass

    def screen(self, width: int, height: int) -> str:
        """Return at most `height` lines of at most `width` characters, with ANSI styles."""
        footer = _wrapped("press q to quit, s to sort, p to pause, ? for help", width, indent=0)
        rows_max = max(height - len(footer) - 1, 1)
        if self._shows_help:
            lines = [line for text in _HELP for line in _wrapped(text, width, indent=7)]
        else:
            lines = [*_wrapped(self._summary(), width), "", *self._table(width)]
            if notes := self._notes(width):
                lines += ["", *notes]
            if len(lines) + 1 + len(_CHARTED) <= rows_max:
                lines += ["", *self._chart(width)]
        if len(lines) > rows_max:
            lines[rows_max - 1 :] = [f"({len(lines) - rows_max + 1} more lines)"[:width]]
        return "\n".join([*lines, "", *(click.style(line, dim=True) for line in footer)][:height])

    def _summary(self) -> str:
        samples = [sample for sample, _ in self._members]
        up = sum(sample.role != "away" for sample in samples)
        parts = [f"{up} of {len(samples)} {'member' if len(samples) == 1 else 'members'} up"]
        if leaders := [_name(sample) for sample in samples if sample.role == "leader"]:
            parts.append(f"led by {' and '.join(leaders)}")
        elif all(sample.role != "unknown" for sample in samples):
            parts.append("no leader among them")
        parts.append(f"sorted by {self._sorted_by}{' in reverse' if self._is_reversed else ''}")
        return ("PAUSED: " if self.is_paused else "") + ", ".join(parts)

    def _rank(self, member: tuple[Sample, Figures]) -> float:
        sample, figures = member
        if self._sorted_by == "ROLE":
            return _ROLES.index(sample.role)
        value = figures.get(self._sorted_by)
        return math.inf if value is None else -value

    def _table(self, width: int) -> list[str]:
        members = sorted(self._members, key=lambda member: (self._rank(member), member[0].name))
        if self._is_reversed:
            members.reverse()
        cells = [_short_cells(sample, figures) for sample, figures in members]
        widths = {
            title: max([len(title), *(len(row[title]) for row in cells)]) for title in TITLES[:-1]
        }

        def excess() -> int:
            return sum(widths.values()) + _GAP * (len(widths) - 1) - width

        widths["MEMBER"] = min(widths["MEMBER"], _NAME_WIDTH_MAX)
        # Whole columns go, because a truncated number would be a wrong one.
        for title in (*_HIDDEN_FIRST, "PUT/s", "LAG"):
            if excess() > 0 and title != self._sorted_by:
                del widths[title]
        widths["MEMBER"] = max(widths["MEMBER"] - max(excess(), 0), len("MEMBER"))
        table = format_table(
            list(widths),
            [[_clipped(row[title], most) for title, most in widths.items()] for row in cells],
            [_color(sample) for sample, _ in members],
            right_aligned=_NUMBERS,
        )
        return table.split("\n")

    def _notes(self, width: int) -> list[str]:
        """Return the members' notes, each once, as paragraphs."""
        by_note: dict[str, list[Sample]] = {}
        for sample, _ in self._members:
            if sample.note:
                by_note.setdefault(sample.note, []).append(sample)
        lines = []
        for note, samples in by_note.items():
            who = ", ".join(
                f"{sample.name} ({sample.endpoint})"
                if sample.name and sample.role == "away"
                else _name(sample)
                for sample in samples
            )
            color = _color(samples[0])
            lines += [click.style(line, fg=color) for line in _wrapped(f"{who}: {note}", width)]
        return lines

    def _chart(self, width: int) -> list[str]:
        lines = []
        for title in _CHARTED:
            values = [totals[title] for totals in self._history]
            label = f"{title:5} {_short(values[-1]):>5} "
            values = values[-max(width - len(label) - len(" peak 00000"), 1) :]
            peak = max(value or 0 for value in values)
            bars = "".join(
                " " if value is None else _BARS[math.ceil(value / (peak or 1) * (len(_BARS) - 1))]
                for value in values
            )
            lines.append(f"{label}{bars} peak {_short(peak)}"[:width])
        return lines


def _name(sample: Sample) -> str:
    return sample.name or sample.endpoint


def _color(sample: Sample) -> str:
    if sample.role == "away":
        return "red"
    return "yellow" if sample.note else "green" if sample.role == "leader" else ""


def _short_cells(sample: Sample, figures: Figures) -> dict[str, str]:
    cells = dict(zip(_NUMBERS, _cells(sample, figures), strict=True))
    if sample.role != "away":
        cells |= {title: _short(figures[title]) for title in (*_CHARTED, "WATCHERS")}
        if (size_mib := (sample.size_bytes or 0) / _MIB) >= 1000:  # noqa: PLR2004  # four digits
            cells["SPACE"] = f"{size_mib / 1024:.1f} GiB"
    return {"MEMBER": _name(sample), "ENDPOINT": sample.endpoint, "ROLE": sample.role, **cells}


def _short(value: float | None) -> str:
    """Format a number in at most five characters."""
    if value is None:
        return "-"
    for unit, scale in (("", 1), ("k", 1e3), ("M", 1e6)):
        if len(text := f"{value / scale:.0f}{unit}") <= len("PUT/s"):
            return text
    return f"{value / 1e9:.0f}G"


def _clipped(text: str, width: int) -> str:
    return text if len(text) <= width else f"{text[: width - 1]}…"


def _wrapped(text: str, width: int, *, indent: int = 2) -> list[str]:
    hanging = " " * min(indent, width // 2)
    return textwrap.wrap(text, width, subsequent_indent=hanging, break_on_hyphens=False) or [""]
