"""Functions of durations and timestamps."""

import re
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.standard import to_int
from kvstore_kube.kube_api.cel.overloads import Overload, function, method
from kvstore_kube.kube_api.cel.time_text import (
    MINUTES_PER_HOUR,
    SECOND,
    UNITS,
    calendar,
    checked_timestamp,
    duration_text,
    offset_seconds,
    parse_duration,
    parse_timestamp,
    timestamp_text,
)
from kvstore_kube.kube_api.cel.values import Duration, Timestamp

_OFFSET = re.compile(r"([+-]?)(\d{1,2}):(\d{1,2})", re.ASCII)
_ZONE_NAME = re.compile(r"[-+/\w]{1,64}", re.ASCII)


def _zone(name: str) -> tzinfo:
    if name in ("", "UTC", "Local"):
        return UTC
    offset = _OFFSET.fullmatch(name)
    if offset is not None and int(offset[3]) >= MINUTES_PER_HOUR:
        raise EvaluationError(f"timezone offset minutes out of range [0, 59]: {name}")
    if offset is None and not _ZONE_NAME.fullmatch(name):  # zoneinfo would import it as a package
        raise EvaluationError(f"unknown time zone {name}")
    spend(1000)
    try:
        return (
            timezone(timedelta(seconds=offset_seconds(*offset.groups())))
            if offset
            else ZoneInfo(name)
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
        return _PARTS[name](*calendar(seconds, zone)) if name in _PARTS else nanoseconds // 10**6

    return get


def _in_units(unit: str) -> Callable[[Duration], int]:
    return lambda span: abs(span.nanoseconds) // UNITS[unit] * (-1 if span.nanoseconds < 0 else 1)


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
    return checked_timestamp(instant.nanoseconds + sign * span.nanoseconds, instant.offset_s)


OVERLOADS = (
    *_getters(),
    function("duration", "string -> duration", parse_duration),
    function("timestamp", "string -> timestamp", parse_timestamp),
    function("timestamp", "int -> timestamp", lambda seconds: checked_timestamp(seconds * SECOND)),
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
