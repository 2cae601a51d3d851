"""Draws the page's charts, as SVG without scripts or external fonts, which Git hosts show too."""

import math
from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import NamedTuple

_COLORS = ("#e08a2e", "#4051b5")
_WIDTH = 760
_TOP = 64
"""Below the title and the legend."""
_LATENCY_TICKS = {1: "1 ms", 10: "10 ms", 100: "100 ms", 1000: "1 s", 10_000: "10 s"}


class Bar(NamedTuple):
    value: float
    text: str


def bars(title: str, sides: Sequence[str], rows: Mapping[str, Sequence[Bar]]) -> str:
    """Draw a pair of bars for each row. Units differ, so each row has its own scale."""
    left, longest, thickness, row_height = 270, 400, 16, 44
    shapes = []
    for number, (label, pair) in enumerate(rows.items()):
        top = _TOP + number * row_height
        shapes.append(_text(left - 10, top + thickness, label, "end"))
        for y, bar, color in zip((top, top + thickness), pair, _COLORS, strict=True):
            length = longest * bar.value / max(pair).value
            shapes.append(_box(left, y, length, thickness - 1, color))
            shapes.append(_text(left + length + 6, y + thickness / 2, bar.text))
    return _chart(title, sides, _TOP + len(rows) * row_height, shapes)


def latencies(title: str, sides: Mapping[str, Sequence[tuple[float, float]]]) -> str:
    """Draw each side's pairs of seconds since a crash and milliseconds, on a logarithmic scale."""
    left, width, height, decade = 70, 660, 270, 60
    times = [seconds for points in sides.values() for seconds, _ in points]
    first, last = math.floor(min(times)), math.ceil(max(times))

    def x(seconds: float) -> float:
        return left + width * (seconds - first) / (last - first)

    def y(ms: float) -> float:
        return _TOP + decade * math.log10(max(_LATENCY_TICKS) / ms)

    shapes = [_text(left + width / 2, _TOP + height + 36, "when the request was sent", "middle")]
    for ms, label in _LATENCY_TICKS.items():
        shapes += _box(left, y(ms), width, 1, "#ddd"), _text(left - 8, y(ms), label, "end")
    for second in range(first, last + 1):
        label, color = (f"{second:+} s", "#ddd") if second else ("crash", "black")
        shapes.append(_box(x(second), _TOP, 1, height, color))
        shapes.append(_text(x(second), _TOP + height + 14, label, "middle"))
    for points, color in zip(sides.values(), _COLORS, strict=True):
        line = " ".join(f"{x(seconds):.0f},{y(ms):.0f}" for seconds, ms in points)
        shapes.append(f'<polyline points="{line}" fill="none" stroke="{color}" stroke-width="2"/>')
    return _chart(title, sides, _TOP + height + 56, shapes)


def _chart(title: str, sides: Iterable[str], height: int, shapes: Iterable[str]) -> str:
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" height="{height}"',
        f' viewBox="0 0 {_WIDTH} {height}" font-family="sans-serif" font-size="13">',
        _box(0, 0, _WIDTH, height, "white"),  # the page may be dark
        _text(_WIDTH / 2, 18, title, "middle"),
    ]
    for x, side, color in zip((310, 390), sides, _COLORS, strict=True):
        lines += _box(x, 36, 12, 12, color), _text(x + 18, 42, side)
    return "\n".join([*lines, *shapes, "</svg>\n"])


def _box(x: float, y: float, width: float, height: float, color: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.0f}" height="{height}" fill="{color}"/>'


def _text(x: float, y: float, text: str, anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" dy=".35em" text-anchor="{anchor}">{escape(text)}</text>'
