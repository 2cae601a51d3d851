"""The record of a run: requests with their results, faults, elections and the test's own lines.

Messages are kept encoded, and are decoded only if the timeline is printed.
"""

import hashlib
from dataclasses import dataclass

from google.protobuf.message import DecodeError

from kvstore.base.key_range import prefix_end
from kvstore.wire.pb import rpc_pb2

_TEXT_MAX = 40
_REQUEST_MAX = 120
_ITEMS_MAX = 4
_CONTEXT = 8
"""The entries shown before and after each fault in an excerpt."""
_TAIL = 20
_OPERATORS = ("==", ">", "<", "!=")
_TARGETS = ("version", "create_revision", "mod_revision", "value", "lease")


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

    def __str__(self) -> str:
        """Return one line."""
        text = self.text
        if self.request is not None:
            try:
                text = _call(self.text, self.request, self.result)
            except DecodeError:
                text = f"{self.text} (malformed)"
        elif self.result:
            text = f"{text} -> {self.result!s}"
        return f"{self.at_s:9.3f} {'!' if self.is_fault else ' '} {self.actor:<12} {text}"


def digest(entries: list[Entry]) -> str:
    """Return a hash that is equal for equal runs."""
    return hashlib.sha256(repr(entries).encode()).hexdigest()[:16]


def excerpt(entries: list[Entry]) -> str:
    """Return the lines around each fault, and the last ones."""
    entries = [entry for entry in entries if not entry.is_background]
    shown = set(range(len(entries) - _TAIL, len(entries)))
    for index, entry in enumerate(entries):
        if entry.is_fault:
            shown.update(range(index - _CONTEXT, index + _CONTEXT + 1))
    lines, skipped = [], 0
    for index, entry in enumerate(entries):
        if index not in shown:
            skipped += 1
            continue
        if skipped:
            lines.append(f"{'...':>9}   ({skipped} omitted)")
        lines.append(str(entry))
        skipped = 0
    return "\n".join(lines)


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
    text = _request(getattr(rpc_pb2, f"{name}Request").FromString(request)) or method
    if len(text) > _REQUEST_MAX:
        text = f"{text[:_REQUEST_MAX]}..."
    if isinstance(result, str):
        return f"{text} -> {result or 'no response'}"
    return f"{text} -> {_response(getattr(rpc_pb2, f'{name}Response').FromString(result))}"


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
            return f"put {_text(request.key)} = {_text(request.value)}{lease}"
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
            pairs = _joined([f"{_text(kv.key)} = {_text(kv.value)}" for kv in response.kvs])
            return f"{pairs or f'{response.count} keys'} (revision {response.header.revision})"
        case rpc_pb2.PutResponse():
            return f"ok (revision {response.header.revision})"
        case rpc_pb2.DeleteRangeResponse():
            return f"{response.deleted} deleted (revision {response.header.revision})"
        case rpc_pb2.TxnResponse():
            outcome = "succeeded" if response.succeeded else "comparison failed"
            return f"{outcome} (revision {response.header.revision})"
        case rpc_pb2.LeaseGrantResponse():
            return f"lease {response.ID:x}"
        case _:
            return "ok"


def _comparison(compare: rpc_pb2.Compare) -> str:
    target = _TARGETS[compare.target]
    operand = _text(compare.value) if target == "value" else getattr(compare, target)
    keys = _keys(compare.key, compare.range_end)
    return f"{target}({keys}) {_OPERATORS[compare.result]} {operand}"


def _keys(key: bytes, range_end: bytes) -> str:
    if not range_end:
        return _text(key)
    if range_end == prefix_end(key):
        return f"prefix {_text(key)}"
    return f"from {_text(key)}" + ("" if range_end == b"\x00" else f" to {_text(range_end)}")


def _text(data: bytes) -> str:
    text = data[: 4 * _TEXT_MAX].decode(errors="backslashreplace")
    return repr(text[:_TEXT_MAX]) + ("..." if len(text) > _TEXT_MAX else "")


def _joined(items: list[str]) -> str:
    more = [f"{len(items) - _ITEMS_MAX} more"] if len(items) > _ITEMS_MAX else []
    return ", ".join(items[:_ITEMS_MAX] + more)
