"""Extracts the structured fields of a log record."""

import logging

_STANDARD_FIELDS = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}


def fields_of(record: logging.LogRecord) -> dict[str, object]:
    """Return the fields that were passed to the logger as `extra`."""
    return {name: value for name, value in vars(record).items() if name not in _STANDARD_FIELDS}
