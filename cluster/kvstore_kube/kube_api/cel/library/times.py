"""Durations and timestamps, with nanoseconds."""

import re
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.standard import to_int
from kvstore_kube.kube_api.cel.overloads import Overload, function, method
from kvstore_kube.kube_api.cel.values import INT_MAX, INT_MIN, Duration, Timestamp

SECOND = 10**9
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECONDS = range(-62_135_596_800, 253_402_300_800)
"""The years 1 to 9999."""
_CYCLE_YEARS, _CYCLE_S = 400, 146_097 * 86_400
"""The Gregorian calendar repeats after this."""
_MINUTES_PER_HOUR = 60
_DAY_S = 86_400
_UNITS = {
    "ns": 1,
    "us": 10**3,
    "\u00b5s": 10**3,
    "\u03bcs": 10**3,
    "ms": 10**6,
    "s": SECOND,
    "m": 60 * SECOND,
    "h": 3600 * SECOND,
}
_PART = rf"(?=\.?[0-9])0*+([0-9]{{0,19}})(?:\.([0-9]*+))?({'|'.join(_UNITS)})"
_DURATION = re.compile(rf"[+-]?(?:0|(?:{_PART})+)")
_TIMESTAMP = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)T(\d\d?):(\d\d):(\d\d)(?:[.,](\d++))?(?:Z|([+-])([01]\d|2[0-4]):([0-5]\d))",
    re.ASCII,
)
_OFFSET = re.compile(r"([+-]?)(\d{1,2}):(\d{1,2})", re.ASCII)


def _unconvertible(target: str) -> EvaluationError:
    return EvaluationError(f"type conversion error from 'string' to 'google.protobuf.{target}'")


def parse_duration(text: str) -> Duration:
    """Parse a duration such as `1h30m`.

    Raises:
        EvaluationError: it is malformed, or longer than 292 years.
    """
    spend(len(text))
    if _DURATION.fullmatch(text):
        total = sum(
            int(f"0{whole}{fraction[:18]}") * _UNITS[unit] // 10 ** len(fraction[:18])
            for whole, fraction, unit in re.findall(_PART, text)
        )
        total = -total if text[0] == "-" else total
        if INT_MIN <= total <= INT_MAX:
            return Duration(total)
    raise _unconvertible("Duration")


def parse_timestamp(text: str) -> Timestamp:
    """Parse a timestamp in the format of RFC 3339.

    Raises:
        EvaluationError: it is malformed, or not in the years 1 to 9999.
    """
    found = _TIMESTAMP.fullmatch(text)
    if found is None:
        raise _unconvertible("Timestamp")
    year, month, day, hour, minute, second = map(int, found.groups()[:6])
    try:
        local = datetime(year or _CYCLE_YEARS, month, day, hour, minute, second, tzinfo=UTC)
    except ValueError:
        raise _unconvertible("Timestamp") from None
    offset_s = _offset_s(found[8], found[9], found[10]) if found[8] else 0
    seconds = (local - _EPOCH) // timedelta(seconds=1) - offset_s - (0 if year else _CYCLE_S)
    return _timestamp(seconds * SECOND + int((found[7] or "")[:9].ljust(9, "0")), offset_s)


def _offset_s(sign: str, hours: str, minutes: str) -> int:
    return (int(hours) * 3600 + int(minutes) * 60) * (-1 if sign == "-" else 1)


def _timestamp(nanoseconds: int, offset_s: int = 0) -> Timestamp:
    if nanoseconds // SECOND not in _SECONDS:
        raise EvaluationError("timestamp overflow")
    return Timestamp(nanoseconds, offset_s)


def duration_text(duration: Duration) -> str:
    """Return `string(duration)`, which is in seconds."""
    return f"{Decimal(repr(duration.nanoseconds / SECOND)).normalize():f}s"


def _calendar(seconds: int, zone: tzinfo = UTC) -> tuple[int, datetime]:
    """Return an instant's year and its time in a zone, even just beyond `datetime`'s years."""
    cycles = (seconds - _DAY_S not in _SECONDS) - (seconds + _DAY_S not in _SECONDS)
    if seconds not in _SECONDS:
        cycles = 1 if seconds < 0 else -1
    local = (_EPOCH + timedelta(seconds=seconds + cycles * _CYCLE_S)).astimezone(zone)
    return local.year - cycles * _CYCLE_YEARS, local


