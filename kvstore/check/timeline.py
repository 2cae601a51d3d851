"""Renders a history as a self-contained HTML page, with clients as rows and operations as bars.

The chart is inline SVG and works without the script, which adds details and zoom. The page's
content security policy forbids loading any other resource.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from html import escape
from string import Template

from kvstore.check.history import FOREVER, Band, History, Operation, Outcome, Watch
from kvstore.check.report import Report
from kvstore.check.verdict import Finding, Verdict
from kvstore.check.wording import call_text, cut, described, operation_text, outcome_text, printable

_ROW = 22
_BAR = 16
_HEADER = 44
"""The height of the axis and the terms above the first row."""
_WIDTH_MIN, _WIDTH_MAX = 1200, 24_000
_BAR_WIDTH = 16
"""The average width in pixels per operation of the busiest row."""
_LABELLED_MIN = 60
"""Narrower bars have no label."""
_TITLE_MAX = 180
_EVENT_TITLES_MAX = 2000
"""With more watch responses than this, their tooltips are omitted to bound the page size."""
_CLASSES = {Outcome.OK: "o", Outcome.REFUSED: "r", Outcome.UNKNOWN: "u"}
_MARKS = {Verdict.HOLDS: "✓", Verdict.VIOLATED: "✗", Verdict.UNKNOWN: "?"}


def timeline(report: Report) -> str:
    """Return the HTML page, which takes about 300 bytes per operation."""
    history = report.history
    failing = frozenset(
        index
        for finding in report.findings
        if finding.verdict is Verdict.VIOLATED
        for index in finding.operations
    )
    watches = frozenset(f.watch for f in report.findings if f.verdict is Verdict.VIOLATED)
    picture = _Picture(history, failing, watches, report.descriptions)
    page = _PAGE.substitute(
        verdict=report.verdict.value,
        findings="\n".join(_finding(finding) for finding in report.findings),
        failing=_failing_part(report),
        labels=picture.labels(),
        chart=picture.chart(),
    )
    return printable(page)


def _finding(finding: Finding) -> str:
    steps = "".join(f"<li>{escape(step)}</li>" for step in finding.steps)
    links = " ".join(f'<a href="#o{index}">#{index}</a>' for index in finding.operations[:40])
    if finding.watch:
        links += f' <a href="#{_watch_id(finding.watch)}">⊙ {escape(finding.watch)}</a>'
    return (
        f'<li class="{finding.verdict.value}"><b>{_MARKS[finding.verdict]} '
        f"{escape(finding.guarantee)}</b>: {escape(finding.summary)} {links}"
        f"{f'<ul>{steps}</ul>' if steps else ''}</li>"
    )


# --- the whole history


@dataclass(frozen=True, slots=True)
class _Row:
    label: str
    bars: tuple[Operation, ...] = ()
    watches: tuple[Watch, ...] = ()


class _Picture:
    def __init__(
        self,
        history: History,
        failing: frozenset[int],
        failing_watches: frozenset[str],
        descriptions: Mapping[int, str],
    ) -> None:
        self._descriptions = descriptions
        self._history = history
        self._failing = failing
        self._failing_watches = failing_watches
        self._rows = [
            *_client_rows(history),
            *_watch_rows(history),
        ]
        busiest = max((len(row.bars) for row in self._rows), default=0)
        self._width = min(max(busiest * _BAR_WIDTH, _WIDTH_MIN), _WIDTH_MAX)
        self._start = history.start
        self._span = (history.end - history.start) or 1.0
        self._height = _HEADER + _ROW * len(self._rows) + 4
        received = sum(len(watch.responses) for watch in history.watches)
        self._has_event_titles = received <= _EVENT_TITLES_MAX

    def labels(self) -> str:
        """Return the fixed column of row labels."""
        names = "".join(
            f"<text x=4 y={_HEADER + _ROW * place + 12}{self._mark(row)}>{escape(row.label)}</text>"
            for place, row in enumerate(self._rows)
        )
        leader = "<text x=4 y=36 class=s>leader</text>"
        return f"<svg width=140 height={self._height}>{leader}{names}</svg>"

    def _mark(self, row: _Row) -> str:
        is_failing = any(watch.name in self._failing_watches for watch in row.watches)
        return " class=f" if is_failing else ""

    def chart(self) -> str:
        """Return the chart as SVG."""
        parts = [*self._axis(), *self._bands()]
        for place, row in enumerate(self._rows):
            y = _HEADER + _ROW * place
            parts.append(f"<path class=g d='M0 {y + _ROW - 3}H{self._width}'/>")
            parts += [self._bar(operation, y) for operation in row.bars]
            for watch in row.watches:
                parts += self._responses(watch, y)
        return (
            f"<svg id=chart width={self._width} height={self._height} "
            f'viewBox="0 0 {self._width} {self._height}" preserveAspectRatio=none>'
            f"{''.join(parts)}</svg>"
        )

    def _x(self, instant: float) -> float:
        instant = min(instant, self._start + self._span)
        return round((instant - self._start) / self._span * self._width, 1)

    def _axis(self) -> Iterator[str]:
        for tick in range(0, self._width, 200):
            instant = self._start + tick / self._width * self._span
            yield f"<path class=g d='M{tick} 14V{self._height}'/>"
            yield f"<text x={tick + 2} y=10 class=s>{instant:.3f} s</text>"

    def _bands(self) -> Iterator[str]:
        for band in self._history.bands:
            x, end = self._x(band.start), self._x(band.end)
            width = max(round(end - x, 1), 1)
            title = f"<title>{escape(_band_text(band))}</title>"
            if band.kind == "term":
                yield f"<rect class=t x={x} y=24 width={width} height=14>{title}</rect>"
                yield f"<text x={x + 3} y=35 class=s>{escape(f'{band.name} {band.target}')}</text>"
            else:
                height = self._height - 14
                yield f"<rect class=x x={x} y=14 width={width} height={height}>{title}</rect>"
                yield f"<text x={x + 3} y=22 class=s>{escape(f'{band.name} {band.target}')}</text>"

    def _bar(self, operation: Operation, y: int) -> str:
        x, end = self._x(operation.invoked), self._x(operation.returned)
        width = max(round(end - x, 1), 1.5)
        kind = _CLASSES[operation.outcome]
        identity = f" id=o{operation.index}" if operation.index in self._failing else ""
        if identity:
            kind = f'"{kind} f"'
        title = escape(_cut(_line(operation, self._descriptions)), quote=False)
        bar = (
            f"<rect class={kind}{identity} x={x} y={y} width={width} height={_BAR}>"
            f"<title>{title}</title></rect>"
        )
        if width < _LABELLED_MIN:
            return bar
        text = _cut(self._descriptions.get(operation.index) or call_text(operation), int(width / 6))
        style = "d" if operation.outcome is Outcome.UNKNOWN else "i"
        return f"{bar}<text x={x + 3} y={y + 12} class={style}>{escape(text, quote=False)}</text>"

    def _responses(self, watch: Watch, y: int) -> Iterator[str]:
        kind = "w"
        if watch.name in self._failing_watches:
            kind = '"w f"'
            x, end = (self._x(watch.responses[place].time) for place in (0, -1))
            width = max(round(end - x, 1), 2)
            yield (
                f"<rect id={_watch_id(watch.name)} class=h x={x - 6} y={y - 2} "
                f"width={width + 12} height={_BAR + 4}><title>{escape(watch.name)}</title></rect>"
            )
        if not self._has_event_titles:
            ticks = "".join(f"M{self._x(r.time)} {y + 3}v10" for r in watch.responses)
            yield f"<path class={kind} d='{ticks}'/>"
            return
        for response in watch.responses:
            events = ", ".join(
                f"{'delete' if e.is_delete else 'put'} {e.key}@{e.revision}"
                for e in response.events
            )
            text = _cut(
                f"{watch.name} {response.kind.value} at {response.time:.6f}, "
                f"revision {response.revision} {events}"
            )
            yield (
                f"<circle class={kind} cx={self._x(response.time)} cy={y + 8} r=4>"
                f"<title>{escape(text, quote=False)}</title></circle>"
            )


def _client_rows(history: History) -> Iterator[_Row]:
    """Yield one row per client, plus extra rows where its operations overlap."""
    by_client: dict[str, list[Operation]] = {}
    for operation in sorted(history.operations, key=lambda o: (o.invoked, o.index)):
        by_client.setdefault(operation.client, []).append(operation)
    for client, operations in sorted(by_client.items(), key=lambda item: _natural(item[0])):
        lanes: list[list[Operation]] = []
        for operation in operations:
            free = (lane for lane in lanes if lane[-1].returned <= operation.invoked)
            lane = next(free, None)
            if lane is None:
                lanes.append([operation])
            else:
                lane.append(operation)
        for number, lane in enumerate(lanes):
            yield _Row(client if number == 0 else f"{client} +{number}", tuple(lane))


def _watch_rows(history: History) -> Iterator[_Row]:
    """Yield one row per client, plus extra rows where its watches overlap."""
    by_client: dict[str, list[Watch]] = {}
    for watch in history.watches:
        if watch.responses:
            by_client.setdefault(watch.client, []).append(watch)
    for client in sorted(by_client, key=_natural):
        watches = by_client[client]
        lanes: list[list[Watch]] = []
        for watch in sorted(watches, key=lambda watch: watch.responses[0].time):
            begin = watch.responses[0].time
            free = (lane for lane in lanes if lane[-1].responses[-1].time <= begin)
            lane = next(free, None)
            if lane is None:
                lanes.append([watch])
            else:
                lane.append(watch)
        for lane in lanes:
            names = lane[0].name if len(lane) == 1 else f"{lane[0].name} …"
            yield _Row(f"{names} ⊙", watches=tuple(lane))


def _watch_id(name: str) -> str:
    """Return an element id for a watch that needs no quoting in markup."""
    return "w" + "".join(c if c.isascii() and c.isalnum() else f"-{ord(c):x}-" for c in name)


def _natural(name: str) -> tuple[int, str]:
    """Return a sort key that puts c2 before c10."""
    return (len(name), name)


def _band_text(band: Band) -> str:
    end = "the end" if band.end == FOREVER else f"{band.end:.3f} s"
    return f"{band.kind} {band.name} {band.target}: {band.start:.3f} s to {end}"


def _cut(text: str, length: int = _TITLE_MAX) -> str:
    return cut(text, length)


def _line(operation: Operation, descriptions: Mapping[int, str]) -> str:
    return operation_text(operation, lambda o: descriptions.get(o.index) or described(o))


# --- the failing part


def _failing_part(report: Report) -> str:
    """Render only the operations of the first violation, in time order."""
    violation = report.violation
    if violation is None or not violation.operations:
        return ""
    operations = [report.history.operations[index] for index in violation.operations]
    instants = _instants(operations)
    step = 900 / len(instants)
    place_of = {instant: place for place, instant in enumerate(instants)}
    clients = list(dict.fromkeys(o.client for o in sorted(operations, key=lambda o: o.invoked)))
    parts = []
    for number, operation in enumerate(sorted(operations, key=lambda o: o.invoked)):
        y = 6 + 40 * number
        x = 120 + round(step * place_of[operation.invoked], 1)
        end = 120 + round(step * place_of.get(operation.returned, len(instants)), 1)
        usual = f"{call_text(operation)} → {outcome_text(operation)}"
        text = f"#{operation.index} {report.descriptions.get(operation.index, usual)}"
        title = _line(operation, report.descriptions)
        color = clients.index(operation.client) % 2
        parts.append(
            f"<text x=4 y={y + 29} class=k{color}>{escape(operation.client)}</text>"
            f"<text x={x} y={y + 12}>{escape(_cut(text, 140))}</text>"
            f'<rect class="{_CLASSES[operation.outcome]} f" x={x} y={y + 17} '
            f"width={max(end - x, 2)} height={_BAR}><title>{escape(title)}"
            f"</title></rect>"
        )
    height = 10 + 40 * len(operations)
    return (
        f"<h2>The failing part</h2><p>{escape(violation.summary)}. Times are in order, but "
        f"not to scale.</p><div class=scroll><svg id=failing width=1500 height={height}>"
        f"{''.join(parts)}</svg></div>"
    )


def _instants(operations: Sequence[Operation]) -> list[float]:
    instants: Iterable[float] = (i for o in operations for i in (o.invoked, o.returned))
    return sorted({instant for instant in instants if instant != FOREVER})


_PAGE = Template("""\
<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy"
 content="default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'">
