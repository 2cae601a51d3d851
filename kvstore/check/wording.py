"""Formats operations consistently for all reports."""

import json

from kvstore.check.history import FOREVER, Operation, Outcome
from kvstore.check.json_value import Json

_LENGTH_MAX = 120


def short(value: Json) -> str:
    """Return `value` as JSON, truncated to a readable length."""
    text = json.dumps(value, default=dict, ensure_ascii=False)
    return text if len(text) <= _LENGTH_MAX else text[: _LENGTH_MAX - 1] + "…"


def printable(text: str) -> str:
    """Return `text` with bytes that are not valid UTF-8 escaped."""
    return text.encode("utf-8", "backslashreplace").decode("utf-8")


def call_text(operation: Operation) -> str:
    """Format the request, such as `put {"key": "a"}`."""
    return f"{operation.kind} {short(operation.arguments)}"


def outcome_text(operation: Operation) -> str:
    """Format the result or the error."""
    match operation.outcome:
        case Outcome.OK:
            return short(operation.result)
        case Outcome.REFUSED:
            return f"refused {operation.error}".rstrip()
        case Outcome.UNKNOWN:
            return f"unknown {operation.error}".rstrip()


def operation_text(operation: Operation) -> str:
    """Format an operation as one line."""
    end = "" if operation.returned == FOREVER else f"{operation.returned:.6f}"
    return (
        f"#{operation.index} [{operation.invoked:.6f} .. {end}] {operation.client}: "
        f"{call_text(operation)} -> {outcome_text(operation)}"
    )
