"""Keeps what the code under test logs in one run, for the timeline of a failure.

A test runner captures the records of all runs together, and without virtual times. They are no part
of a run's digest, since a message may well have an address or a process ID in it.
"""

import logging
from collections.abc import Callable
from contextlib import ExitStack

from kvstore.simulation.fakes import patches
from kvstore.simulation.fakes.simulator import START
from kvstore.simulation.fakes.threads import here
from kvstore.simulation.timeline import Entry, Kind

Placed = tuple[int, Entry]
"""A record, and how many entries of the timeline came before it."""

_RECORDS_MAX = 10_000
_TEXT_MAX = 200


def collect(position: Callable[[], int], undo: ExitStack) -> list[Placed]:
    """Return a list that grows until `undo` is closed."""
    records: list[Placed] = []
    call_handlers = logging.Logger.callHandlers

    # Not a handler: with one on the root logger, `logging.basicConfig` would do nothing.
    def noting(logger: logging.Logger, record: logging.LogRecord) -> None:
        if (loop := here.loop) is not None and len(records) < _RECORDS_MAX:
            process = loop.current_process
            if process.is_user_code and process.is_alive:
                entry = Entry(loop.time() - START, process.name, _text(record), kind=Kind.LOG)
                records.append((position(), entry))
        call_handlers(logger, record)

    patches.apply([(logging.Logger, "callHandlers", noting)], undo)
    return records


def merged(timeline: list[Entry], records: list[Placed]) -> list[Entry]:
    """Return the timeline with the records in their places."""
    placed = [*records, *enumerate(timeline)]
    return [entry for _, entry in sorted(placed, key=lambda each: each[0])]


def _text(record: logging.LogRecord) -> str:
    try:
        message = record.getMessage()
    except Exception:  # a wrong format is for the handlers to report, and must not reach the caller
        message = str(record.msg)
    if record.exc_info and record.exc_info[0]:
        message += f" ({record.exc_info[0].__name__})"
    message = " ".join(message.split())
    cut = "..." if len(message) > _TEXT_MAX else ""
    return f"logs {record.levelname} {record.name}: {message[:_TEXT_MAX]}{cut}"