<title>history: $verdict</title>
<style>
body { font: 14px/1.45 system-ui, sans-serif; margin: 16px 16px 72px;
 color: #1c2126; background: #fff }
h1 { font-size: 20px; margin: 0 0 8px }
h2 { font-size: 16px; margin: 20px 0 4px }
ul.findings { list-style: none; padding: 0 }
ul.findings ul { font: 12px/1.5 ui-monospace, monospace; color: #444 }
li.holds > b { color: #1d7a46 } li.violated > b { color: #b3261e } li.unknown > b { color: #8a5a00 }
.scroll { overflow-x: auto }
.chart { display: flex; border: 1px solid #d5dade }
.chart .scroll { flex: 1 }
svg { display: block; font: 12px system-ui, sans-serif; flex: none }
.s { font-size: 10px; fill: #59636b }
.i { font-size: 10px; fill: #fff; pointer-events: none }
.g { stroke: #e6eaed; fill: none }
.o, .r { stroke: #fff; stroke-width: .5 }
.o { fill: #2f7fb8 } .r { fill: #aab2b8 } .u { fill: url(#unknown); stroke: #c98a12 }
.f { stroke: #b3261e; stroke-width: 3; fill-opacity: .75 }
.t { fill: #d7e8d4 } .x { fill: #f3b8a8; fill-opacity: .4 }
.w { fill: #7a4fb5; stroke: #7a4fb5 } .w.f { fill: #b3261e }
.h { fill: none; stroke: #b3261e; stroke-width: 2 }
text.f { fill: #b3261e; stroke: none; font-weight: 600 }
.d { font-size: 10px; pointer-events: none }
.k0 { font-weight: 600 } .k1 { font-weight: 600; fill: #1d5d86 }
.zoomed .i, .zoomed .d, .zoomed .s { display: none }
rect:target { stroke: #000; stroke-width: 4 }
.key span { display: inline-block; padding: 0 8px; margin-right: 8px; border-radius: 3px }
#details { position: fixed; left: 0; right: 0; bottom: 0; min-height: 24px; padding: 8px 16px;
 background: #1c2126; color: #fff; font: 12px/1.5 ui-monospace, monospace; white-space: pre-wrap }
</style>
</head>
<body>
<svg width="0" height="0" style="position:absolute"><defs>
<pattern id="unknown" width="6" height="6" patternUnits="userSpaceOnUse">
<rect width="6" height="6" fill="#f6dfb0"/><path d="M0 6L6 0" stroke="#c98a12"/></pattern>
</defs></svg>
<h1>Verdict: $verdict</h1>
$failing
<h2>Findings</h2>
<ul class="findings">
$findings
</ul>
<h2>The history</h2>
<p class="key"><span style="background:#2f7fb8;color:#fff">ok</span><span
 style="background:#aab2b8">refused</span><span style="background:#f6dfb0">unknown</span><span
 style="border:2px solid #b3261e">failing part</span><span
 style="background:#f9dbd3">fault</span><span
 style="background:#d7e8d4">leader's term</span><span
 id="zoom" hidden><button>&minus;</button> <button>+</button></span></p>
<div class="chart">
$labels
<div class="scroll" id="scroll">
$chart
</div>
</div>
<div id="details">Hover over a bar for its details.</div>
<script>
"use strict";
const details = document.getElementById("details"), chart = document.getElementById("chart");
const scroll = document.getElementById("scroll"), width = chart.viewBox.baseVal.width;
document.addEventListener("mouseover", event => {
  const title = event.target.querySelector && event.target.querySelector(":scope > title");
  if (title && event.target.closest("svg")) details.textContent = title.textContent;
});
let zoom = 1;
function zoomBy(factor) {
  const middle = (scroll.scrollLeft + scroll.clientWidth / 2) / zoom;
  zoom = Math.min(64, Math.max(1 / 16, zoom * factor));
  chart.setAttribute("width", width * zoom);
  chart.classList.toggle("zoomed", zoom !== 1);
  scroll.scrollLeft = middle * zoom - scroll.clientWidth / 2;
}
const [out, into] = document.querySelectorAll("#zoom button");
out.onclick = () => zoomBy(1 / 2);
into.onclick = () => zoomBy(2);
document.getElementById("zoom").hidden = false;
</script>
</body>
</html>
""")
