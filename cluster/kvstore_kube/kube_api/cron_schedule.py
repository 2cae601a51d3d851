"""Parses and evaluates cron schedules by the rules of robfig/cron, as Kubernetes does. Pure.

A schedule has five fields, or is a descriptor such as `@hourly`, `@daily` or `@every 1h30m`. It is
due in each minute whose local date and time match the fields. At a daylight saving change, a
skipped time is therefore missed and a repeated time is due twice. If both the day of the month and
the day of the week are restricted, either may match. `*/2` is a restriction; `*` and `*/1` are not.
"""

import re
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import NamedTuple
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from kvstore_kube.kube_api.times import duration_s

_YEARS_MAX = 5
"""A schedule that is not due within this time counts as never due."""
_DAY_S = 86400
_WORDS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
_NUMBER = re.compile(r"[+-]?\d{1,9}", re.ASCII)
_ZONE_PREFIXES = ("TZ=", "CRON_TZ=")
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")


class BadSchedule(Exception):
    """A schedule or its time zone is invalid."""


class _Bounds(NamedTuple):
    low: int
    high: int
    names: Mapping[str, int] = {}


_BOUNDS = (
    _Bounds(0, 59),
    _Bounds(0, 23),
    _Bounds(1, 31),
    _Bounds(1, 12, {name: number for number, name in enumerate(_MONTHS, 1)}),
    _Bounds(0, 6, {name: number for number, name in enumerate(_WEEKDAYS)}),
)


class _Field(NamedTuple):
    """The values that a field allows."""

    values: frozenset[int]
    is_open: bool
    """Whether the field is the wildcard `*`."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """A parsed cron schedule. All times are Unix seconds."""

    zone: tzinfo
    fields: Sequence[_Field] = ()
    """Minutes, hours, days of the month, months and days of the week; empty for `@every`."""
    every_s: int = 0
    """For `@every`: the interval in seconds."""

    def after(self, unix: float) -> float | None:
        """Return the first scheduled time after `unix`; None if there is none within five years."""
        if self.every_s:
            return float(int(unix) + self.every_s)
        day = self._date(unix)
        for _ in range(_YEARS_MAX * 366):
            times = self._times(day)
            if times and times[-1] > unix:
                return float(times[bisect_right(times, unix)])
            day += timedelta(days=1)
        return None

    def latest(self, since: float, now: float, count_max: int) -> tuple[float | None, int]:
        """Return the last scheduled time in (since, now], and their count, up to `count_max`."""
        if self.every_s:
            count = int((now - int(since)) // self.every_s)
            last = int(since) + count * self.every_s
            return (float(last), min(count, count_max)) if count > 0 else (None, 0)
        day, first = (
            self._date(now),
            max(self._date(since), self._date(now - _YEARS_MAX * 366 * _DAY_S)),
        )
        last_time, count = None, 0
        while day >= first and count < count_max:
            times = [instant for instant in self._times(day) if since < instant <= now]
            if times and last_time is None:
                last_time = float(times[-1])
            count += len(times)
            day -= timedelta(days=1)
        return last_time, min(count, count_max)

    def _date(self, unix: float) -> date:
        return datetime.fromtimestamp(unix, UTC).astimezone(self.zone).date()

    def _times(self, day: date) -> list[int]:
        """Return a day's scheduled times, in order."""
        minutes, hours, *_ = self.fields
        if not self._is_day(day):
            return []
        begin, end = (self._midnight(midnight_of) for midnight_of in (day, day + timedelta(days=1)))
        if end - begin == _DAY_S:
            return [
                begin + hour * 3600 + minute * 60
                for hour in sorted(hours.values)
                for minute in sorted(minutes.values)
            ]
        # The clocks change on this day.
        wall = (
            (instant, datetime.fromtimestamp(instant, self.zone))
            for instant in range(begin, end, 60)
        )
        return [
            instant
            for instant, at in wall
            if at.hour in hours.values and at.minute in minutes.values
        ]

    def _midnight(self, day: date) -> int:
        return int(datetime.combine(day, time(), self.zone).timestamp())

    def _is_day(self, day: date) -> bool:
        _, _, days, months, weekdays = self.fields
        if day.month not in months.values:
            return False
        fits = (day.day in days.values, day.isoweekday() % 7 in weekdays.values)
        return all(fits) if days.is_open or weekdays.is_open else any(fits)


