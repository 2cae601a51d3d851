"""Renders a history as a self-contained HTML page, with clients as rows and operations as bars.

The chart is inline SVG and works without the script, which adds details and zoom. The page's
content security policy forbids loading any other resource.
"""

import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from html import escape

from kvstore.check.history import FOREVER, Band, History, Operation, Outcome, Watch
from kvstore.check.page import PAGE
from kvstore.check.report import Report
from kvstore.check.spans import Span, holds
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
_HOLDER_LABELLED_MIN = 18
_MARGIN = 1.01
"""Room for what happens at the last instant."""
_TITLE_MAX = 180
_EVENT_TITLES_MAX = 2000
"""With more watch responses than this, their tooltips are omitted to bound the page size."""
_CLASSES = {Outcome.OK: "o", Outcome.REFUSED: "r", Outcome.UNKNOWN: "u"}
_MARKS = {Verdict.HOLDS: "✓", Verdict.VIOLATED: "✗", Verdict.UNKNOWN: "?"}
_INSTANT = re.compile(r"(?<![\d.])-?\d+\.\d{6}(?= s\b| \.\. )|(?<= \.\. )-?\d+\.\d{6}(?=\])")
"""A time as the findings write it: `1.000000 s` or `[1.000000 .. 2.000000]`."""


def timeline(report: Report) -> str:
    """Return the HTML page, which takes about 300 bytes per operation.

    Its times count from the start of the history, whose own clock may show a machine's uptime.
    """
    origin = report.history.start
    spans = [
        replace(span, start=span.start - origin, end=span.end - origin)
        for span in holds(report.history)
    ]
    report = _counted_from(origin, report)
    violations = [finding for finding in report.findings if finding.verdict is Verdict.VIOLATED]
    failing = frozenset(index for finding in violations for index in finding.operations)
    watches = frozenset(finding.watch for finding in violations)
    findings = "\n".join(map(_finding, report.findings))
    return _page(
        f"history: {report.verdict.value}",
        _Picture(report.history, failing, watches, report.descriptions, spans),
        above=f"<h1>Verdict: {report.verdict.value}</h1>\n{_failing_part(report)}\n"
        f'<h2>Findings</h2>\n<ul class="findings">\n{findings}\n</ul>',
        below=f"<p>Add {origin:.6f} s for the history's own timestamps.</p>" if origin else "",
    )


def annotated_timeline(
    history: History,
    descriptions: Mapping[int, str],
    spans: Sequence[Span],
    *,
    summary: str,
    log: str,
) -> str:
    """Return the page of a history that was not checked, between two blocks of plain text.

    The first line of `summary` is the heading. Times are shown as they are, but not to scale:
    requests of milliseconds must be told apart between waits of minutes.
    """
    heading, _, details = summary.partition("\n")
    return _page(
        heading,
        _StretchedPicture(history, frozenset(), frozenset(), descriptions, spans),
        above=f"<h1>{escape(heading)}</h1>\n<pre>{escape(details.strip())}</pre>",
        below="<p>The time axis is stretched around requests.</p>\n"
        f"<h2>As text</h2>\n<pre>{escape(log)}</pre>",
    )


def _page(title: str, picture: "_Picture", *, above: str, below: str) -> str:
    labels, chart = picture.labels(), picture.chart()
    return printable(
        PAGE.substitute(title=escape(title), above=above, labels=labels, chart=chart, below=below)
    )


def _counted_from(origin: float, report: Report) -> Report:
    """Return the report with `origin` subtracted from all times, also in the findings' text."""

    def reworded(text: str) -> str:
        return _INSTANT.sub(lambda match: f"{max(float(match[0]) - origin, 0):.6f}", text)

    def shifted(watch: Watch) -> Watch:
        responses = tuple(replace(each, time=each.time - origin) for each in watch.responses)
        return replace(watch, responses=responses)

    history = replace(
        report.history,
        operations=tuple(
            replace(o, invoked=o.invoked - origin, returned=o.returned - origin)
            for o in report.history.operations
        ),
        watches=tuple(map(shifted, report.history.watches)),
        bands=tuple(
            replace(band, start=band.start - origin, end=band.end - origin)
            for band in report.history.bands
        ),
    )
    findings = tuple(
        replace(each, summary=reworded(each.summary), steps=tuple(map(reworded, each.steps)))
        for each in report.findings
    )
    return replace(report, history=history, findings=findings)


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
    spans: tuple[Span, ...] = ()


