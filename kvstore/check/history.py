"""Histories of client operations: the data types that all checks read, and their JSON lines.

docs/reference/history_format.md describes the format. Timestamps are seconds on a single clock;
only their order matters and, for leases, their differences.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Set
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from enum import StrEnum
from types import MappingProxyType

from kvstore.check.json_value import (
    Fields,
    Json,
    MalformedHistory,
    flag,
    integer,
    items,
    mapping,
    number,
    plain,
    text,
)

FORMAT = "kvstore-history"
VERSION = 1
NOTHING: Fields = MappingProxyType({})
FOREVER = float("inf")

_FIELDS = {
    "history": "format version complete start_revision start_keys",
    "operation": "client kind arguments invoke return outcome result error endpoint",
    "fault": "name start end target",
    "term": "name start end target",
    "watch": "watch client key range_end start_revision no_put no_delete prev_kv",
    "watch_response": "watch kind time revision events fragment compact_revision endpoint",
}
_ALIKE = 0.8
"""An unknown field name at least this similar to a known one (difflib's ratio) is a typo."""
_KNOWN = {kind: frozenset(("type", *fields.split())) for kind, fields in _FIELDS.items()}


class Outcome(StrEnum):
    """What a client knows about its operation when it stops waiting."""

    OK = "ok"
    """The operation took effect once, between invocation and return, with the recorded result."""
    REFUSED = "refused"
    """The operation did not take effect, and never will."""
    UNKNOWN = "unknown"
    """The operation may take effect once, at any time after its invocation, or never."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """One call of one client."""

    index: int
    """The zero-based position in the history, by which reports refer to the operation."""
    client: str
    kind: str
    arguments: Fields = field(default_factory=dict)
    invoked: float
    returned: float
    """When the client stopped waiting; `FOREVER` if it was still waiting at the end."""
    outcome: Outcome
    result: Json = None
    error: str = ""
    endpoint: str = ""
    """The member that received the request, if known."""

    @property
    def completed(self) -> float:
        """The latest time at which the operation can have taken effect."""
        return self.returned if self.outcome is Outcome.OK else FOREVER

    @property
    def fields(self) -> Fields:
        """The fields of the result; empty if the result is not a JSON object."""
        return self.result if isinstance(self.result, Mapping) else NOTHING


@dataclass(frozen=True, slots=True, kw_only=True)
class Band:
    """A time interval in the history: a fault, or a leader's term."""

    kind: str
    """`fault` or `term`."""
    name: str
    start: float
    end: float
    target: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One change, as reported by a watch."""

    key: str
    revision: int
    """The revision of the change: the mod_revision of its key-value."""
    is_delete: bool = False
    value: str = ""
    create_revision: int = 0
    """0 if it was not recorded; likewise `version`."""
    version: int = 0
    lease: int = 0
    previous: Fields | None = None
    """The key's previous `{"value": ..., "mod_revision": ...}`; None if it was not sent."""


class ResponseKind(StrEnum):
    """The kinds of watch responses."""

    CREATED = "created"
    EVENTS = "events"
    PROGRESS = "progress"
    CANCELED = "canceled"


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchResponse:
    """One response of a watch, as received."""

    kind: ResponseKind
    time: float
    revision: int
    """The header's revision."""
    events: tuple[Event, ...] = ()
    is_fragment: bool = False
    """Whether this is a fragment that the next response continues."""
    compact_revision: int = 0
    endpoint: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Watch:
    """One watch of one client, with its responses in the order of arrival."""

    name: str
    client: str
    key: str
    range_end: str = ""
    start_revision: int = 0
    no_put: bool = False
    no_delete: bool = False
    wants_previous: bool = False
    responses: tuple[WatchResponse, ...] = ()

    @property
    def created_revision(self) -> int | None:
        """The store's revision when the watch was created; None without a `created` response."""
        created = (r.revision for r in self.responses if r.kind is ResponseKind.CREATED)
        return next(created, None)

    @property
    def events(self) -> Iterator[Event]:
        """All events, in the order of arrival."""
        return (event for response in self.responses for event in response.events)


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    """Everything that was recorded in one run."""

    operations: tuple[Operation, ...] = ()
    watches: tuple[Watch, ...] = ()
    bands: tuple[Band, ...] = ()
    is_complete: bool = True
    """Whether the history includes all writes to the store, so that every revision has a writer."""
    start_revision: int = 1
    """The store's revision at the start of the history."""
    start_keys: tuple[Fields, ...] = ()
    """The key-values that existed at `start_revision`, in the form of a `get`'s result."""

    def __post_init__(self) -> None:
        for index, operation in enumerate(self.operations):
            if operation.index != index:
                raise MalformedHistory(f"operation {index} has the index {operation.index}")
            # `not (a <= b)` also rejects NaN, which would break all later comparisons.
            if not (operation.invoked <= operation.returned):
                raise MalformedHistory(f"operation {index} returns before it is invoked")

    @property
    def has_evidence(self) -> bool:
        """Whether the store responded at all; if not, every store could have produced this."""
        return any(o.outcome is Outcome.OK for o in self.operations) or any(
            watch.responses for watch in self.watches
        )

    @property
    def end(self) -> float:
        """The latest timestamp in the history."""
        return max(self._instants(), default=0.0)

    @property
    def start(self) -> float:
        """The earliest timestamp in the history."""
        return min(self._instants(), default=0.0)

    def _instants(self) -> Iterator[float]:
        for operation in self.operations:
            yield operation.invoked
            if operation.returned != FOREVER:
                yield operation.returned
        for watch in self.watches:
            yield from (response.time for response in watch.responses)
        for band in self.bands:
            yield band.start
            if band.end != FOREVER:
                yield band.end


def read_history(lines: Iterable[str]) -> History:
    """Read a history from JSON lines; empty lines are skipped.

    Raises:
        MalformedHistory: a line is not a valid record; the message gives its number.
    """
    reader = _Reader()
    for line_number, line in enumerate(lines, start=1):
        if line.strip():
            try:
                reader.add(mapping(json.loads(line), "a line"))
            except json.JSONDecodeError as problem:  # its own line number is always 1
                where = f"line {line_number}, column {problem.colno}"
                raise MalformedHistory(f"{where}: {problem.msg}") from problem
            except (MalformedHistory, ValueError, RecursionError) as problem:
                raise MalformedHistory(f"line {line_number}: {problem}") from problem
    return reader.history()


class _Reader:
    def __init__(self) -> None:
        self._header: Fields = NOTHING
        self._operations: list[Operation] = []
        self._bands: list[Band] = []
        self._watches: dict[str, tuple[Watch, list[WatchResponse]]] = {}

    def add(self, record: Fields) -> None:
        kind = record.get("type")
        known = _KNOWN.get(kind) if isinstance(kind, str) else None
        if known is not None and not record.keys() <= known:
            _refuse_mistyped(record, known)
        match kind:
            case "history":
                self._header = _checked_header(record)
            case "operation":
                self._operations.append(_operation(record, len(self._operations)))
            case "fault" | "term":
                self._bands.append(_band(record))
            case "watch":
                watch = _watch(record)
                if watch.name in self._watches:
                    raise MalformedHistory(f"watch {watch.name!r} is defined twice")
                self._watches[watch.name] = (watch, [])
            case "watch_response":
                name = text(record, "watch")
                if name not in self._watches:
                    raise MalformedHistory(f"a response for the undefined watch {name!r}")
                self._watches[name][1].append(_response(record))
            case other:
                raise MalformedHistory(f"unknown type {other!r}")

    def history(self) -> History:
        return History(
            operations=tuple(self._operations),
            watches=tuple(
                replace(watch, responses=tuple(received))
                for watch, received in self._watches.values()
            ),
            bands=tuple(self._bands),
            is_complete="complete" not in self._header or flag(self._header, "complete"),
            start_revision=integer(self._header, "start_revision", 1),
            start_keys=tuple(
                mapping(item, "a key-value") for item in items(self._header, "start_keys")
            ),
        )


def _refuse_mistyped(record: Fields, known: Set[str]) -> None:
    """Reject a field name that looks like a typo, since the intended field would count as null.

    Other unknown fields are ignored.
    """
    for name in record.keys() - known:
        if meant := get_close_matches(name.lower(), known - record.keys(), 1, _ALIKE):
            raise MalformedHistory(f"unknown field {name!r}; did you mean {meant[0]!r}?")


def write_history(history: History) -> Iterator[str]:
    """Yield newline-terminated lines that `read_history` parses back into `history`."""
    header: dict[str, Json] = {"type": "history", "format": FORMAT, "version": VERSION}
    if not history.is_complete:
        header["complete"] = False
    if history.start_revision != 1:
        header["start_revision"] = history.start_revision
    if history.start_keys:
        header["start_keys"] = history.start_keys
    yield _line(header)
    for band in history.bands:
        yield _line(_band_record(band))
    for operation in history.operations:
        yield _line(_operation_record(operation))
    for watch in history.watches:
        yield _line(_watch_record(watch))
        for response in watch.responses:
            yield _line(_response_record(watch.name, response))


def _line(record: Fields) -> str:
    return json.dumps(record, separators=(",", ":"), allow_nan=False, default=plain) + "\n"


def _checked_header(record: Fields) -> Fields:
    if record.get("format") != FORMAT or record.get("version") != VERSION:
        raise MalformedHistory(
            f"expected {FORMAT} version {VERSION}, "
            f"not {record.get('format')!r} version {record.get('version')!r}"
        )
    return record


def _operation(record: Fields, index: int) -> Operation:
    outcome = text(record, "outcome")
    if outcome not in set(Outcome):
        raise MalformedHistory(f"outcome must be ok, refused or unknown, not {outcome!r}")
    if outcome == Outcome.OK and record.get("return") is None:
        raise MalformedHistory("the outcome is ok, but 'return' is missing")
    return Operation(
        index=index,
        client=text(record, "client"),
        kind=text(record, "kind"),
        arguments=mapping(record.get("arguments", NOTHING), "'arguments'"),
        invoked=number(record, "invoke"),
        returned=FOREVER if record.get("return") is None else number(record, "return"),
        outcome=Outcome(outcome),
        result=record.get("result"),
        error=text(record, "error", ""),
        endpoint=text(record, "endpoint", ""),
    )


def _operation_record(operation: Operation) -> Fields:
    record: dict[str, Json] = {
        "type": "operation",
        "client": operation.client,
        "kind": operation.kind,
        "arguments": dict(operation.arguments),
        "invoke": operation.invoked,
        "outcome": operation.outcome.value,
    }
    if operation.returned != FOREVER:
        record["return"] = operation.returned
    if operation.result is not None:
        record["result"] = operation.result
    if operation.error:
        record["error"] = operation.error
    if operation.endpoint:
        record["endpoint"] = operation.endpoint
    return record


def _band(record: Fields) -> Band:
    return Band(
        kind=text(record, "type"),
        name=text(record, "name"),
        start=number(record, "start"),
        end=FOREVER if record.get("end") is None else number(record, "end"),
        target=text(record, "target", ""),
    )


def _band_record(band: Band) -> Fields:
    record: dict[str, Json] = {"type": band.kind, "name": band.name, "start": band.start}
    if band.end != FOREVER:
        record["end"] = band.end
    if band.target:
        record["target"] = band.target
    return record


def _watch(record: Fields) -> Watch:
    return Watch(
        name=text(record, "watch"),
        client=text(record, "client"),
        key=text(record, "key"),
        range_end=text(record, "range_end", ""),
        start_revision=integer(record, "start_revision", 0),
        no_put=flag(record, "no_put"),
        no_delete=flag(record, "no_delete"),
        wants_previous=flag(record, "prev_kv"),
    )


def _watch_record(watch: Watch) -> Fields:
    record: dict[str, Json] = {
        "type": "watch",
        "watch": watch.name,
        "client": watch.client,
        "key": watch.key,
    }
    optional: dict[str, Json] = {
        "range_end": watch.range_end,
        "start_revision": watch.start_revision,
        "no_put": watch.no_put,
        "no_delete": watch.no_delete,
        "prev_kv": watch.wants_previous,
    }
    return record | {name: value for name, value in optional.items() if value}


def _response(record: Fields) -> WatchResponse:
    kind = text(record, "kind")
    if kind not in set(ResponseKind):
        raise MalformedHistory(f"unknown kind of watch response {kind!r}")
    return WatchResponse(
        kind=ResponseKind(kind),
        time=number(record, "time"),
        revision=integer(record, "revision"),
        events=tuple(_event(mapping(item, "an event")) for item in items(record, "events")),
        is_fragment=flag(record, "fragment"),
        compact_revision=integer(record, "compact_revision", 0),
        endpoint=text(record, "endpoint", ""),
    )


def _response_record(watch: str, response: WatchResponse) -> Fields:
    record: dict[str, Json] = {
        "type": "watch_response",
        "watch": watch,
        "kind": response.kind.value,
        "time": response.time,
        "revision": response.revision,
    }
    if response.events:
        record["events"] = [_event_record(event) for event in response.events]
    optional: dict[str, Json] = {
        "fragment": response.is_fragment,
        "compact_revision": response.compact_revision,
        "endpoint": response.endpoint,
    }
    return record | {name: value for name, value in optional.items() if value}


def _event(record: Fields) -> Event:
    kind = text(record, "event")
    if kind not in {"put", "delete"}:
        raise MalformedHistory(f"an event is a put or a delete, not {kind!r}")
    previous = record.get("prev_kv")
    return Event(
        key=text(record, "key"),
        revision=integer(record, "mod_revision"),
        is_delete=kind == "delete",
        value=text(record, "value", ""),
        create_revision=integer(record, "create_revision", 0),
        version=integer(record, "version", 0),
        lease=integer(record, "lease", 0),
        previous=None if previous is None else mapping(previous, "'prev_kv'"),
    )


def _event_record(event: Event) -> Fields:
    record: dict[str, Json] = {
        "event": "delete" if event.is_delete else "put",
        "key": event.key,
        "mod_revision": event.revision,
    }
    optional: dict[str, Json] = {
        "value": event.value,
        "create_revision": event.create_revision,
        "version": event.version,
        "lease": event.lease,
    }
    record |= {name: value for name, value in optional.items() if value}
    if event.previous is not None:
        record["prev_kv"] = dict(event.previous)
    return record
