"""Draws a run's timeline on the checker's HTML page."""

import re

from kvstore.check.history import FOREVER, Band, History, Operation, Outcome
from kvstore.check.spans import Span
from kvstore.check.timeline import annotated_timeline
from kvstore.simulation.timeline import Entry, Kind

_REQUEST = re.compile(r"(.+)\.\d+")
_ELECTION = "becomes the leader of "
_ROWS = {
    Kind.RENEWAL: "renewals",
    Kind.EXPIRY: "expiries",
    Kind.WATCH: "watches",
    Kind.ARRIVAL: "arrivals",
    Kind.LOG: "log",
    Kind.RECOVERY: "notes",
    Kind.LOSS: "lost calls",
    None: "notes",
}


def page(entries: list[Entry], summary: str) -> str:
    """Return the page. It begins with `summary`, which is plain text."""
    shown = [entry for entry in entries if not entry.is_background]
    requests = [entry for entry in shown if _is_request(entry)]
    elections = [
        entry for entry in shown if entry.kind is None and entry.text.startswith(_ELECTION)
    ]
    faults = [entry for entry in shown if entry.is_fault]
    drawn = {id(entry) for entry in (*requests, *elections, *faults)}
    failed = {entry.actor for entry in faults}
    history = History(
        operations=tuple(_operation(n, entry, failed) for n, entry in enumerate(requests)),
        bands=(*_terms(elections), *map(_fault, faults)),
    )
    return annotated_timeline(
        history,
        {n: f"{entry.actor} {entry.description}" for n, entry in enumerate(requests)},
        [_span(entry) for entry in shown if id(entry) not in drawn],
        summary=summary,
        log="\n".join(map(str, shown)),
    )


def _is_request(entry: Entry) -> bool:
    is_numbered = _REQUEST.fullmatch(entry.actor) and not entry.is_fault and entry.kind is None
    return entry.request is not None or bool(is_numbered)


def _operation(index: int, request: Entry, failed: set[str]) -> Operation:
    numbered = _REQUEST.fullmatch(request.actor)
    is_unanswered = request.request is not None and request.text != "Watch" and not request.result
    if is_unanswered or (numbered and request.actor in failed):
        outcome = Outcome.UNKNOWN
    elif request.request is not None and isinstance(request.result, str) and request.result:
        outcome = Outcome.UNKNOWN if "timed out" in request.result else Outcome.REFUSED
    else:
        outcome = Outcome.OK
    return Operation(
        index=index,
        client=numbered[1] if numbered else request.actor,
        kind=request.text,
        invoked=request.at_s,
        returned=request.until_s or request.at_s,
        outcome=outcome,
    )


def _terms(elections: list[Entry]) -> list[Band]:
    ends = [*(entry.at_s for entry in elections[1:]), FOREVER]
    return [
        Band(
            kind="term",
            name=entry.text.removeprefix(_ELECTION),
            start=entry.at_s,
            end=end,
            target=entry.actor,
        )
        for entry, end in zip(elections, ends, strict=False)
    ]


def _fault(fault: Entry) -> Band:
    end = fault.until_s or fault.at_s
    return Band(kind="fault", name=fault.actor, target=fault.text, start=fault.at_s, end=end)


def _span(entry: Entry) -> Span:
    if entry.kind is Kind.HOLD:
        text = f"{entry.actor} ({entry.result!s})" if entry.result else entry.actor
        end = entry.until_s or FOREVER
        return Span(row=entry.subject, text=text, start=entry.at_s, end=end, is_hold=True)
    row, end = f"{entry.actor} {_ROWS[entry.kind]}", entry.until_s or entry.at_s
    return Span(row=row, text=entry.description, start=entry.at_s, end=end)
