"""Parses and formats durations and timestamps, with nanoseconds."""

import re
from datetime import UTC, datetime, timedelta, tzinfo
from decimal import Decimal

from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.values import INT_MAX, INT_MIN, Duration, Timestamp

SECOND = 10**9
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECONDS = range(-62_135_596_800, 253_402_300_800)
"""The years 1 to 9999."""
_CYCLE_YEARS, _CYCLE_S = 400, 146_097 * 86_400
"""The Gregorian calendar repeats after this."""
MINUTES_PER_HOUR = 60
_DAY_S = 86_400
UNITS = {
    "ns": 1,
    "us": 10**3,
    "\u00b5s": 10**3,
    "\u03bcs": 10**3,
    "ms": 10**6,
    "s": SECOND,
    "m": 60 * SECOND,
    "h": 3600 * SECOND,
}
_PART = rf"(?=\.?[0-9])0*+([0-9]{{0,19}})(?:\.([0-9]*+))?({'|'.join(UNITS)})"
_DURATION_PART = re.compile(_PART)
_TIMESTAMP = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)T(\d\d?):(\d\d):(\d\d)(?:[.,](\d++))?(?:Z|([+-])([01]\d|2[0-4]):([0-5]\d))",
    re.ASCII,
)


def _unconvertible(target: str) -> EvaluationError:
    return EvaluationError(f"type conversion error from 'string' to 'google.protobuf.{target}'")


def parse_duration(text: str) -> Duration:
    """Parse a duration such as `1h30m`.

    Raises:
        EvaluationError: it is malformed, or longer than 292 years.
    """
    spend(4 * len(text))
    at = start = int(text.startswith(("+", "-")))
    if text[start:] == "0":
        return Duration(0)
    total = 0
    while part := _DURATION_PART.match(text, at):
        at, fraction = part.end(), (part[2] or "")[:18]
        total += int(f"0{part[1]}{fraction}") * UNITS[part[3]] // 10 ** len(fraction)
    total = -total if text.startswith("-") else total
    if not (start < at == len(text) and INT_MIN <= total <= INT_MAX):
        raise _unconvertible("Duration")
    return Duration(total)


def parse_timestamp(text: str) -> Timestamp:
    """Parse a timestamp in the format of RFC 3339.

    Raises:
        EvaluationError: it is malformed, or not in the years 1 to 9999.
    """
    match = _TIMESTAMP.fullmatch(text)
    if match is None:
        raise _unconvertible("Timestamp")
    year, month, day, hour, minute, second = map(int, match.groups()[:6])
    try:
        local = datetime(year or _CYCLE_YEARS, month, day, hour, minute, second, tzinfo=UTC)
    except ValueError:
        raise _unconvertible("Timestamp") from None
    offset_s = offset_seconds(match[8], match[9], match[10]) if match[8] else 0
    seconds = (local - _EPOCH) // timedelta(seconds=1) - offset_s - (0 if year else _CYCLE_S)
    return checked_timestamp(seconds * SECOND + int((match[7] or "")[:9].ljust(9, "0")), offset_s)


def offset_seconds(sign: str, hours: str, minutes: str) -> int:
    """Return the offset of a time zone such as -01:30."""
    return (int(hours) * 3600 + int(minutes) * 60) * (-1 if sign == "-" else 1)


def checked_timestamp(nanoseconds: int, offset_s: int = 0) -> Timestamp:
    """Return a timestamp, or raise EvaluationError if it is not in the years 1 to 9999."""
    if nanoseconds // SECOND not in _SECONDS:
        raise EvaluationError("timestamp overflow")
    return Timestamp(nanoseconds, offset_s)


def duration_text(duration: Duration) -> str:
    """Return `string(duration)`, which is in seconds."""
    return f"{Decimal(repr(duration.nanoseconds / SECOND)).normalize():f}s"


def calendar(seconds: int, zone: tzinfo = UTC) -> tuple[int, datetime]:
    """Return an instant's year and its time in a zone, even just beyond `datetime`'s years."""
    cycles = (seconds - _DAY_S not in _SECONDS) - (seconds + _DAY_S not in _SECONDS)
    if seconds not in _SECONDS:
        cycles = 1 if seconds < 0 else -1
    local = (_EPOCH + timedelta(seconds=seconds + cycles * _CYCLE_S)).astimezone(zone)
    return local.year - cycles * _CYCLE_YEARS, local


def timestamp_text(instant: Timestamp) -> str:
    """Return `string(instant)`."""
    seconds, nanoseconds = divmod(instant.nanoseconds, SECOND)
    year, local = calendar(seconds + instant.offset_s)
    fraction = f".{nanoseconds:09d}".rstrip("0").rstrip(".")
    hours, minutes = divmod(abs(instant.offset_s) // 60, MINUTES_PER_HOUR)
    zone = f"{'-' if instant.offset_s < 0 else '+'}{hours:02d}:{minutes:02d}"
    return f"{year:04d}-{local:%m-%dT%H:%M:%S}{fraction}{zone if instant.offset_s else 'Z'}"
