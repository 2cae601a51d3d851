"""Parses the values of `--at`, `--from` and `--to`: a revision or a time. No I/O."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

TIME_EXAMPLES: Final = '"10 min ago", 14:30 or 2026-01-31T14:30:00Z'
EXAMPLES: Final = f"4711, {TIME_EXAMPLES}"

_SECONDS: Final = {
    "second": 1,
    "sec": 1,
    "s": 1,
    "minute": 60,
    "min": 60,
    "m": 60,
    "hour": 3600,
    "h": 3600,
    "day": 86400,
    "d": 86400,
    "week": 604800,
    "w": 604800,
    "year": 31_536_000,
    "y": 31_536_000,
}
_AMOUNT: Final = re.compile(r"(\d{1,9}(?:\.\d{1,9})?)\s*([a-z]+)\s*", re.ASCII)
_OF_A_DAY: Final = re.compile(r"\d{1,2}:\d{2}(:\d{2})?", re.ASCII)
_REVISION_DIGITS_MAX: Final = 18


class Revision(NamedTuple):
    """A revision number; 0 means the current revision."""

    number: int


class Moment(NamedTuple):
    """A point in time, in Unix milliseconds."""

    unix_ms: int


def parsed(text: str, now: datetime) -> Revision | Moment:
    """Parse a revision or a past time. Times without a zone are local; `now` must be aware.

    Raises:
        ValueError: `text` is neither, or is in the future.
    """
    text = text.strip()
    if text.isascii() and text.isdecimal() and len(text) <= _REVISION_DIGITS_MAX:
        return Revision(int(text))
    if text == "now":
        return Revision(0)
    when = moment(text, now)
    if when is None:
        raise ValueError(f'"{text}" is neither a revision nor a time; examples: {EXAMPLES}')
    return when


def moment(text: str, now: datetime) -> Moment | None:
    """Parse a past time, as `parsed` does; None if `text` is no time.

    Raises:
        ValueError: the time is in the future.
    """
    when = _ago(text, now) if text.endswith("ago") else _dated(text, now)
    if when is None:
        return None
    if when > now:
        raise ValueError(f'"{text}" is in the future: it is now {now:%Y-%m-%d %H:%M:%S %Z}')
    return Moment(round(1_000_000 * when.timestamp()) // 1000)  # a float may fall just short


def _ago(text: str, now: datetime) -> datetime | None:
    rest, seconds = text.removesuffix("ago").strip().lower(), 0.0
    if not rest:
        return None
    while rest:
        amount = _AMOUNT.match(rest)
        if amount is None:
            return None
        unit = amount[2] if amount[2] in _SECONDS else amount[2].removesuffix("s")
        if unit not in _SECONDS:
            return None
        seconds += float(amount[1]) * _SECONDS[unit]
        rest = rest[amount.end() :]
    try:
        return now - timedelta(seconds=seconds)
    except OverflowError:
        return None


def _dated(text: str, now: datetime) -> datetime | None:
    is_utc = text.endswith(" UTC")
    if is_utc:
        text, now = text.removesuffix(" UTC"), now.astimezone(UTC)
    try:
        if _OF_A_DAY.fullmatch(text):
            time = datetime.strptime(text, "%H:%M:%S" if text.count(":") > 1 else "%H:%M")  # noqa: DTZ007
            when = now.replace(
                hour=time.hour, minute=time.minute, second=time.second, microsecond=0
            )
            return when if when <= now else when - timedelta(days=1)
        when = datetime.fromisoformat(text)
        if when.tzinfo is not None:
            return when
        return when.replace(tzinfo=UTC) if is_utc else when.astimezone()
    except (ValueError, OverflowError, OSError):
        return None
