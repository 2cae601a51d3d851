"""The record of a run: requests with their results, faults, elections and the test's own lines.

`observer` adds renewals, expiries, watch events and who holds what. Requests are kept encoded, and
are decoded only if the timeline is printed.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum, auto

from google.protobuf.message import DecodeError

from kvstore.base.key_range import prefix_end
from kvstore.wire.pb import kv_pb2, rpc_pb2

_TEXT_MAX = 40
_REQUEST_MAX = 120
_ITEMS_MAX = 4
_CONTEXT = 8
"""The entries shown before and after each fault in an excerpt."""
_TAIL = 20
_LOGS_MAX = 3
"""The log records shown after each entry in an excerpt."""
_HELD_MAX = 8
"""The most keys, and holders of each, that a summary lists."""
_OPERATORS = ("==", ">", "<", "!=")
_TARGETS = ("version", "create_revision", "mod_revision", "value", "lease")


class Kind(Enum):
    """What an entry records, unless it is a request, a fault or a note."""

    RENEWAL = auto()
    EXPIRY = auto()
    WATCH = auto()
    HOLD = auto()
    ARRIVAL = auto()
    LOG = auto()
    RECOVERY = auto()
    LOSS = auto()


@dataclass(slots=True)
class Entry:
    """Something that happened. For a request to the store, `text` is the method's name."""

    at_s: float
    actor: str
    text: str
    request: bytes | None = None
    result: bytes | str = ""
    """The encoded response, or the error."""
    is_fault: bool = False
    is_background: bool = False
    """Whether an excerpt leaves it out, as it does with an API server's requests to the store."""
    checksum: int = 0
    """Of the data that `text` and `result` only summarize, so that the digest covers it."""
    kind: Kind | None = None
    until_s: float | None = None
    """When the response came, the fault or the hold ended, or the last folded renewal came."""
    subject: str = ""
    """What is held."""
    site: object = field(default=None, repr=False, compare=False)
    """The `CallSite` of a request. The digest leaves it out, so that an edit does not change it."""

    @property
    def description(self) -> str:
        """What happened, without the time and the actor."""
        if self.kind is Kind.HOLD:
            return f"{self.text} {_end_of(self)}"
        if self.request is None:
            return f"{self.text} -> {self.result!s}" if self.result else self.text
        try:
            return _call(self.text, self.request, self.result)
        except DecodeError:
            return f"{self.text} (malformed)"

    def __str__(self) -> str:
        """Return one line."""
        mark = "!" if self.is_fault else " "
        return f"{self.at_s:9.3f} {mark} {self.actor:<12} {self.description}"


def digest(entries: list[Entry]) -> str:
    """Return a hash that is equal for equal runs."""
    return hashlib.sha256(repr(entries).encode()).hexdigest()[:16]


def excerpt(entries: list[Entry]) -> str:
    """Return the lines around each fault, each expiry and who took over, and the last ones."""
    entries = [entry for entry in entries if not entry.is_background]
    # Log records are not counted, so that they do not crowd out the requests.
    counted = [entry for entry in entries if entry.kind is not Kind.LOG]
    shown = set(range(len(counted) - _TAIL, len(counted)))
    for index, entry in enumerate(counted):
        if entry.is_fault or entry.kind is Kind.RECOVERY:
            shown.update(range(index - _CONTEXT, index + _CONTEXT + 1))
        elif entry.kind in {Kind.EXPIRY, Kind.ARRIVAL}:
            shown.update((index, index + 1))
    lines, skipped, index, logs = [], 0, -1, 0
    for entry in entries:
        index, logs = (index, logs + 1) if entry.kind is Kind.LOG else (index + 1, 0)
        if index not in shown or logs > _LOGS_MAX:
            skipped += 1
            continue
        if skipped:
            lines.append(f"{'...':>9}   ({skipped} omitted)")
        lines.append(str(entry))
        skipped = 0
    if skipped:
        lines.append(f"{'...':>9}   ({skipped} omitted)")
    return "\n".join(lines)


def holders(entries: list[Entry]) -> list[str]:
    """Return lines that say who held each lock or leased key, and when."""
    by_subject: dict[str, list[Entry]] = {}
    for entry in entries:
        if entry.kind is Kind.HOLD and not entry.is_background:
            by_subject.setdefault(entry.subject, []).append(entry)
    # What changed hands is more likely to matter than, say, each worker's registration.
    subjects = sorted(by_subject, key=lambda subject: len(by_subject[subject]) == 1)
    lines = []
    for subject in subjects[:_HELD_MAX]:
        holds = by_subject[subject]
        lines.append(f"  {subject}")
        if len(holds) > _HELD_MAX:
            lines.append(f"    ({len(holds) - _HELD_MAX} omitted)")
        lines += [f"    {h.actor} from {h.at_s:.3f} {_end_of(h)}" for h in holds[-_HELD_MAX:]]
    if len(subjects) > _HELD_MAX:
        lines.append(f"  ({len(subjects) - _HELD_MAX} more keys)")
    return lines


def events_text(events: Iterable[kv_pb2.Event]) -> str:
    """Describe the events of one watch response."""
    return _joined(
        [
            f"delete {quoted(event.kv.key)} (revision {event.kv.mod_revision})"
            if event.type == kv_pb2.Event.DELETE
            else f"put {_pair(event.kv)} (revision {event.kv.mod_revision})"
            for event in events
        ]
    )


def _end_of(hold: Entry) -> str:
    return "to the end" if hold.until_s is None else f"until {hold.until_s:.3f} ({hold.result!s})"


