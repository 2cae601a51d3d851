"""Instants and durations as Kubernetes writes them: RFC 3339 in UTC, and Go's `1h30m`. Pure."""

import re
from datetime import UTC, datetime

from kvstore.base import go_values

_LAST_TIMESTAMP_S = 253_402_300_799
"""The last second of the year 9999: in RFC 3339 a year has four digits."""
_NUMBER = re.compile(r"\d+\.?\d*|\.\d+", re.ASCII)


def timestamp(unix_s: float) -> str:
    """Return a `Time`: whole seconds, at most the end of the year 9999."""
    instant = datetime.fromtimestamp(min(int(unix_s), _LAST_TIMESTAMP_S), UTC)
    return instant.strftime("%Y-%m-%dT%H:%M:%SZ")


def micro_timestamp(unix_s: float) -> str:
    """Return a `MicroTime`: six decimals."""
    return datetime.fromtimestamp(unix_s, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def unix_of(text: str) -> float:
    """Return the seconds since 1970 of a `Time` or `MicroTime`; 0 if the text is neither."""
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        return 0.0


def duration_s(text: str) -> float:
    """Parse a Go duration, such as `1h30m` or `1.5h`.

    Raises:
        ValueError: with the message of Go's `time.ParseDuration`, which the API returns to clients.
    """
    try:
        return go_values.duration_s(text)
    except ValueError:
        raise ValueError(f'time: {_duration_problem(text)} duration "{text}"') from None


def _duration_problem(text: str) -> str:
    head, *units = _NUMBER.split(text)
    if head not in ("", "+", "-"):
        return "invalid"
    for unit in units:
        if not unit:
            return "missing unit in"
        try:
            go_values.duration_s("1" + unit)
        except ValueError:
            return "invalid" if "." in unit else f'unknown unit "{unit}" in'
    return "invalid"