def names_a_zone(text: str) -> bool:
    """Whether a schedule has a `TZ=` or `CRON_TZ=` prefix."""
    return text.startswith(_ZONE_PREFIXES)


def read_schedule(text: str, zone_name: str = "") -> Schedule:
    """Parse a schedule. The time zone defaults to UTC.

    Raises:
        BadSchedule: the schedule or its time zone is invalid.
    """
    if names_a_zone(text):
        zone_name, _, text = text.partition("=")[2].partition(" ")
    try:
        zone: tzinfo = ZoneInfo(zone_name) if zone_name else UTC
    except (ZoneInfoNotFoundError, ValueError, OSError) as error:
        raise BadSchedule(f'unknown time zone "{zone_name}"') from error
    text = text.strip()
    if text.startswith("@every "):
        length = text.removeprefix("@every ")
        try:
            return Schedule(zone, every_s=max(int(duration_s(length)), 1))
        except ValueError as error:
            raise BadSchedule(f"failed to parse duration {length}: {error}") from error
    if text.startswith("@") and text not in _WORDS:
        raise BadSchedule(f"unrecognized descriptor: {text}")
    parts = _WORDS.get(text, text).split()
    if len(parts) != len(_BOUNDS):
        detail = f"found {len(parts)}: [{' '.join(parts)}]"
        raise BadSchedule(f"expected exactly {len(_BOUNDS)} fields, {detail}")
    return Schedule(
        zone, [_field(part, bounds) for part, bounds in zip(parts, _BOUNDS, strict=True)]
    )


def _field(text: str, bounds: _Bounds) -> _Field:
    ranges = [_range(part, bounds) for part in text.split(",") if part]
    values = frozenset[int]().union(*(part.values for part in ranges))
    return _Field(values, is_open=any(part.is_open for part in ranges))


def _range(text: str, bounds: _Bounds) -> _Field:
    """Parse `5`, `1-5` or `*`, each with an optional step such as `/2`."""
    span, *steps = text.split("/")
    first, *last = span.split("-")
    if len(steps) > 1 or len(last) > 1:
        raise BadSchedule(f"too many {'slashes' if len(steps) > 1 else 'hyphens'}: {text}")
    step = _number(steps[0]) if steps else 1
    is_open = first in ("*", "?")
    if is_open:
        low, high = bounds.low, bounds.high
    else:
        low = high = _number(first, bounds.names)
        if last:
            high = _number(last[0], bounds.names)
        elif steps:
            high = bounds.high
    if low < bounds.low:
        raise BadSchedule(f"beginning of range ({low}) below minimum ({bounds.low}): {text}")
    if high > bounds.high:
        raise BadSchedule(f"end of range ({high}) above maximum ({bounds.high}): {text}")
    if low > high:
        raise BadSchedule(f"beginning of range ({low}) beyond end of range ({high}): {text}")
    if step == 0:
        raise BadSchedule(f"step of range should be a positive number: {text}")
    return _Field(frozenset(range(low, high + 1, step)), is_open=is_open and step == 1)


def _number(text: str, names: Mapping[str, int] | None = None) -> int:
    if names and text.lower() in names:
        return names[text.lower()]
    if not _NUMBER.fullmatch(text):
        why = f'strconv.Atoi: parsing "{text}": invalid syntax'
        raise BadSchedule(f"failed to parse int from {text}: {why}")
    if int(text) < 0:
        raise BadSchedule(f"negative number ({int(text)}) not allowed: {text}")
    return int(text)