def _pair(kv: kv_pb2.KeyValue) -> str:
    return f"{quoted(kv.key)} = {quoted(kv.value)}"


def _call(method: str, request: bytes, result: bytes | str) -> str:
    if method == "Watch":
        create = rpc_pb2.WatchRequest.FromString(request).create_request
        since = f" from revision {create.start_revision}" if create.start_revision else ""
        return f"watch {_keys(create.key, create.range_end)}{since}" + (
            f" -> {result!s}" if result else ""
        )
    name = {"Compact": "Compaction"}.get(method, method)
    if not hasattr(rpc_pb2, f"{name}Request"):
        return f"{method} -> {result or 'no response' if isinstance(result, str) else 'ok'}"
    decoded = getattr(rpc_pb2, f"{name}Request").FromString(request)
    text = _cut(_request(decoded) or method)
    if isinstance(result, str):
        return f"{text} -> {result or 'no response'}"
    response = getattr(rpc_pb2, f"{name}Response").FromString(result)
    if name != "Txn":
        return f"{text} -> {_response(response)}"
    return _transaction(text, decoded, response)


def _transaction(text: str, request: rpc_pb2.TxnRequest, response: rpc_pb2.TxnResponse) -> str:
    revision = f"(revision {response.header.revision})"
    effects = _cut(_joined(_effects(request, response)))
    if not response.succeeded:
        return f"{text} -> comparison failed{effects and ': '}{effects} {revision}"
    if any(
        each.HasField("request_txn") or each.HasField("request_range") for each in request.success
    ):
        # The request alone shows neither what was read nor which nested branch was taken.
        conditions = _cut(_joined([_comparison(each) for each in request.compare]))
        asked = f"txn if {conditions}" if conditions else "txn"
        return f"{asked} -> succeeded: {effects or 'nothing'} {revision}"
    return f"{text} -> succeeded {revision}"


def _effects(request: rpc_pb2.TxnRequest, response: rpc_pb2.TxnResponse) -> list[str]:
    """Describe the operations that a transaction has executed, in the branches that it took."""
    effects = []
    branch = request.success if response.succeeded else request.failure
    for operation, result in zip(branch, response.responses, strict=False):
        if operation.HasField("request_txn"):
            effects += _effects(operation.request_txn, result.response_txn)
        elif operation.HasField("request_range"):
            effects.append(f"read {_found(result.response_range)}")
        elif fields := operation.ListFields():
            effects.append(_request(fields[0][1]))
    return effects


def _found(response: rpc_pb2.RangeResponse) -> str:
    return _joined([_pair(kv) for kv in response.kvs]) or f"{response.count} keys"


def _cut(text: str) -> str:
    return f"{text[:_REQUEST_MAX]}..." if len(text) > _REQUEST_MAX else text


def _request(request: object) -> str:  # noqa: PLR0911  # one per type
    match request:
        case rpc_pb2.RangeRequest():
            return (
                f"get {_keys(request.key, request.range_end)}"
                f"{f' at revision {request.revision}' if request.revision else ''}"
                f"{' (serializable)' if request.serializable else ''}"
            )
        case rpc_pb2.PutRequest():
            lease = f" (lease {request.lease:x})" if request.lease else ""
            return f"put {quoted(request.key)} = {quoted(request.value)}{lease}"
        case rpc_pb2.DeleteRangeRequest():
            return f"delete {_keys(request.key, request.range_end)}"
        case rpc_pb2.TxnRequest():
            conditions = _joined([_comparison(each) for each in request.compare])
            operations = [each.ListFields()[0][1] for each in request.success if each.ListFields()]
            then = _joined([_request(each) for each in operations])
            return f"txn if {conditions} then {then or 'nothing'}" if conditions else f"txn {then}"
        case rpc_pb2.LeaseGrantRequest():
            return f"grant a lease of {request.TTL} s"
        case rpc_pb2.LeaseRevokeRequest():
            return f"revoke lease {request.ID:x}"
        case rpc_pb2.CompactionRequest():
            return f"compact to revision {request.revision}"
        case _:
            return ""


def _response(response: object) -> str:
    match response:
        case rpc_pb2.RangeResponse():
            return f"{_found(response)} (revision {response.header.revision})"
        case rpc_pb2.PutResponse():
            return f"ok (revision {response.header.revision})"
        case rpc_pb2.DeleteRangeResponse():
            return f"{response.deleted} deleted (revision {response.header.revision})"
        case rpc_pb2.LeaseGrantResponse():
            return f"lease {response.ID:x}"
        case _:
            return "ok"


def _comparison(compare: rpc_pb2.Compare) -> str:
    target = _TARGETS[compare.target]
    operand = quoted(compare.value) if target == "value" else getattr(compare, target)
    keys = _keys(compare.key, compare.range_end)
    return f"{target}({keys}) {_OPERATORS[compare.result]} {operand}"


def _keys(key: bytes, range_end: bytes) -> str:
    if not range_end:
        return quoted(key)
    if range_end == prefix_end(key):
        return f"prefix {quoted(key)}"
    return f"from {quoted(key)}" + ("" if range_end == b"\x00" else f" to {quoted(range_end)}")


def quoted(data: bytes) -> str:
    """Return a key or a value in quotes, shortened."""
    text = data[: 4 * _TEXT_MAX].decode(errors="backslashreplace")
    return repr(text[:_TEXT_MAX]) + ("..." if len(text) > _TEXT_MAX else "")


def _joined(items: list[str]) -> str:
    more = [f"{len(items) - _ITEMS_MAX} more"] if len(items) > _ITEMS_MAX else []
    return ", ".join(items[:_ITEMS_MAX] + more)