def timestamp_text(instant: Timestamp) -> str:
    """Return `string(instant)`."""
    seconds, nanoseconds = divmod(instant.nanoseconds, SECOND)
    year, local = _calendar(seconds + instant.offset_s)
    fraction = f".{nanoseconds:09d}".rstrip("0").rstrip(".")
    hours, minutes = divmod(abs(instant.offset_s) // 60, _MINUTES_PER_HOUR)
    zone = f"{'-' if instant.offset_s < 0 else '+'}{hours:02d}:{minutes:02d}"
    return f"{year:04d}-{local:%m-%dT%H:%M:%S}{fraction}{zone if instant.offset_s else 'Z'}"


def _zone(name: str) -> tzinfo:
    if name in ("", "UTC", "Local"):
        return UTC
    offset = _OFFSET.fullmatch(name)
    if offset is not None and int(offset[3]) >= _MINUTES_PER_HOUR:
        raise EvaluationError(f"timezone offset minutes out of range [0, 59]: {name}")
    spend(100)
    try:
        return (
            timezone(timedelta(seconds=_offset_s(*offset.groups()))) if offset else ZoneInfo(name)
        )
    except (ZoneInfoNotFoundError, ValueError, OSError):
        raise EvaluationError(f"unknown time zone {name}") from None


_PARTS: Mapping[str, Callable[[int, datetime], int]] = {
    "getFullYear": lambda year, _: year,
    "getMonth": lambda _, local: local.month - 1,
    "getDayOfYear": lambda _, local: local.timetuple().tm_yday - 1,
    "getDayOfMonth": lambda _, local: local.day - 1,
    "getDate": lambda _, local: local.day,
    "getDayOfWeek": lambda _, local: local.isoweekday() % 7,
    "getHours": lambda _, local: local.hour,
    "getMinutes": lambda _, local: local.minute,
    "getSeconds": lambda _, local: local.second,
}


def _getter(name: str) -> Callable[..., int]:
    def get(instant: Timestamp, zone_name: str = "") -> int:
        zone, (seconds, nanoseconds) = _zone(zone_name), divmod(instant.nanoseconds, SECOND)
        return _PARTS[name](*_calendar(seconds, zone)) if name in _PARTS else nanoseconds // 10**6

    return get


def _in_units(unit: str) -> Callable[[Duration], int]:
    return lambda span: abs(span.nanoseconds) // _UNITS[unit] * (-1 if span.nanoseconds < 0 else 1)


def _getters() -> Iterator[Overload]:
    for name in (*_PARTS, "getMilliseconds"):
        yield method(name, "timestamp -> int", _getter(name))
        yield method(name, "timestamp, string -> int", _getter(name))
    for name, unit in (("Hours", "h"), ("Minutes", "m"), ("Seconds", "s"), ("Milliseconds", "ms")):
        yield method(f"get{name}", "duration -> int", _in_units(unit))


def add_durations(left: Duration, right: Duration) -> Duration:
    """Return `left + right`.

    Raises:
        EvaluationError: it overflows.
    """
    return Duration(to_int(left.nanoseconds + right.nanoseconds))


def _difference(left: Duration | Timestamp, right: Duration | Timestamp) -> Duration:
    return Duration(to_int(left.nanoseconds - right.nanoseconds))


def _moved(instant: Timestamp, span: Duration, sign: int = 1) -> Timestamp:
    return _timestamp(instant.nanoseconds + sign * span.nanoseconds, instant.offset_s)


OVERLOADS = (
    *_getters(),
    function("duration", "string -> duration", parse_duration),
    function("timestamp", "string -> timestamp", parse_timestamp),
    function("timestamp", "int -> timestamp", lambda seconds: _timestamp(seconds * SECOND)),
    function("string", "duration -> string", duration_text),
    function("string", "timestamp -> string", timestamp_text),
    function("int", "duration -> int", lambda span: span.nanoseconds),
    function("int", "timestamp -> int", lambda instant: instant.nanoseconds // SECOND),
    function("_+_", "duration, duration -> duration", add_durations),
    function("_+_", "timestamp, duration -> timestamp", _moved),
    function("_+_", "duration, timestamp -> timestamp", lambda span, at: _moved(at, span)),
    function("_-_", "duration, duration -> duration", _difference),
    function("_-_", "timestamp, timestamp -> duration", _difference),
    function("_-_", "timestamp, duration -> timestamp", lambda at, span: _moved(at, span, -1)),
)
