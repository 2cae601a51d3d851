"""Formats operations consistently for all reports."""

import json
from collections.abc import Callable

from kvstore.check.history import FOREVER, Operation, Outcome
from kvstore.check.json_value import plain

_LENGTH_MAX = 120


def short(value: object) -> str:
    """Return `value` as JSON, truncated to a readable length."""
    return cut(json.dumps(plain(value), ensure_ascii=False), _LENGTH_MAX)


def cut(text: str, length: int) -> str:
    """Return `text`, truncated to `length` characters."""
    return text if len(text) <= length else f"{text[: max(length - 1, 0)]}…"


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


def described(operation: Operation) -> str:
    """Format the request with its result or error."""
    return f"{call_text(operation)} -> {outcome_text(operation)}"


def operation_text(operation: Operation, describe: Callable[[Operation], str] = described) -> str:
    """Format an operation as one line."""
    end = "" if operation.returned == FOREVER else f"{operation.returned:.6f}"
    span = f"[{operation.invoked:.6f} .. {end}]"
    return f"#{operation.index} {span} {operation.client}: {describe(operation)}"
