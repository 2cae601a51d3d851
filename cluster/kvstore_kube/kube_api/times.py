"""Kubernetes' timestamps (RFC 3339 in UTC) and Go's durations (`1h30m`). Pure."""

import re
from datetime import UTC, datetime

from kvstore.base import go_values

_LAST_TIMESTAMP_S = 253_402_300_799
"""The last second of the year 9999: in RFC 3339 a year has four digits."""
_DURATION_PART = re.compile(r"(\d+\.?\d*|\.\d+)([^\d.]*)", re.ASCII)


def timestamp(unix_s: float) -> str:
    """Format a Unix time as a `Time`, in whole seconds and capped at the year 9999."""
    instant = datetime.fromtimestamp(min(int(unix_s), _LAST_TIMESTAMP_S), UTC)
    return instant.strftime("%Y-%m-%dT%H:%M:%SZ")


def micro_timestamp(unix_s: float) -> str:
    """Format a Unix time as a `MicroTime`."""
    return datetime.fromtimestamp(unix_s, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def unix_of(text: str) -> float:
    """Parse a `Time` or `MicroTime` to Unix seconds; 0 if it is malformed."""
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
    """Return Go's wording for why `text` is not a duration."""
    unsigned = text.removeprefix("+").removeprefix("-")
    parts = _DURATION_PART.findall(unsigned)
    if "".join(map("".join, parts)) == unsigned:
        for _, unit in parts:
            try:
                go_values.duration_s(f"1{unit}")
            except ValueError:
                return f'unknown unit "{unit}" in' if unit else "missing unit in"
    return "invalid"