class _Picture:
    def __init__(
        self,
        history: History,
        failing: frozenset[int],
        failing_watches: frozenset[str],
        descriptions: Mapping[int, str],
        spans: Sequence[Span],
    ) -> None:
        self._descriptions = descriptions
        self._history = history
        self._failing = failing
        self._failing_watches = failing_watches
        self._rows = [
            *_span_rows(span for span in spans if span.is_hold),
            *_client_rows(history),
            *_watch_rows(history),
            *_span_rows(span for span in spans if not span.is_hold),
        ]
        busiest = max((len(row.bars) for row in self._rows), default=0)
        self._width = min(max(busiest * _BAR_WIDTH, _WIDTH_MIN), _WIDTH_MAX)
        # Not the ends of spans: a lease may be certain to last long after everything else.
        self._duration = _MARGIN * max([history.end, *(span.start for span in spans)]) or 1.0
        self._height = _HEADER + _ROW * len(self._rows) + 4
        received = sum(len(watch.responses) for watch in history.watches)
        self._has_event_titles = received <= _EVENT_TITLES_MAX

    def labels(self) -> str:
        """Return the fixed column of row labels."""
        names = "".join(
            f"<text x=4 y={_HEADER + _ROW * place + 12}{self._mark(row)}>"
            f"<title>{escape(row.label)}</title>{escape(row.label)}</text>"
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
            parts += [self._span(span, y) for span in row.spans]
            for watch in row.watches:
                parts += self._responses(watch, y)
        return (
            f"<svg id=chart width={self._width} height={self._height} "
            f'viewBox="0 0 {self._width} {self._height}" preserveAspectRatio=none>'
            f"{''.join(parts)}</svg>"
        )

    def _x(self, instant: float) -> float:
        return round(min(instant / self._duration, 1) * self._width, 1)

    def _instant(self, x: float) -> float:
        return x / self._width * self._duration

    def _axis(self) -> Iterator[str]:
        for tick in range(0, self._width, 200):
            instant = self._instant(tick)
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
        width = max(round(end - x, 1), 2.5)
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

    def _span(self, span: Span, y: int) -> str:
        x, end = self._x(span.start), self._x(span.end)
        times = f"{span.start:.3f} s" if span.start == span.end else _interval(span.start, span.end)
        title = f"<title>{escape(_cut(f'{times}, {span.row}: {span.text}'))}</title>"
        if span.start == span.end and not span.is_hold:
            return f"<circle class=n cx={x} cy={y + 8} r=4>{title}</circle>"
        width, kind = max(round(end - x, 1), 3), "l" if span.is_hold else "n"
        text = escape(_cut(span.text, int(width / 6))) if width >= _HOLDER_LABELLED_MIN else ""
        return (
            f"<rect class={kind} x={x} y={y} width={width} height={_BAR}>{title}</rect>"
            f"<text x={x + 3} y={y + 12} class=i>{text}</text>"
        )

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


class _StretchedPicture(_Picture):
    """Shares half of the width by time, and half equally among the operations' starts and ends."""

    @cached_property
    def _scale(self) -> tuple[list[float], list[float]]:
        instants = sorted({0.0, *_instants(self._history.operations), self._duration})
        return instants, [
            (rank / (len(instants) - 1) + instant / self._duration) / 2 * self._width
            for rank, instant in enumerate(instants)
        ]

    def _x(self, instant: float) -> float:
        return round(_interpolated(min(instant, self._duration), *self._scale), 1)

    def _instant(self, x: float) -> float:
        return _interpolated(x, *reversed(self._scale))


def _interpolated(value: float, inputs: list[float], outputs: list[float]) -> float:
    end = bisect_left(inputs, value, 1, len(inputs) - 1)
    share = (value - inputs[end - 1]) / (inputs[end] - inputs[end - 1])
    return outputs[end - 1] + share * (outputs[end] - outputs[end - 1])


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


def _span_rows(spans: Iterable[Span]) -> Iterator[_Row]:
    """Yield the rows that the spans name, plus extra rows where spans overlap."""
    rows: dict[str, list[list[Span]]] = {}
    for span in sorted(spans, key=lambda span: span.start):
        lanes = rows.setdefault(span.row, [])
        lane = next((lane for lane in lanes if lane[-1].end <= span.start), None)
        if lane is None:
            lanes.append([span])
        else:
            lane.append(span)
    for row in sorted(rows):
        for number, lane in enumerate(rows[row]):
            yield _Row(row if number == 0 else f"{row} +{number}", spans=tuple(lane))


def _watch_id(name: str) -> str:
    """Return an element id for a watch that needs no quoting in markup."""
    return "w" + "".join(c if c.isascii() and c.isalnum() else f"-{ord(c):x}-" for c in name)


def _natural(name: str) -> tuple[int, str]:
    """Return a sort key that puts c2 before c10."""
    return (len(name), name)


def _band_text(band: Band) -> str:
    return f"{band.kind} {band.name} {band.target}: {_interval(band.start, band.end)}"


def _interval(start: float, end: float) -> str:
    return f"{start:.3f} s to {'the end' if end == FOREVER else f'{end:.3f} s'}"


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
